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
		t.Fatalf("LockFence while the lock is held = %v, want an error that mentions another quorate process", err)
	}
	unlockOther, err := LockFence(cluster + "-other")
	must.Do(t, err)
	unlockOther()
	unlock()
	unlock, err = LockFence(cluster)
	if err != nil {
		t.Fatalf("LockFence after the lock was released = %v, want no error", err)
	}
	unlock()
}

// The fence may be detached right after its daemon was killed, before the kernel has removed the
// relay's veth interface. The cleanup must therefore remove that interface itself.
func TestStaleRelayInterfaceIsRemoved(t *testing.T) {
	const tag = "abc123"
	const relayLink = "qk" + tag
	nstest.New(t).Run(t, func() error {
		k := must.Get(kernel.Open())(t)
		defer k.Close()
		must.Do(t, relay.New(nil, k, tag).Prepare())
		must.Get(k.Link(relayLink))(t)
		for range 2 { // the second call finds nothing to remove
			must.Do(t, RemoveStaleInterfaces(k, tag))
		}
		if l, err := k.Link(relayLink); err == nil {
			t.Errorf("interface %s still exists after RemoveStaleInterfaces, want it removed", l.Name)
		}
		return nil
	})
}
