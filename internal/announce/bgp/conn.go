package bgp

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/netip"
	"slices"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/osrg/gobgp/v4/pkg/packet/bgp"
	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/internal/util/syncx"
	"github.com/quorate/quorate/vipctl/kernel"
	"github.com/quorate/quorate/vipctl/rtnetlink"
)

const (
	dialTimeout = 2 * time.Second
	// openTimeout limits the wait for the neighbor's OPEN and first KEEPALIVE.
	openTimeout = 10 * time.Second
	// writeTimeout limits the time to write one message. A neighbor that accepts no data for this
	// long is considered dead.
	writeTimeout = 2 * time.Second
	// asTrans (AS_TRANS) replaces a four-octet AS number in a two-octet field (RFC 6793).
	asTrans = 23456
	// maxAddrsPerUpdate keeps an UPDATE below the maximum message size of 4,096 bytes.
	maxAddrsPerUpdate = 200
)

// marker is the fixed prefix of every BGP message (RFC 4271, section 4.1).
var marker = bytes.Repeat([]byte{0xff}, 16)

// A conn is a TCP connection to a neighbor.
type conn struct {
	net.Conn
	local netip.Addr
}

func (sess *session) dial(ctx context.Context) (*conn, error) {
	d := net.Dialer{Timeout: dialTimeout}
	to := netip.AddrPortFrom(sess.neighbor, sess.speaker.cfg.Port).String()
	if from, err := sess.sourceAddr(to); err != nil {
		return nil, err
	} else if from.IsValid() {
		d.LocalAddr = net.TCPAddrFromAddrPort(netip.AddrPortFrom(from, 0))
	}
	d.Control = func(_, _ string, raw syscall.RawConn) error {
		var failed error
		err := raw.Control(func(fd uintptr) {
			failed = errors.Join(setTTLAndDSCP(int(fd), sess.neighbor.Is4()),
				setMD5Key(int(fd), sess.neighbor, sess.speaker.cfg.Password))
		})
		return errors.Join(err, failed)
	}
	c, err := d.DialContext(ctx, "tcp", to)
	if err != nil {
		return nil, err
	}
	local := c.LocalAddr().(*net.TCPAddr).AddrPort().Addr().Unmap()
	if local.IsLoopback() { // the neighbor is a routing daemon on this host
		local = discardNextHop(local.Is4())
	}
	return &conn{Conn: c, local: local}, nil
}

// sourceAddr returns the local address for the session, or the zero address to let the kernel
// choose. The kernel normally picks an address of the outgoing interface. If that interface has
// none, or only a link-local IPv6 address, the kernel picks any address of the host, which may be a
// VIP. It may also pick a permanent IPv6 VIP on the outgoing interface. In these cases sourceAddr
// selects another address explicitly.
func (sess *session) sourceAddr(to string) (from netip.Addr, err error) {
	for _, a := range sess.speaker.cfg.Source {
		switch {
		case a.Is4() != sess.neighbor.Is4():
		case sess.speaker.cfg.IsVirtual(a):
			return from, fmt.Errorf("%s is a VIP and moves between hosts: set bgp.source to a permanent address", a)
		default:
			return a, nil
		}
	}
	c, err := net.Dial("udp", to) // only performs a route lookup; no packet is sent
	if err != nil {
		return from, nil // the TCP dial will fail in the same way and report the error
	}
	defer c.Close()
	if !sess.speaker.cfg.IsVirtual(c.LocalAddr().(*net.UDPAddr).AddrPort().Addr().Unmap()) {
		return from, nil
	}
	if host := kernel.HostSourceFor(sess.neighbor); host.IsValid() {
		return host, nil
	}
	return sess.anyHostAddr()
}

// anyHostAddr returns the node address if that can be the source of the session, and otherwise the
// first address of this host that can.
func (sess *session) anyHostAddr() (from netip.Addr, err error) {
	isUsable := func(a netip.Addr) bool {
		return a.Is4() == sess.neighbor.Is4() && a.IsGlobalUnicast() && !sess.speaker.cfg.IsVirtual(a)
	}
	if isUsable(sess.speaker.cfg.Address) {
		return sess.speaker.cfg.Address, nil
	}
	err = rtnetlink.With(func(c *rtnetlink.Conn) error {
		return c.Addresses(0, func(a rtnetlink.Address) {
			if !from.IsValid() && isUsable(a.Prefix.Addr()) {
				from = a.Prefix.Addr()
			}
		})
	})
	if from.IsValid() {
		return from, nil
	}
	if err != nil {
		return from, fmt.Errorf("list this host's addresses: %w", err)
	}
	return from, errors.New("this host has only VIPs as source addresses for this neighbour: add a permanent " +
		"address of the same family to the outgoing interface or to lo")
}

// discardNextHop returns the next hop to announce to a routing daemon on this host, which
// substitutes its own address when it propagates the route. A real local address cannot be used,
// because FRR rejects routes whose next hop is the host itself. If this next hop is propagated
// unchanged, packets are dropped, as is conventional for these addresses (RFC 6666).
func discardNextHop(is4 bool) netip.Addr {
	if is4 {
		return netip.AddrFrom4([4]byte{192, 0, 2, 1})
	}
	return netip.AddrFrom16([16]byte{0: 1, 15: 1}) // 100::1
}

// setTTLAndDSCP sets the socket's TTL to 255, which lets neighbors verify that packets come from
// their own link (RFC 5082), and its traffic class to CS6, the class of routing protocols (RFC
// 4594).
func setTTLAndDSCP(fd int, is4 bool) error {
	level := unix.IPPROTO_IP
	ttl := unix.IP_TTL
	class := unix.IP_TOS
	if !is4 {
		level = unix.IPPROTO_IPV6
		ttl = unix.IPV6_UNICAST_HOPS
		class = unix.IPV6_TCLASS
	}
	return errors.Join(unix.SetsockoptInt(fd, level, ttl, 255), unix.SetsockoptInt(fd, level, class, 48<<2))
}

// setMD5Key enables TCP MD5 signatures (RFC 2385) on the socket, unless the password is empty.
func setMD5Key(fd int, to netip.Addr, password string) error {
	if password == "" {
		return nil
	}
	if len(password) > unix.TCP_MD5SIG_MAXKEYLEN {
		return fmt.Errorf("the password has %d bytes, the maximum is %d", len(password), unix.TCP_MD5SIG_MAXKEYLEN)
	}
	sig := unix.TCPMD5Sig{Keylen: uint16(len(password))}
	copy(sig.Key[:], password)
	if to.Is4() { // in a sockaddr, the address follows the port and, for IPv6, the flow label
		sig.Addr.Family = unix.AF_INET
		copy(sig.Addr.Data[2:], to.AsSlice())
	} else {
		sig.Addr.Family = unix.AF_INET6
		copy(sig.Addr.Data[6:], to.AsSlice())
	}
	return unix.SetsockoptTCPMD5Sig(fd, unix.IPPROTO_TCP, unix.TCP_MD5SIG, &sig)
}

// send serialises and writes one message within writeTimeout.
func (c *conn) send(m *bgp.BGPMessage) error {
	b, err := m.Serialize()
	if err != nil {
		return fmt.Errorf("write a message: %w", err)
	}
	if err := c.SetWriteDeadline(time.Now().Add(writeTimeout)); err != nil {
		return errClosed
	}
	if _, err := c.Write(b); err != nil {
		return fmt.Errorf("%w: %w", errClosed, err)
	}
	return nil
}

func (c *conn) sendKeepalive() error { return c.send(bgp.NewBGPKeepAliveMessage()) }

// sendCease sends an Administrative Shutdown NOTIFICATION, which makes the neighbor drop this
// host's routes immediately.
func (c *conn) sendCease() error {
	return c.send(bgp.NewBGPNotificationMessage(bgp.BGP_ERROR_CEASE, bgp.BGP_ERROR_SUB_ADMINISTRATIVE_SHUTDOWN, nil))
}

// notifyError sends a NOTIFICATION if err is a protocol error by the neighbor (RFC 4271, section
// 6).
func (c *conn) notifyError(err error) {
	if msgErr, ok := errors.AsType[*bgp.MessageError](err); ok {
		// Best effort, since the session ends either way.
		_ = c.send(bgp.NewBGPNotificationMessage(msgErr.TypeCode, msgErr.SubTypeCode, msgErr.Data))
	}
}

func addressFamily(is4 bool) bgp.Family {
	if is4 {
		return bgp.RF_IPv4_UC
	}
	return bgp.RF_IPv6_UC
}

// handshake exchanges OPEN and KEEPALIVE messages, and aborts if ctx is cancelled. restarted sets
// the graceful restart flag, meaning that the neighbor may still have routes from a previous run of
// the daemon.
func (c *conn) handshake(ctx context.Context, cfg Config, restarted bool) (p peerInfo, err error) {
	defer context.AfterFunc(ctx, func() { c.Close() })()
	f := addressFamily(c.local.Is4())
	caps := []bgp.ParameterCapabilityInterface{
		bgp.NewCapMultiProtocol(f), bgp.NewCapFourOctetASNumber(cfg.AS), bgp.NewCapRouteRefresh(),
		bgp.NewCapGracefulRestart(restarted, false, uint16(restartTime/time.Second),
			[]*bgp.CapGracefulRestartTuple{bgp.NewCapGracefulRestartTuple(f, true)}),
	}
	as2 := uint16(asTrans)
	if cfg.AS < 1<<16 {
		as2 = uint16(cfg.AS)
	}
	openMsg, err := bgp.NewBGPOpenMessage(as2, uint16(HoldTime/time.Second), routerID(cfg.Address),
		[]bgp.OptionParameterInterface{bgp.NewOptionParameterCapability(caps)})
	if err != nil {
		return p, err
	}
	if err := c.send(openMsg); err != nil {
		return p, c.preferNotification(err)
	}
	if err := c.SetReadDeadline(time.Now().Add(openTimeout)); err != nil {
		return p, errClosed
	}
	kind, body, err := c.read()
	if err != nil {
		return p, fmt.Errorf("no OPEN received from the neighbour: %w", err)
	}
	if kind != bgp.BGP_MSG_OPEN {
		return p, bgp.NewMessageError(bgp.BGP_ERROR_FSM_ERROR,
			bgp.BGP_ERROR_SUB_RECEIVE_UNEXPECTED_MESSAGE_IN_OPENSENT_STATE, nil,
			fmt.Sprintf("the neighbour's first message has type %d, want OPEN", kind))
	}
	p, err = parseOpen(body, f)
	switch {
	case err != nil:
		return p, err
	case p.as == cfg.AS:
		return p, bgp.NewMessageError(bgp.BGP_ERROR_OPEN_MESSAGE_ERROR, bgp.BGP_ERROR_SUB_BAD_PEER_AS, nil,
			fmt.Sprintf("the neighbour is in the same AS %d, but eBGP is required: use a different AS for the hosts, such as 64512",
				p.as))
	}
	if err := c.sendKeepalive(); err != nil {
		return p, c.preferNotification(err)
	}
	for kind != bgp.BGP_MSG_KEEPALIVE {
		if kind, _, err = c.read(); err != nil {
			return p, fmt.Errorf("the neighbour did not accept the OPEN: %w", err)
		}
	}
	return p, nil
}

// routerID returns the BGP identifier for a node address: the address itself for IPv4, or a value
// derived from its last four bytes for IPv6.
func routerID(a netip.Addr) netip.Addr {
	if a.Is4() {
		return a
	}
	b := a.As16()
	return netip.AddrFrom4([4]byte{b[12] | 1, b[13], b[14], b[15]})
}

// read returns the next message. A NOTIFICATION is returned as an error of type notification.
func (c *conn) read() (kind uint8, body []byte, err error) {
	var head [bgp.BGP_HEADER_LENGTH]byte
	if _, err := io.ReadFull(c, head[:]); err != nil {
		return 0, nil, err
	}
	n := int(binary.BigEndian.Uint16(head[16:]))
	if !bytes.Equal(head[:16], marker) || n < len(head) || n > bgp.BGP_MAX_MESSAGE_LENGTH {
		return 0, nil, bgp.NewMessageError(bgp.BGP_ERROR_MESSAGE_HEADER_ERROR,
			bgp.BGP_ERROR_SUB_CONNECTION_NOT_SYNCHRONIZED, nil, "the neighbour sent a message that is not BGP")
	}
	body = make([]byte, n-len(head))
	if _, err := io.ReadFull(c, body); err != nil {
		return 0, nil, err
	}
	kind = head[18]
	if kind == bgp.BGP_MSG_NOTIFICATION {
		return 0, nil, parseNotification(body)
	}
	return kind, body, nil
}

// preferNotification is called after a failed write. It returns the NOTIFICATION that the neighbor
// sent before closing the connection, or err if there is none.
func (c *conn) preferNotification(err error) error {
	if c.SetReadDeadline(time.Now().Add(writeTimeout)) != nil {
		return err
	}
	for {
		if _, _, readErr := c.read(); readErr != nil {
			if _, ok := errors.AsType[notification](readErr); ok {
				return readErr
			}
			return err
		}
	}
}

// readLoop reads messages until the session ends or the hold timer expires. It signals resend when
// the neighbor requests a route refresh (RFC 2918). UPDATE messages are discarded unless a
// pathQuery is in progress.
func (c *conn) readLoop(hold time.Duration, resend syncx.Signal, query *atomic.Pointer[pathQuery]) error {
	localFamily := addressFamily(c.local.Is4())
	for {
		if err := c.SetReadDeadline(time.Now().Add(hold)); err != nil {
			return errClosed
		}
		kind, body, err := c.read()
		if err != nil {
			if t := net.Error(nil); errors.As(err, &t) && t.Timeout() {
				return bgp.NewMessageError(bgp.BGP_ERROR_HOLD_TIMER_EXPIRED, 0, nil,
					fmt.Sprintf("hold timer expired: nothing received for %s", hold))
			}
			return err
		}
		if q := query.Load(); q != nil && kind == bgp.BGP_MSG_UPDATE {
			q.handleUpdate(body)
		}
		if kind == bgp.BGP_MSG_ROUTE_REFRESH && len(body) == 4 &&
			bgp.NewFamily(binary.BigEndian.Uint16(body), body[3]) == localFamily {
			resend.Notify()
		}
	}
}

// sendUpdates sends the announcements and withdrawals that turn the routes in sent into those in
// want. Both map addresses to AS path lengths.
func (c *conn) sendUpdates(cfg Config, sent, want map[netip.Addr]int) error {
	var withdrawn []netip.Addr
	changed := map[int][]netip.Addr{}
	for a := range sent {
		if _, stays := want[a]; !stays {
			withdrawn = append(withdrawn, a)
		}
	}
	for a, pathLen := range want {
		if prevLen, ok := sent[a]; !ok || prevLen != pathLen {
			changed[pathLen] = append(changed[pathLen], a)
		}
	}
	for _, pathLen := range slices.Sorted(maps.Keys(changed)) {
		slices.SortFunc(changed[pathLen], netip.Addr.Compare)
		for chunk := range slices.Chunk(changed[pathLen], maxAddrsPerUpdate) {
			m, err := newUpdate(cfg.AS, c.local, pathLen, chunk)
			if err == nil {
				err = c.send(m)
			}
			if err != nil {
				return err
			}
		}
	}
	slices.SortFunc(withdrawn, netip.Addr.Compare)
	for chunk := range slices.Chunk(withdrawn, maxAddrsPerUpdate) {
		if err := c.withdraw(chunk); err != nil {
			return err
		}
	}
	return nil
}

func hostPrefixes(addrs []netip.Addr) (out []bgp.PathNLRI, err error) {
	for _, a := range addrs {
		p, err := bgp.NewIPAddrPrefix(netip.PrefixFrom(a, a.BitLen()))
		if err != nil {
			return nil, err
		}
		out = append(out, bgp.PathNLRI{NLRI: p})
	}
	return out, nil
}

// newUpdate builds an UPDATE that announces addrs, which must be of one family, with the AS
// repeated pathLen times in the AS path.
func newUpdate(as uint32, nextHop netip.Addr, pathLen int, addrs []netip.Addr) (*bgp.BGPMessage, error) {
	nlri, err := hostPrefixes(addrs)
	if err != nil {
		return nil, err
	}
	path := bgp.NewAs4PathParam(bgp.BGP_ASPATH_ATTR_TYPE_SEQ, slices.Repeat([]uint32{as}, max(1, pathLen)))
	attrs := []bgp.PathAttributeInterface{bgp.NewPathAttributeOrigin(bgp.BGP_ORIGIN_ATTR_TYPE_IGP),
		bgp.NewPathAttributeAsPath([]bgp.AsPathParamInterface{path})}
	if nextHop.Is4() {
		hop, err := bgp.NewPathAttributeNextHop(nextHop)
		if err != nil {
			return nil, err
		}
		return bgp.NewBGPUpdateMessage(nil, append(attrs, hop), nlri), nil
	}
	mp, err := bgp.NewPathAttributeMpReachNLRI(bgp.RF_IPv6_UC, nlri, nextHop)
	if err != nil {
		return nil, err
	}
	return bgp.NewBGPUpdateMessage(nil, append([]bgp.PathAttributeInterface{mp}, attrs...), nil), nil
}

// withdraw sends an UPDATE that withdraws the routes to addrs.
func (c *conn) withdraw(addrs []netip.Addr) error {
	nlri, err := hostPrefixes(addrs)
	if err != nil {
		return err
	}
	if addrs[0].Is4() {
		return c.send(bgp.NewBGPUpdateMessage(nlri, nil, nil))
	}
	mp, err := bgp.NewPathAttributeMpUnreachNLRI(bgp.RF_IPv6_UC, nlri)
	if err != nil {
		return err
	}
	return c.send(bgp.NewBGPUpdateMessage(nil, []bgp.PathAttributeInterface{mp}, nil))
}
