package wire

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"syscall"

	"golang.org/x/net/bpf"
	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/vipctl/rtnetlink"
	"github.com/quorate/quorate/vrrpcompat"
)

// internetControl is the TOS or traffic class byte for DSCP CS6, the class of routing protocols.
const internetControl = 0xc0

// A Path describes how and where the messages of one virtual router are sent.
type Path struct {
	// Device is the virtual router's interface, and Family is its address family.
	Device string
	Family vrrpcompat.Family
	// Via optionally names a different interface for sending multicast, so that frames have that
	// interface's MAC address as their source. The IP source is still an address of Device. Unicast
	// is always sent through Device.
	Via string
	// Source is the source address, which must belong to Device. If it is the zero Addr,
	// Transport.Source chooses one.
	Source netip.Addr
	// Peers lists the unicast destinations. If it is empty, messages are multicast. A peer that is
	// this host is skipped, so all nodes can use the same list.
	Peers []Peer
	// HopLimit is the TTL or hop limit of unicast messages; zero means 255. Multicast always uses
	// 255.
	HopLimit uint8
}

// An EncodeFunc appends a message to dst and returns the extended slice, typically by calling
// vrrpcompat.Advert.AppendTo. from and to are the packet's IP addresses, which some checksum
// variants cover.
type EncodeFunc func(dst []byte, from, to netip.Addr) ([]byte, error)

// Send sends each message once to the multicast group, or once to each peer. Pass several messages
// to send versions 2 and 3 together (RFC 9568, section 8.4.2). An error for one destination does
// not affect the others, and all errors are joined.
//
// Messages are sent with DSCP CS6 and without the IPv4 don't-fragment bit, and are not looped back
// to this host. Send never blocks. If the socket's buffer is full because the interface is stuck,
// the message is dropped and the error wraps ENOBUFS or EAGAIN. A message that exceeds the
// interface's MTU fails with an error that wraps EMSGSIZE. If the interface was recreated or its
// source address changed, the next message already uses the new one.
func (t *Transport) Send(p Path, messages ...EncodeFunc) error {
	if p.Family != vrrpcompat.IPv4 && p.Family != vrrpcompat.IPv6 {
		return fmt.Errorf("send vrrp on %s: %v is neither %v nor %v",
			p.Device, p.Family, vrrpcompat.IPv4, vrrpcompat.IPv6)
	}
	if !t.used.Load() {
		t.refresh(p.Device) // to recognize this host among the peers
	}
	key := senderKey{via: p.Device, family: p.Family, hops: vrrpcompat.HopLimit}
	if len(p.Peers) == 0 {
		if p.Via != "" && p.Via != p.Device {
			key.via = p.Via
			key.nonLocalSource = true
		}
		return t.sendTo(p, key, p.Family.Group(), messages)
	}
	key.hops = cmp.Or(p.HopLimit, key.hops)
	var errs []error
	for _, peer := range p.Peers {
		to := peer.Addr.WithZone("")
		if host := t.host.Load(); host.hasAddr(host.links[p.Device].index, to) {
			continue
		}
		key.peer = to
		errs = append(errs, t.sendTo(p, key, to, messages))
	}
	return errors.Join(errs...)
}

// sendTo sends all messages to one destination. If an error suggests stale host state, it refreshes
// the state and retries the message once.
func (t *Transport) sendTo(p Path, key senderKey, to netip.Addr, messages []EncodeFunc) error {
	var errs []error
	for _, encode := range messages {
		err := t.sendOne(p, key, to, encode)
		if suggestsStaleState(err) && t.refresh(p.Device) {
			err = t.sendOne(p, key, to, encode)
		}
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

// suggestsStaleState reports whether a send error may be due to a changed interface or source
// address.
func suggestsStaleState(err error) bool {
	stale := []error{unix.ENODEV, unix.ENXIO, unix.EINVAL, unix.EADDRNOTAVAIL, unix.ENETUNREACH, net.ErrClosed}
	for _, e := range stale {
		if errors.Is(err, e) {
			return true
		}
	}
	return false
}

func (t *Transport) sendOne(p Path, key senderKey, to netip.Addr, encode EncodeFunc) error {
	source := p.Source.WithZone("")
	if !p.Source.IsValid() {
		var nonLocal bool
		var err error
		if source, nonLocal, err = t.sourceWithRefresh(p.Device, p.Family, to); err != nil {
			return err
		}
		key.nonLocalSource = key.nonLocalSource || nonLocal
	}
	b, err := encode(nil, source, to)
	if err != nil {
		return err
	}
	s, err := t.sender(key)
	if err != nil {
		return err
	}
	return s.send(b, source, to)
}

// sender returns the socket for key, opening it if necessary.
func (t *Transport) sender(key senderKey) (*sender, error) {
	t.mu.Lock()
	s := t.senders[key]
	closed := t.closed
	t.mu.Unlock()
	if s != nil {
		return s, nil
	}
	if closed {
		return nil, fmt.Errorf("send %v vrrp on %s: %w", key.family, key.via, net.ErrClosed)
	}
	err := t.opts.In(func() (err error) {
		s, err = openSender(key)
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("open %v vrrp socket on %s: %w", key.family, key.via, err)
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.closed {
		return nil, errors.Join(net.ErrClosed, s.close())
	}
	if other := t.senders[key]; other != nil { // another goroutine opened the socket first
		_ = s.close()
		return other, nil
	}
	t.senders[key] = s
	return s, nil
}

// closeUnicastSenders closes the port's sockets for all unicast peers except those in keep. Send
// reopens a socket that is needed again.
func (t *Transport) closeUnicastSenders(port portKey, keep []netip.Addr) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for key, s := range t.senders {
		onPort := key.via == port.device && key.family == port.family
		kept := slices.ContainsFunc(keep, func(a netip.Addr) bool { return a.WithZone("") == key.peer })
		if onPort && key.peer.IsValid() && !kept {
			delete(t.senders, key)
			_ = s.close() // the socket is being discarded, so the error is irrelevant
		}
	}
}

// A senderKey identifies a sending socket by its settings.
type senderKey struct {
	via    string
	family vrrpcompat.Family
	hops   uint8
	// nonLocalSource means that the source address belongs to another interface, or was recently
	// removed from this one.
	nonLocalSource bool
	// peer is the unicast destination, or zero for multicast. Each peer has its own socket, because
	// adverts that wait for the MAC address of a dead peer would fill a shared send buffer.
	peer netip.Addr
}

// A sender is a send-only raw socket bound to one interface.
type sender struct {
	key   senderKey
	index int
	file  *os.File
	raw   syscall.RawConn
}

// openSender opens the raw socket for key, which requires CAP_NET_RAW. IPV6_CHECKSUM stays off,
// because the encoder computes the checksum for both families.
func openSender(key senderKey) (*sender, error) {
	index, err := rtnetlink.IndexByPrimaryName(key.via)
	if err != nil {
		return nil, err
	}
	domain := unix.AF_INET
	if key.family == vrrpcompat.IPv6 {
		domain = unix.AF_INET6
	}
	fd, err := unix.Socket(domain, unix.SOCK_RAW|unix.SOCK_CLOEXEC, vrrpcompat.Protocol)
	if err != nil {
		hint := ""
		if errors.Is(err, unix.EPERM) {
			hint = " (raw sockets need root or CAP_NET_RAW)"
		}
		return nil, fmt.Errorf("%w%s", err, hint)
	}
	s := &sender{key: key, index: index, file: os.NewFile(uintptr(fd), "vrrp on "+key.via)}
	if err = configureSocket(fd, key); err == nil {
		s.raw, err = s.file.SyscallConn()
	}
	if err != nil {
		return nil, errors.Join(err, s.close())
	}
	return s, nil
}

// configureSocket binds the socket to its interface, blocks all reception, and sets the hop limits
// and DSCP. With the PMTUDISC_INTERFACE mode, the kernel rejects packets above the interface's MTU
// instead of fragmenting them, lets routers fragment, and ignores path MTUs, which could be forged.
func configureSocket(fd int, key senderKey) error {
	if err := rtnetlink.AttachSocketFilter(fd, []bpf.Instruction{bpf.RetConstant{Val: 0}}); err != nil {
		return err
	}
	if err := unix.BindToDevice(fd, key.via); err != nil {
		return os.NewSyscallError("bind to device "+key.via, err)
	}
	// IP_FREEBIND is not enough to send from a non-local IPv4 address.
	level := unix.SOL_IP
	nonLocalOption := unix.IP_TRANSPARENT
	options := map[int]int{
		unix.IP_MTU_DISCOVER:   unix.IP_PMTUDISC_INTERFACE,
		unix.IP_MULTICAST_TTL:  vrrpcompat.HopLimit,
		unix.IP_TTL:            int(key.hops),
		unix.IP_MULTICAST_LOOP: 0,
		unix.IP_TOS:            internetControl,
	}
	// IPV6_FREEBIND permits another interface's link-local source.
	if key.family == vrrpcompat.IPv6 {
		level = unix.SOL_IPV6
		nonLocalOption = unix.IPV6_FREEBIND
		options = map[int]int{
			unix.IPV6_MTU_DISCOVER:   unix.IPV6_PMTUDISC_INTERFACE,
			unix.IPV6_MULTICAST_HOPS: vrrpcompat.HopLimit,
			unix.IPV6_UNICAST_HOPS:   int(key.hops),
			unix.IPV6_MULTICAST_LOOP: 0,
			unix.IPV6_TCLASS:         internetControl,
		}
	}
	if key.nonLocalSource {
		options[nonLocalOption] = 1
	}
	for name, value := range options {
		if err := unix.SetsockoptInt(fd, level, name, value); err != nil {
			return fmt.Errorf("set socket option %d of level %d to %d: %w", name, level, value, err)
		}
	}
	return nil
}

func (s *sender) close() error { return s.file.Close() }

func (s *sender) send(b []byte, source, to netip.Addr) error {
	var oob []byte
	var dst unix.Sockaddr
	if s.key.family == vrrpcompat.IPv4 {
		oob = unix.PktInfo4(&unix.Inet4Pktinfo{Ifindex: int32(s.index), Spec_dst: source.As4()})
		dst = &unix.SockaddrInet4{Addr: to.As4()}
	} else {
		oob = unix.PktInfo6(&unix.Inet6Pktinfo{Ifindex: uint32(s.index), Addr: source.As16()})
		dst = &unix.SockaddrInet6{Addr: to.As16(), ZoneId: uint32(s.index)}
	}
	var inner error
	err := s.raw.Write(func(fd uintptr) bool {
		for {
			if _, inner = unix.SendmsgN(int(fd), b, oob, dst, unix.MSG_DONTWAIT); inner != unix.EINTR {
				return true // do not retry even on EAGAIN, since a delayed advert is useless
			}
		}
	})
	if err == nil {
		err = os.NewSyscallError("sendmsg", inner)
	}
	if err != nil {
		return fmt.Errorf("send advert on %s from %v to %v: %w%s",
			s.key.via, source, to, err, s.errorHint(err, len(b), source))
	}
	return nil
}

// errorHint returns troubleshooting advice to append to a send error, or "" if there is none.
func (s *sender) errorHint(err error, length int, source netip.Addr) string {
	switch {
	case errors.Is(err, unix.ENOBUFS), errors.Is(err, unix.EAGAIN):
		return fmt.Sprintf(" (the socket buffer is full, or the fence dropped it: %s is not accepting packets; this advert is lost)",
			s.key.via)
	case errors.Is(err, unix.EMSGSIZE):
		return fmt.Sprintf(" (%d bytes plus the IP header exceed the MTU; move some of the virtual addresses to another VRID)",
			length)
	case errors.Is(err, unix.EINVAL), errors.Is(err, unix.EADDRNOTAVAIL), errors.Is(err, unix.ENETUNREACH),
		errors.Is(err, unix.ENETDOWN):
		return fmt.Sprintf(" (check that %s is up, and that %v is configured on it and has passed duplicate address detection)",
			s.key.via, source)
	case errors.Is(err, unix.ENODEV), errors.Is(err, unix.ENXIO):
		return fmt.Sprintf(" (%s was deleted)", s.key.via)
	case errors.Is(err, unix.EPERM):
		return " (a firewall on this host may block outgoing protocol 112)"
	}
	return ""
}

// control runs f on the socket and returns its error.
func control(rc syscall.RawConn, f func(fd int) error) error {
	var inner error
	if err := rc.Control(func(fd uintptr) { inner = f(int(fd)) }); err != nil {
		return err
	}
	return inner
}
