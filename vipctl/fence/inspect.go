package fence

import (
	"net/netip"

	"github.com/quorate/quorate/election"
)

// ReadDeadlines returns the lease deadline of each address in the fence that has the given cluster
// tag, in the calling thread's network namespace. It is read-only, and can be used to inspect the
// state left by a dead daemon. The result is empty if there is no such fence. The error wraps
// ErrUnavailable if this process is not permitted to query the kernel.
func ReadDeadlines(tag string) (map[netip.Addr]election.Instant, error) {
	if err := checkTag(tag); err != nil {
		return nil, err
	}
	if err := checkCapabilities(); err != nil {
		return nil, err
	}
	att, err := newAttacher(0)
	if err != nil {
		return nil, err
	}
	devices, err := listDevices()
	if err != nil {
		return nil, err
	}
	existing, err := (&Fence{tag: tag, attacher: att}).findExisting(devices)
	if err != nil {
		return nil, err
	}
	defer existing.close()
	return readDeadlines(existing.maps[deadlinesMap]...)
}
