package fence

import (
	"fmt"
	"os"
)

// initialUserNamespace identifies the host's user namespace, whose inode number is a constant
// (PROC_USER_INIT_INO).
const initialUserNamespace = "user:[4026531837]"

// CheckUserNamespace returns an error that wraps ErrUnavailable if this process runs in an
// unprivileged container. The kernel requires the fence's capabilities in the host's user
// namespace, so those that a process has in another one do not count.
func CheckUserNamespace() error {
	// A kernel without user namespaces has no such link.
	if ns, err := os.Readlink("/proc/self/ns/user"); err != nil || ns == initialUserNamespace {
		return nil
	}
	return fmt.Errorf("%w: this is an unprivileged container (a user namespace, such as unprivileged LXC or "+
		"rootless Podman), which cannot load BPF programs. Use a privileged container or a VM, or set "+
		"`fence: lifetime`. That fence needs a lease of at least 3s, and cannot rule out that two hosts briefly "+
		"hold a VIP after the daemon was paused (docs/safety.md)", ErrUnavailable)
}
