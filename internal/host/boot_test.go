package host

import (
	"os"
	"runtime"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/election"
)

// TestBootIDForNamespace checks that the initial network namespace has the id of Linux, which every
// released version uses, and that every other namespace has another id.
func TestBootIDForNamespace(t *testing.T) {
	boot := election.BootID{1, 2, 15: 3}
	if got := bootIDForNamespace(boot, 0); got != boot {
		t.Errorf("in the initial namespace %x, want %x", got, boot)
	}
	if a, b := bootIDForNamespace(boot, 42), bootIDForNamespace(boot, 43); a == boot || b == boot || a == b {
		t.Errorf("two namespaces have the ids %x and %x, and the initial one %x", a, b, boot)
	}
}

// TestBootIDOfNamespaces creates network namespaces on a real kernel and checks their boot IDs.
func TestBootIDOfNamespaces(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("needs root, to make network namespaces; run: sudo go test")
	}
	type ids struct{ first, again election.BootID }
	seen := map[election.BootID]bool{}
	for range 3 {
		got := make(chan ids)
		go func() {
			runtime.LockOSThread() // never unlocked, so the thread and its namespace end with the goroutine
			var both ids
			if err := unix.Unshare(unix.CLONE_NEWNET); err != nil {
				t.Error(err)
			}
			for _, id := range []*election.BootID{&both.first, &both.again} {
				var err error
				if *id, err = BootID(); err != nil {
					t.Error(err)
				}
			}
			got <- both
		}()
		both := <-got
		if both.first != both.again {
			t.Errorf("one namespace has the ids %x and %x", both.first, both.again)
		}
		if linux, err := linuxBootID(); err != nil || both.first == linux {
			t.Errorf("a namespace of its own has the id of the initial one, %x (%v)", linux, err)
		}
		if seen[both.first] {
			t.Errorf("two namespaces have the id %x", both.first)
		}
		seen[both.first] = true
	}
}
