package netns_test

import (
	"os"
	"sync"
	"testing"

	"github.com/quorate/quorate/internal/util/netns"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/nstest"
)

// TestNew checks that the process stays in its own namespace, whichever thread creates the new one.
func TestNew(t *testing.T) {
	nstest.RequireRoot(t)
	const process, thread = "/proc/self/ns/net", "/proc/thread-self/ns/net"
	was := must.Get(os.Readlink(process))(t)
	for range 20 {
		var all sync.WaitGroup
		for range 10 {
			all.Go(func() {
				h, err := netns.New()
				if err != nil {
					t.Error(err)
					return
				}
				defer h.Close()
				if err := h.Do(func() error {
					if in, err := os.Readlink(thread); err != nil || in == was {
						t.Errorf("the new namespace is %s, %v", in, err)
					}
					return nil
				}); err != nil {
					t.Error(err)
				}
			})
		}
		all.Wait()
	}
	if is := must.Get(os.Readlink(process))(t); is != was {
		t.Errorf("the process has gone from %s to %s", was, is)
	}
}
