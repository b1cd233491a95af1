package guard

import (
	"os"
	"path/filepath"
	"testing"
)

func TestStoreIsOwnedBy(t *testing.T) {
	store := Store{filepath.Join(t.TempDir(), "guarded")}
	self := uint32(os.Geteuid())
	for uid, want := range map[uint32]bool{self: true, self + 1: false} {
		if got := store.isOwnedBy(uid); got != want {
			t.Errorf("isOwnedBy(%d) in a directory of user %d = %t, want %t", uid, self, got, want)
		}
	}
}
