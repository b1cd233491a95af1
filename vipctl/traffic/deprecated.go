package traffic

import (
	"context"
	"net/netip"

	"github.com/quorate/quorate/vipctl"
	"github.com/quorate/quorate/vipctl/kernel"
)

// The declarations below forward the names of release 9e9ceb67 to their replacements.

// Deprecated: use [WaitForQueuedFrames].
func Drain(ctx context.Context, k *kernel.Kernel, links []string) error {
	return WaitForQueuedFrames(ctx, k, links)
}

// Deprecated: use [DeleteStaleConntrack].
func Follow(k *kernel.Kernel, addrs []netip.Addr, isOutlet func(device int) bool) error {
	return DeleteStaleConntrack(k, addrs, isOutlet)
}

// Deprecated: use [WatchQueues].
func FollowQueues(ctx context.Context, k *kernel.Kernel, changed func()) error {
	return WatchQueues(ctx, k, changed)
}

// Deprecated: use [QueueDelays].
func Waits(k *kernel.Kernel) (map[string]vipctl.EgressQueueDelay, error) { return QueueDelays(k) }

// Deprecated: use [AbortConnections].
func Abort(
	k *kernel.Kernel, link kernel.LinkInfo, conns []Conn, encapsulate func(vip netip.Addr, packet []byte) []byte,
) error {
	return AbortConnections(k, link, conns, encapsulate)
}
