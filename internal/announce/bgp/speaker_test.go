package bgp

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/netip"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/osrg/gobgp/v4/pkg/packet/bgp"
	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/internal/util/syncx"
	"github.com/quorate/quorate/tests/testutil/eventually"
	"github.com/quorate/quorate/tests/testutil/must"
)

// A router is a fake neighbor that records the updates that it receives.
type router struct {
	t            *testing.T
	l            net.Listener
	received     chan string
	routes       []*bgp.BGPMessage // sent in reply to a ROUTE-REFRESH
	as           uint32
	hold         uint16
	open         func(net.Conn) // if not nil, handles the connection instead of a BGP session
	outgoing     <-chan *bgp.BGPMessage
	capabilities []bgp.ParameterCapabilityInterface
}

func newRouter(t *testing.T) *router {
	t.Helper()
	l := must.Get(net.Listen("tcp", "127.0.0.1:0"))(t)
	r := &router{
		t:            t,
		l:            l,
		received:     make(chan string, 99),
		as:           65000,
		hold:         180,
		capabilities: []bgp.ParameterCapabilityInterface{bgp.NewCapRouteRefresh()},
	}
	t.Cleanup(func() { l.Close() })
	return r
}

// accept returns the next connection on which the speaker has sent something. It skips those that
// the speaker has abandoned because its dial timed out on a busy machine.
func (r *router) accept() (net.Conn, error) {
	for {
		c, err := r.l.Accept()
		if err != nil {
			return nil, err
		}
		raw, err := c.(*net.TCPConn).SyscallConn()
		if err != nil {
			return nil, err
		}
		var n int
		_ = raw.Read(func(fd uintptr) bool { // n stays zero on error
			n, _, err = unix.Recvfrom(int(fd), make([]byte, 1), unix.MSG_PEEK)
			return !errors.Is(err, unix.EAGAIN)
		})
		if n > 0 {
			return c, nil
		}
		c.Close()
	}
}

func (r *router) run() {
	for {
		c, err := r.accept()
		if err != nil {
			return
		}
		go r.serve(&conn{Conn: c, local: netip.MustParseAddr("10.0.0.254")})
	}
}

func (r *router) serve(c *conn) {
	defer c.Close()
	if r.open != nil {
		r.open(c)
		return
	}
	caps := append([]bgp.ParameterCapabilityInterface{bgp.NewCapFourOctetASNumber(r.as)}, r.capabilities...)
	params := []bgp.OptionParameterInterface{bgp.NewOptionParameterCapability(caps)}
	m, err := bgp.NewBGPOpenMessage(asTrans, r.hold, c.local, params)
	if err := errors.Join(err, c.send(m), c.sendKeepalive()); err != nil {
		r.received <- err.Error()
		return
	}
	go func() {
		for m := range r.outgoing {
			_ = c.send(m)
		}
	}()
	for {
		kind, body, err := c.read()
		if err != nil {
			r.received <- err.Error()
			return
		}
		if kind == bgp.BGP_MSG_KEEPALIVE {
			_ = c.sendKeepalive() // or the speaker's hold timer would expire in a slow test
		}
		if kind == bgp.BGP_MSG_ROUTE_REFRESH {
			for _, m := range r.routes {
				_ = c.send(m)
			}
		}
		if kind != bgp.BGP_MSG_UPDATE {
			continue
		}
		var u bgp.BGPUpdate
		if err := u.DecodeFromBytes(body); err != nil {
			r.received <- "malformed UPDATE: " + err.Error()
			return
		}
		r.received <- formatUpdate(&u)
	}
}

// formatUpdate lists an UPDATE's withdrawn (-) and announced (+) routes, or returns "end" for
// End-of-RIB.
func formatUpdate(u *bgp.BGPUpdate) string {
	var out []string
	for _, p := range u.WithdrawnRoutes {
		out = append(out, "-"+p.NLRI.String())
	}
	path := ""
	hop := ""
	for _, a := range u.PathAttributes {
		switch a := a.(type) {
		case *bgp.PathAttributeAsPath:
			path = a.String()
		case *bgp.PathAttributeNextHop:
			hop = a.String()
		}
	}
	for _, p := range u.NLRI {
		out = append(out, fmt.Sprintf("+%s %s %s", p.NLRI, path, hop))
	}
	if len(out) == 0 {
		return "end"
	}
	return strings.Join(out, ", ")
}

// expect checks that the next message other than End-of-RIB contains all of the words.
func (r *router) expect(what string, words ...string) {
	r.t.Helper()
	for {
		select {
		case got := <-r.received:
			if got == "end" {
				continue
			}
			for _, w := range words {
				if !strings.Contains(got, w) {
					r.t.Fatalf("%s: the neighbor received %q, want a message containing %q", what, got, w)
				}
			}
			return
		case <-time.After(eventually.Slack):
			r.t.Fatalf("%s: the neighbor received nothing, want a message containing %q", what, words)
		}
	}
}

// isVirtual reports whether a is one of the tests' VIPs.
func isVirtual(a netip.Addr) bool {
	return netip.MustParsePrefix("10.99.0.0/24").Contains(a) || netip.MustParsePrefix("2001:db8:99::/64").Contains(a)
}

// startSpeaker returns a running Speaker whose only neighbor is r, which acts as a routing daemon
// on the same host.
func startSpeaker(t *testing.T, r *router) (s *Speaker, changed chan [2]bool, stop func()) {
	t.Helper()
	changed = make(chan [2]bool, 99)
	s = New(Config{
		AS:        4200000001,
		Address:   netip.MustParseAddr("10.0.0.1"),
		Neighbors: []netip.Addr{netip.MustParseAddr("127.0.0.1")},
		Port:      r.l.Addr().(*net.TCPAddr).AddrPort().Port(),
		IsVirtual: isVirtual,
		OnChange:  func(r RouteStatus) { changed <- [2]bool{r.V4, r.V6} },
		Log:       slog.New(slog.DiscardHandler),
	})
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- s.Run(ctx) }()
	return s, changed, func() {
		cancel()
		if err := <-ended; err != nil {
			t.Errorf("Run() = %v, want nil", err)
		}
	}
}

func TestAnnounce(t *testing.T) {
	r := newRouter(t)
	go r.run()
	s, changed, stop := startSpeaker(t, r)
	a := netip.MustParseAddr("10.99.0.1")
	b := netip.MustParseAddr("10.99.0.2")
	six := netip.MustParseAddr("2001:db8::1")
	s.Announce("web", Route{[]netip.Addr{a, six}, 3})
	r.expect("after announcing a group", "+10.99.0.1/32", "4200000001 4200000001 4200000001", "192.0.2.1")
	if got := <-changed; got != [2]bool{true, false} {
		t.Errorf("status of IPv4 and IPv6 with an IPv4 session = %v, want only IPv4 up", got)
	}
	s.Announce("web", Route{[]netip.Addr{a, six}, 4})
	r.expect("after lengthening the AS path", "+10.99.0.1/32", strings.Repeat("4200000001 ", 3)+"4200000001")
	s.Announce("db", Route{[]netip.Addr{b}, 1})
	r.expect("after announcing a second group", "+10.99.0.2/32")
	if got := s.Sessions(); len(got) != 1 || !got[0].Up || got[0].AS != 65000 || got[0].HoldTime != HoldTime {
		t.Errorf("Sessions() = %+v, want one session that is up, with AS 65000 and hold time %v", got, HoldTime)
	}
	s.Announce("web", Route{})
	r.expect("after withdrawing a group", "-10.99.0.1/32")
	stop()
	r.expect("after stopping the speaker", "-10.99.0.2/32")
	r.expect("after the final withdrawal", "closed the session")
}

// TestWithdrawalIsDelayed checks that a released group's route is withdrawn after a short delay,
// unless the group is announced again in the meantime.
func TestWithdrawalIsDelayed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := New(Config{})
		web := Route{[]netip.Addr{netip.MustParseAddr("10.99.0.1")}, 4}
		want := func(what string, routes int) {
			t.Helper()
			if got := s.desiredRoutes(true); len(got) != routes {
				t.Errorf("%s: desiredRoutes() = %v, want %d routes", what, got, routes)
			}
		}
		s.Announce("web", web)
		s.Announce("web", Route{})
		time.Sleep(withdrawDelay - 1)
		want("just before the withdrawal delay ends", 1)
		s.Announce("web", Route{}) // must not restart the delay
		time.Sleep(time.Nanosecond)
		want("after the withdrawal delay", 0)
		s.Announce("web", web)
		s.Announce("web", Route{})
		s.Announce("web", web)
		time.Sleep(time.Minute)
		want("announced again during the withdrawal delay", 1)
	})
}

// TestSessionReconnects checks that a session is re-established after it ends, and that all routes
// are sent again.
func TestSessionReconnects(t *testing.T) {
	r := newRouter(t)
	first := make(chan net.Conn, 1)
	go func() {
		c, err := r.accept()
		if err == nil {
			first <- c
			r.serve(&conn{Conn: c, local: netip.MustParseAddr("10.0.0.254")})
		}
		r.run()
	}()
	s, changed, stop := startSpeaker(t, r)
	defer stop()
	s.Announce("web", Route{[]netip.Addr{netip.MustParseAddr("10.99.0.1")}, 4})
	r.expect("in the first session", "+10.99.0.1/32")
	if got := <-changed; got != [2]bool{true, false} {
		t.Errorf("status of IPv4 and IPv6 = %v, want only IPv4 up", got)
	}
	closedAt := time.Now()
	(<-first).Close()
	r.expect("after the connection is closed") // the neighbor's own read error
	r.expect("after the reconnect", "+10.99.0.1/32")
	if n := len(changed); n != 0 && time.Since(closedAt) < HoldTime {
		t.Errorf("%d status changes for an interruption shorter than the hold time, want none", n)
	}
}

// TestOnChange checks that each family is reported separately, that a loss is reported only after
// the hold time, and that the last report is correct even if sessions flap.
func TestOnChange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		reports := make(chan [2]bool, 999)
		last := [2]bool{}
		calls := 0
		s := New(Config{
			Neighbors: []netip.Addr{netip.MustParseAddr("10.0.0.254"), netip.MustParseAddr("2001:db8::254"),
				netip.MustParseAddr("2001:db8::253")},
			OnChange: func(r RouteStatus) { reports <- [2]bool{r.V4, r.V6} },
		})
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		go s.notifyChanges(ctx)
		set := func(up bool, which ...int) {
			for _, i := range which {
				s.sessions[i].updateState(func(st *State) { st.Up = up })
			}
		}
		want := func(what string, v4, v6 bool) {
			t.Helper()
			synctest.Wait()
			for ; len(reports) > 0; calls++ {
				last = <-reports
			}
			if last != [2]bool{v4, v6} {
				t.Errorf("%s: last reported status of IPv4 and IPv6 = %v, want [%v %v]", what, last, v4, v6)
			}
		}
		set(true, 0, 1, 2)
		want("all sessions up", true, true)
		set(false, 0, 1)
		time.Sleep(HoldTime - 1)
		want("two sessions down for less than the hold time", true, true)
		time.Sleep(time.Nanosecond)
		want("IPv4 session down for the hold time", false, true)
		for range 99 {
			set(true, 0)
			set(false, 0)
		}
		set(false, 2)
		want("IPv4 session flapping", true, true)
		time.Sleep(HoldTime)
		want("all sessions down for the hold time", false, false)
		if calls > 5 {
			t.Errorf("OnChange was called %d times, want at most 5, one per change", calls)
		}
	})
}

// TestRouteRefresh checks that a route refresh request makes the Speaker resend all routes of the
// neighbor's family.
func TestRouteRefresh(t *testing.T) {
	r := newRouter(t)
	outgoing := make(chan *bgp.BGPMessage)
	defer close(outgoing)
	r.outgoing = outgoing
	go r.run()
	s, _, stop := startSpeaker(t, r)
	defer stop()
	s.Announce("web", Route{[]netip.Addr{netip.MustParseAddr("10.99.0.1")}, 4})
	r.expect("after announcing a group", "+10.99.0.1/32")
	outgoing <- bgp.NewBGPRouteRefreshMessage(bgp.AFI_IP, 0, bgp.SAFI_UNICAST)
	r.expect("after a ROUTE-REFRESH", "+10.99.0.1/32")
	s.Announce("web", Route{})
	r.expect("after withdrawing the refreshed route", "-10.99.0.1/32")
}

// TestPathLengths checks that the neighbors' AS path lengths are returned, and that the wait for
// unknown addresses ends with the context.
func TestPathLengths(t *testing.T) {
	r := newRouter(t)
	a := netip.MustParseAddr("10.99.0.1")
	b := netip.MustParseAddr("10.99.0.2")
	unknown := netip.MustParseAddr("10.99.0.3")
	for times, at := range map[int]netip.Addr{5: a, 22: b} {
		m := must.Get(newUpdate(65000, netip.MustParseAddr("10.0.0.254"), times, []netip.Addr{at}))(t)
		r.routes = append(r.routes, m)
	}
	go r.run()
	s, changed, stop := startSpeaker(t, r)
	defer stop()
	<-changed
	if got := s.PathLengths(t.Context(), []netip.Addr{b, a}); len(got) != 2 || got[a] != 5 || got[b] != 22 {
		t.Errorf("PathLengths() = %v, want 5 for %v and 22 for %v", got, a, b)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()
	if got := s.PathLengths(ctx, []netip.Addr{unknown}); len(got) != 0 {
		t.Errorf("PathLengths(address unknown to the neighbor) = %v, want none", got)
	}
}

// TestRefreshOfOtherFamily checks that a route refresh request for another address family is
// ignored.
func TestRefreshOfOtherFamily(t *testing.T) {
	synctest.Test(t, testRefreshOfOtherFamily) // in virtual time, no write can time out
}

func testRefreshOfOtherFamily(t *testing.T) {
	here, there := net.Pipe()
	c := &conn{Conn: here, local: netip.MustParseAddr("10.0.0.1")}
	neighbor := &conn{Conn: there}
	resend := syncx.NewSignal()
	ended := make(chan error)
	go func() { ended <- c.readLoop(HoldTime, resend, &atomic.Pointer[pathQuery]{}) }()
	for i, afi := range []uint16{bgp.AFI_IP6, bgp.AFI_IP} {
		// Once the keepalive has been read, the ROUTE-REFRESH before it has been handled.
		must.Do(t, errors.Join(neighbor.send(bgp.NewBGPRouteRefreshMessage(afi, 0, bgp.SAFI_UNICAST)),
			neighbor.sendKeepalive()))
		if len(resend) != i {
			t.Errorf("after a ROUTE-REFRESH for AFI %d: %d resends are pending, want %d", afi, len(resend), i)
		}
	}
	there.Close()
	<-ended
}

// TestStopDuringStalledHandshake checks that the Speaker stops promptly even if a neighbor accepts
// the connection and never replies.
func TestStopDuringStalledHandshake(t *testing.T) {
	r := newRouter(t)
	accepted := make(chan bool)
	readErr := make(chan error)
	r.open = func(c net.Conn) {
		_, err := c.Read(make([]byte, 1)) // the speaker's OPEN
		accepted <- true
		_, _ = io.Copy(io.Discard, c)
		readErr <- err
	}
	go r.run()
	_, _, stop := startSpeaker(t, r)
	<-accepted
	start := time.Now()
	stop()
	if took := time.Since(start); took > openTimeout/2 {
		t.Errorf("stopping during a stalled handshake took %s, want at most %s", took, openTimeout/2)
	}
	if err := <-readErr; err != nil {
		t.Errorf("reading the speaker's OPEN: error = %v, want nil", err)
	}
}

// TestBadNeighbors checks that a non-BGP or misconfigured neighbor affects only its own session,
// and that the reason is reported.
func TestBadNeighbors(t *testing.T) {
	for what, tt := range map[string]struct {
		as       uint32
		hold     uint16
		open     func(net.Conn)
		want     string
		wantSent string // part of the NOTIFICATION that the neighbor must receive
	}{
		"not BGP": {
			open: func(c net.Conn) { _, _ = c.Write([]byte(strings.Repeat("rubbish", 99))) },
			want: "not BGP",
		},
		"no OPEN":      {open: func(net.Conn) {}, want: "no OPEN received"},
		"the same AS":  {as: 4200000001, hold: 9, want: "same AS", wantSent: "bad peer as"},
		"no hold time": {as: 1, hold: 0, want: "hold time is 0", wantSent: "unacceptable hold time"},
		"immediate Cease": {
			open: func(c net.Conn) { _ = (&conn{Conn: c}).sendCease(); time.Sleep(50 * time.Millisecond) },
			want: "closed the session: ",
		},
	} {
		r := newRouter(t)
		r.as = tt.as
		r.hold = tt.hold
		r.open = tt.open
		go r.run()
		s, _, stop := startSpeaker(t, r)
		deadline := time.Now().Add(eventually.Slack)
		for !strings.Contains(s.Sessions()[0].Problem, tt.want) {
			if time.Now().After(deadline) {
				t.Fatalf("%s: session state = %+v, want a problem containing %q", what, s.Sessions()[0], tt.want)
			}
			time.Sleep(5 * time.Millisecond)
		}
		if tt.wantSent != "" {
			r.expect(what, tt.wantSent)
		}
		stop()
	}
}

// FuzzReadUpdate checks that parseUpdate tolerates arbitrary input and decodes well-formed UPDATE
// messages correctly.
func FuzzReadUpdate(f *testing.F) {
	for _, a := range []string{"10.99.0.1", "2001:db8::1"} {
		addr := netip.MustParseAddr(a)
		m, err := newUpdate(65000, addr, 21, []netip.Addr{addr})
		if err != nil {
			f.Fatal(err)
		}
		b, err := m.Serialize()
		if err != nil {
			f.Fatal(err)
		}
		if n, to := parseUpdate(b[bgp.BGP_HEADER_LENGTH:]); n != 21 || len(to) != 1 || to[0] != addr {
			f.Errorf("parseUpdate(route to %s with path length 21) = %d, %v; want 21 and that address", a, n, to)
		}
		f.Add(b[bgp.BGP_HEADER_LENGTH:])
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		if n, to := parseUpdate(b); n < 0 || n > 255*len(b) || len(to) > len(b) {
			t.Errorf("parseUpdate(%x) = path length %d, %d addresses; want 0 to %d and at most %d",
				b, n, len(to), 255*len(b), len(b))
		}
	})
}
