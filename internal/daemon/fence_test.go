package daemon

import (
	"context"
	"log/slog"
	"sync"
	"testing"
	"time"

	"github.com/quorate/quorate/tests/testutil/nstest"
)

func TestSavedTablesAreRemovedWithoutFence(t *testing.T) {
	h := nstest.New(t)
	n := &node{tag: "abc123", log: slog.New(slog.DiscardHandler)}
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel()
	wg.Go(func() {
		h.Run(t, func() error {
			n.keepTablesRemoved(ctx, 10*time.Millisecond)
			return nil
		})
	})
	for _, family := range []string{"arp", "inet", "arp"} {
		h.NFT(t, "add table "+family+" quorate-abc123")
		nstest.Eventually(t, "the table of the family "+family+" is removed", func() bool {
			return h.NFT(t, "list tables") == ""
		})
	}
}
