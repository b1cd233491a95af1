package host

import (
	"os"
	"runtime"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/election"
)

// TestBootIDForNamespace checks that the initial network namespace keeps the kernel's boot ID,
// which every released version uses, and that every other namespace gets a different ID.
func TestBootIDForNamespace(t *testing.T) {
	boot := election.BootID{1, 2, 15: 3}
	if got := bootIDForNamespace(boot, 0); got != boot {
		t.Errorf("bootIDForNamespace(initial namespace) = %x, want the kernel's boot ID %x", got, boot)
	}
	if a, b := bootIDForNamespace(boot, 42), bootIDForNamespace(boot, 43); a == boot || b == boot || a == b {
		t.Errorf("boot IDs of namespaces 42, 43 and the initial one = %x, %x, %x; want three different IDs", a, b, boot)
	}
}

// TestBootIDOfNamespaces creates network namespaces on a real kernel and checks their boot IDs.
func TestBootIDOfNamespaces(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("needs root to create network namespaces; run: sudo go test")
	}
	type ids struct{ first, again election.BootID }
	seen := map[election.BootID]bool{}
	for range 3 {
		got := make(chan ids)
		go func() {
			runtime.LockOSThread() // never unlocked, so the thread and its namespace end with the goroutine
			var both ids
			if err := unix.Unshare(unix.CLONE_NEWNET); err != nil {
				t.Errorf("create a network namespace: %v", err)
			}
			for _, id := range []*election.BootID{&both.first, &both.again} {
				var err error
				if *id, err = BootID(); err != nil {
					t.Errorf("BootID() in a new network namespace failed: %v", err)
				}
			}
			got <- both
		}()
		both := <-got
		if both.first != both.again {
			t.Errorf("two calls of BootID() in one namespace = %x and %x, want the same ID", both.first, both.again)
		}
		if linux, err := linuxBootID(); err != nil || both.first == linux {
			t.Errorf("linuxBootID() = %x, %v; want no error, and an ID other than the new namespace's %x",
				linux, err, both.first)
		}
		if seen[both.first] {
			t.Errorf("BootID() = %x in two different namespaces, want a unique ID for each", both.first)
		}
		seen[both.first] = true
	}
}
