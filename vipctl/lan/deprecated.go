package lan

import (
	"context"
	"net"
	"net/netip"
	"time"

	"github.com/quorate/quorate/vipctl"
	"github.com/quorate/quorate/vipctl/hello"
)

// The declarations below forward the names of release 9e9ceb67 to their replacements.

// Deprecated: use [HelloSocket].
type Greeter = HelloSocket

// Deprecated: use [LANs.OpenHelloSocket].
func (lans LANs) Greeter(link string, cluster hello.ShortID) (*HelloSocket, error) {
	return lans.OpenHelloSocket(link, cluster)
}

// Deprecated: use [HelloSocket.Poll].
func (s *HelloSocket) Heard(handle func(ago time.Duration, h hello.Hello)) (overflow bool, err error) {
	return s.Poll(handle)
}

// Deprecated: use [HelloSocket.Broadcast].
func (s *HelloSocket) Say(h hello.Hello) error { return s.Broadcast(h) }

// Deprecated: use [LANs.AddNeighbours].
func (lans LANs) Acquaint(link string, neighbours []vipctl.Neighbour) error {
	return lans.AddNeighbours(link, neighbours)
}

// Deprecated: use [LANs.AnnounceFast].
func (lans LANs) FirstWord(link string, addrs []netip.Addr) error {
	return lans.AnnounceFast(link, addrs)
}

// Deprecated: use [LANs.Ping].
func (lans LANs) Inquire(
	ctx context.Context,
	link string,
	addr netip.Addr,
	interval time.Duration,
	onSent func(time.Time),
	onReply func(time.Time, net.HardwareAddr),
) error {
	return lans.Ping(ctx, link, addr, interval, onSent, onReply)
}

// Deprecated: use [LANs.AnnounceUnicast].
func (lans LANs) Tell(link string, announcements []vipctl.UnicastAnnouncement) error {
	return lans.AnnounceUnicast(link, announcements)
}
