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
	original := must.Get(os.Readlink(process))(t)
	for range 20 {
		var wg sync.WaitGroup
		for range 10 {
			wg.Go(func() {
				h, err := netns.New()
				if err != nil {
					t.Error(err)
					return
				}
				defer h.Close()
				if err := h.Do(func() error {
					if in, err := os.Readlink(thread); err != nil || in == original {
						t.Errorf("namespace inside Do() = %s, %v; want one other than the original %s",
							in, err, original)
					}
					return nil
				}); err != nil {
					t.Error(err)
				}
			})
		}
		wg.Wait()
	}
	if current := must.Get(os.Readlink(process))(t); current != original {
		t.Errorf("after New() and Do(), the process's namespace = %s, want the original %s", current, original)
	}
}
