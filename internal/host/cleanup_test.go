package host

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/quorate/quorate/internal/host/relay"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/nstest"
	"github.com/quorate/quorate/vipctl/kernel"
)

// Only one process at a time may change a cluster's fence, and each cluster has its own lock.
func TestLockFence(t *testing.T) {
	cluster := fmt.Sprintf("test-%d", os.Getpid())
	unlock, err := LockFence(cluster)
	must.Do(t, err)
	if _, err := LockFence(cluster); err == nil || !strings.Contains(err.Error(), "another quorate process") {
		t.Fatalf("locked twice: %v", err)
	}
	other, err := LockFence(cluster + "-other")
	must.Do(t, err)
	other()
	unlock()
	again, err := LockFence(cluster)
	if err != nil {
		t.Fatalf("after the unlock: %v", err)
	}
	again()
}

// TestStaleRelayInterfaceIsRemoved: the fence may be taken off right after its daemon was killed,
// and the kernel may not have removed by then what connections were kept on.
func TestStaleRelayInterfaceIsRemoved(t *testing.T) {
	const tag = "abc123"
	const relayLink = "qk" + tag
	nstest.New(t).Run(t, func() error {
		k := must.Get(kernel.Open())(t)
		defer k.Close()
		must.Do(t, relay.New(nil, k, tag).Prepare())
		must.Get(k.Link(relayLink))(t)
		for range 2 { // the second time there is nothing left
			must.Do(t, RemoveStaleInterfaces(k, tag))
		}
		if l, err := k.Link(relayLink); err == nil {
			t.Errorf("%s is still there", l.Name)
		}
		return nil
	})
}
