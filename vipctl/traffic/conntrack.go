package traffic

import (
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"os"
	"time"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/internal/util/slicesx"
	"github.com/quorate/quorate/vipctl/kernel"
	"github.com/quorate/quorate/vipctl/rtnetlink"
)

// udpConnections are the UDP sockets that are connected to another host. Others cannot be ended: their program is told of an
// error once, and may go on sending.
var udpConnections = sockets{unix.IPPROTO_UDP, 1 << unix.BPF_TCP_ESTABLISHED, "UDP", "CONFIG_INET_UDP_DIAG"}

// EndConnections ends everything that could go on sending as one of these addresses after they have left this host. That is TCP
// connections, connected UDP sockets, and connections in which this host translates to or from one of them, for instance for a
// container. It returns how many there were.
//
// outside names the devices by which nobody may be reached as such an address. Translated connections to hosts behind other
// devices stay. Containers here may use them to reach a service at the address, which another host has by now.
//
// It takes at most two seconds. Each kind is tried, whether the others work or not. The error wraps errors.ErrUnsupported if the
// kernel cannot do it.
func EndConnections(k *kernel.Kernel, addrs []netip.Addr, outside func(device int) bool) (int, error) {
	tcp, tcpErr := ResetConnections(k, addrs)
	udp, udpErr := end(k, udpConnections, addrs)
	wanted, reached := slicesx.Set(addrs), reachedBy(k, outside)
	translated, err := forgetTracked(k, addrs, func(f flow) bool {
		peer, ok := f.spokenTo(wanted)
		return ok && reached(peer)
	})
	return tcp + udp + translated, errors.Join(tcpErr, udpErr, err)
}

// Follow makes the programs and containers of this host go to where these addresses are now. Call it when addresses have come to
// this host or left it. The kernel decides once for each connection whether its packets are translated, for instance to a container
// here that has published a port, and does not ask again when an address has moved. So Follow deletes what connection tracking knows of
// such connections. What is sent next reaches the new owner, which resets TCP connections.
//
// outside names the devices by which other hosts are reached. Their connections stay, unless they go to a container here at an address
// that has left.
func Follow(k *kernel.Kernel, addrs []netip.Addr, outside func(device int) bool) error {
	if !tracks(k) {
		return nil
	}
	own, err := rtnetlink.Dump("addresses", func() ([]netlink.Addr, error) { return k.Netlink().AddrList(nil, netlink.FAMILY_ALL) })
	if err != nil {
		return err
	}
	here := map[netip.Addr]bool{}
	for _, a := range addrs {
		here[a] = false
	}
	for _, a := range own {
		addr := rtnetlink.PrefixOf(a.IPNet).Addr()
		if _, moved := here[addr]; moved {
			here[addr] = true
		}
	}
	reached := reachedBy(k, outside)
	_, err = forgetTracked(k, addrs, func(f flow) bool { return f.outdated(here, reached) })
	return err
}

// tracks reports whether the kernel tracks any connection.
func tracks(k *kernel.Kernel) (some bool) {
	_ = k.In(func() error {
		n, err := os.ReadFile(conntrackCount)
		some = err == nil && string(n) != "0\n"
		return nil
	})
	return some
}

// outdated reports whether a connection began before one of the addresses came here or left. here has all of them, and whether they are
// here now.
func (f flow) outdated(here map[netip.Addr]bool, outside func(netip.Addr) bool) bool {
	is, moved := here[f.began.to]
	published := f.answers.from != f.began.to
	switch {
	case moved && is: // until now another host was reached at the address
		return !published && !outside(f.began.from)
	case moved && published:
		return !outside(f.answers.from)
	case moved: // if the caller's own address was translated, the connection goes to another host already
		return f.answers.to == f.began.from && !outside(f.began.from)
	}
	is, moved = here[f.answers.to]
	return moved && !is && f.answers.to != f.began.from
}

// Connections calls each for every TCP connection that one of the addresses has with another host. It ends those with programs and
// containers of this host, because what these send goes to the new owner.
func Connections(k *kernel.Kernel, addrs []netip.Addr, outside func(device int) bool, each func(own, peer netip.Addr)) error {
	on, err := devicesFor(k, addrs)
	if err != nil || len(addrs) == 0 {
		return err
	}
	wanted, reached, until := slicesx.Set(addrs), reachedBy(k, outside), time.Now().Add(resetTime)
	_, err = ask(k, unix.NETLINK_INET_DIAG, func(c *rtnetlink.Conn) (_ int, err error) {
		for _, family := range []byte{unix.AF_INET, unix.AF_INET6} {
			found, failed := connections(c, tcpConnections, family, on, until)
			var inside []socketID
			for _, id := range found {
				if peer := id.peer(family); !wanted[peer] && (peer.IsLinkLocalUnicast() || reached(peer)) {
					each(id.local(family), peer)
				} else {
					inside = append(inside, id)
				}
			}
			_, _ = destroy(c, tcpConnections, family, inside, until) // what is left ends with the others
			err = errors.Join(err, failed)
		}
		return 0, err
	})
	if err != nil || !tracks(k) {
		return err
	}
	_, err = ask(k, unix.NETLINK_NETFILTER, func(c *rtnetlink.Conn) (int, error) {
		return 0, eachFlow(c, time.Now().Add(forgetTime), func(f flow, entry []byte) {
			as := f.began.to
			if !wanted[as] {
				as = f.answers.to
			}
			if peer, ok := f.spokenTo(wanted); ok && !wanted[peer] && reached(peer) && established(entry) {
				each(as, peer)
			}
		})
	})
	return err
}

// established reports whether an entry is of a TCP connection that is open.
func established(entry []byte) bool {
	at := entry[nl.SizeofNfgenmsg:]
	for _, kind := range []uint16{nl.CTA_PROTOINFO, nl.CTA_PROTOINFO_TCP, nl.CTA_PROTOINFO_TCP_STATE} {
		at = maps.Collect(rtnetlink.Attributes(at))[kind]
	}
	return len(at) == 1 && at[0] == nl.TCP_CONNTRACK_ESTABLISHED
}

// forgetTime bounds how long the table of connections is read. It has a million entries on a busy firewall.
const forgetTime = time.Second

// conntrackCount is a file that exists if the kernel tracks connections. It has their number.
const conntrackCount = "/proc/sys/net/netfilter/nf_conntrack_count"

// forgetTracked deletes what connection tracking knows about some connections. Their next packets are judged by the host's rules as if
// they began anew. So a container has another source, unless a rule translates its packets again.
func forgetTracked(k *kernel.Kernel, addrs []netip.Addr, which func(flow) bool) (n int, err error) {
	if len(addrs) == 0 || !tracks(k) {
		return 0, nil
	}
	n, err = ask(k, unix.NETLINK_NETFILTER, func(c *rtnetlink.Conn) (int, error) {
		return forget(c, which, time.Now().Add(forgetTime))
	})
	switch {
	case errors.Is(err, rtnetlink.ErrTooSlow):
		return n, fmt.Errorf("forget tracked connections: the table of connections (%s) was not read within %s; "+
			"the others end when nothing was said in them for a while", conntrackCount, forgetTime)
	case err != nil:
		return n, fmt.Errorf("forget tracked connections (%d done): %w", n, err)
	}
	return n, nil
}

// reachedBy reports whether an address is reached by one of the devices, or not at all.
func reachedBy(k *kernel.Kernel, devices func(int) bool) func(netip.Addr) bool {
	known := map[netip.Addr]bool{}
	return func(a netip.Addr) bool {
		is, ok := known[a]
		if !ok {
			device, reached := k.DeviceTo(a)
			is = !reached || devices(device)
			known[a] = is
		}
		return is
	}
}

func forget(c *rtnetlink.Conn, which func(flow) bool, until time.Time) (n int, err error) {
	var b rtnetlink.Batch
	err = eachFlow(c, until, func(f flow, entry []byte) {
		if !which(f) {
			return
		}
		b.Add(conntrackKind|nl.IPCTNL_MSG_CT_DELETE, 0, entry[:nl.SizeofNfgenmsg])
		for kind, value := range rtnetlink.Attributes(entry[nl.SizeofNfgenmsg:]) {
			switch kind {
			case nl.CTA_TUPLE_ORIG, nl.CTA_ZONE, nl.CTA_ID: // the ID keeps a later connection with the same ports
				b.Attr(kind, value)
			}
		}
	})
	if err != nil || b.Len() == 0 {
		return 0, err
	}
	for _, failed := range c.Run(&b, false) {
		switch {
		case failed == nil:
			n++
		case !errors.Is(failed, unix.ENOENT): // that one has ended by itself
			err = failed
		}
	}
	return n, err
}

func eachFlow(c *rtnetlink.Conn, until time.Time, use func(f flow, entry []byte)) error {
	every := make([]byte, nl.SizeofNfgenmsg) // no family means all of them
	return c.Ask(rtnetlink.List(conntrackKind|nl.IPCTNL_MSG_CT_GET, every), until, func(entry []byte) {
		if len(entry) >= nl.SizeofNfgenmsg {
			use(flowOf(entry), entry)
		}
	})
}

const conntrackKind = unix.NFNL_SUBSYS_CTNETLINK << 8

// A flow is a connection as it began, and as its answers come back. Without translation one mirrors the other.
type flow struct{ began, answers ends }

func flowOf(entry []byte) (f flow) {
	for kind, value := range rtnetlink.Attributes(entry[nl.SizeofNfgenmsg:]) {
		switch kind {
		case nl.CTA_TUPLE_ORIG:
			f.began = endsOf(value)
		case nl.CTA_TUPLE_REPLY:
			f.answers = endsOf(value)
		}
	}
	return f
}

// spokenTo returns the address that this host reaches as one of the wanted addresses by translating the connection.
func (f flow) spokenTo(wanted map[netip.Addr]bool) (peer netip.Addr, ok bool) {
	switch {
	case wanted[f.began.to] && f.began.to != f.answers.from: // a published port
		return f.began.from, true
	case wanted[f.answers.to] && f.answers.to != f.began.from: // the caller gets the address as its source
		return f.answers.from, true
	}
	return peer, false
}

// ends has the addresses of a packet.
type ends struct{ from, to netip.Addr }

func endsOf(tuple []byte) (e ends) {
	for kind, value := range rtnetlink.Attributes(tuple) {
		if kind != nl.CTA_TUPLE_IP {
			continue
		}
		for kind, value := range rtnetlink.Attributes(value) {
			a, _ := netip.AddrFromSlice(value)
			switch kind {
			case nl.CTA_IP_V4_SRC, nl.CTA_IP_V6_SRC:
				e.from = a
			case nl.CTA_IP_V4_DST, nl.CTA_IP_V6_DST:
				e.to = a
			}
		}
	}
	return e
}
