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

// A router is a neighbour that writes down what it is told.
type router struct {
	t     *testing.T
	l     net.Listener
	said  chan string
	knows []*bgp.BGPMessage // what it says when it is asked for its routes
	as    uint32
	hold  uint16
	open  func(net.Conn) // what it does in place of an OPEN; nil: that
	ask   <-chan *bgp.BGPMessage
	can   []bgp.ParameterCapabilityInterface
}

func newRouter(t *testing.T) *router {
	t.Helper()
	l := must.Get(net.Listen("tcp", "127.0.0.1:0"))(t)
	r := &router{
		t:    t,
		l:    l,
		said: make(chan string, 99),
		as:   65000,
		hold: 180,
		can:  []bgp.ParameterCapabilityInterface{bgp.NewCapRouteRefresh()},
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
	m, err := bgp.NewBGPOpenMessage(asTrans, r.hold, c.local, []bgp.OptionParameterInterface{
		bgp.NewOptionParameterCapability(append([]bgp.ParameterCapabilityInterface{bgp.NewCapFourOctetASNumber(r.as)},
			r.can...))})
	if err := errors.Join(err, c.send(m), c.sendKeepalive()); err != nil {
		r.said <- err.Error()
		return
	}
	go func() {
		for m := range r.ask {
			_ = c.send(m)
		}
	}()
	for {
		kind, body, err := c.read()
		if err != nil {
			r.said <- err.Error()
			return
		}
		if kind == bgp.BGP_MSG_KEEPALIVE {
			_ = c.sendKeepalive() // or the speaker's hold timer would expire in a slow test
		}
		if kind == bgp.BGP_MSG_ROUTE_REFRESH {
			for _, m := range r.knows {
				_ = c.send(m)
			}
		}
		if kind != bgp.BGP_MSG_UPDATE {
			continue
		}
		var u bgp.BGPUpdate
		if err := u.DecodeFromBytes(body); err != nil {
			r.said <- "not understood: " + err.Error()
			return
		}
		r.said <- inWords(&u)
	}
}

// inWords is an update as people would say it.
func inWords(u *bgp.BGPUpdate) string {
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

// expect waits for a message that has all of these words, and passes over the end of a list.
func (r *router) expect(what string, words ...string) {
	r.t.Helper()
	for {
		select {
		case got := <-r.said:
			if got == "end" {
				continue
			}
			for _, w := range words {
				if !strings.Contains(got, w) {
					r.t.Fatalf("%s: the neighbour was told %q, want %q in it", what, got, w)
				}
			}
			return
		case <-time.After(eventually.Slack):
			r.t.Fatalf("%s: the neighbour was told nothing", what)
		}
	}
}

// virtual is what tests have for virtual IPs.
func virtual(a netip.Addr) bool {
	return netip.MustParsePrefix("10.99.0.0/24").Contains(a) || netip.MustParsePrefix("2001:db8:99::/64").Contains(a)
}

// speakerTo returns a running speaker with this neighbour, which stands for a daemon on the same
// host.
func speakerTo(t *testing.T, r *router) (s *Speaker, changed chan [2]bool, end func()) {
	t.Helper()
	changed = make(chan [2]bool, 99)
	s = New(Config{
		AS:        4200000001,
		Address:   netip.MustParseAddr("10.0.0.1"),
		Neighbors: []netip.Addr{netip.MustParseAddr("127.0.0.1")},
		Port:      r.l.Addr().(*net.TCPAddr).AddrPort().Port(),
		IsVirtual: virtual,
		OnChange:  func(r RouteStatus) { changed <- [2]bool{r.V4, r.V6} },
		Log:       slog.New(slog.DiscardHandler),
	})
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- s.Run(ctx) }()
	return s, changed, func() {
		cancel()
		if err := <-ended; err != nil {
			t.Error(err)
		}
	}
}

func TestAnnounce(t *testing.T) {
	r := newRouter(t)
	go r.run()
	s, changed, end := speakerTo(t, r)
	a := netip.MustParseAddr("10.99.0.1")
	b := netip.MustParseAddr("10.99.0.2")
	six := netip.MustParseAddr("2001:db8::1")
	s.Announce("web", Route{[]netip.Addr{a, six}, 3})
	r.expect("a group opens", "+10.99.0.1/32", "4200000001 4200000001 4200000001", "192.0.2.1")
	if got := <-changed; got != [2]bool{true, false} {
		t.Errorf("an IPv4 neighbour has a session, and it is said of IPv4 and IPv6: %v", got)
	}
	s.Announce("web", Route{[]netip.Addr{a, six}, 4})
	r.expect("the path becomes longer", "+10.99.0.1/32", strings.Repeat("4200000001 ", 3)+"4200000001")
	s.Announce("db", Route{[]netip.Addr{b}, 1})
	r.expect("another group opens", "+10.99.0.2/32")
	if got := s.Sessions(); len(got) != 1 || !got[0].Up || got[0].AS != 65000 || got[0].HoldTime != HoldTime {
		t.Errorf("sessions: %+v", got)
	}
	s.Announce("web", Route{})
	r.expect("a group closes", "-10.99.0.1/32")
	end()
	r.expect("the daemon ends", "-10.99.0.2/32")
	r.expect("it says goodbye", "closed the session")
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
				t.Errorf("%s: %v is announced, want %d routes", what, got, routes)
			}
		}
		s.Announce("web", web)
		s.Announce("web", Route{})
		time.Sleep(withdrawDelay - 1)
		want("it was let go a moment ago", 1)
		s.Announce("web", Route{}) // this does not prolong it
		time.Sleep(time.Nanosecond)
		want("the time is over", 0)
		s.Announce("web", web)
		s.Announce("web", Route{})
		s.Announce("web", web)
		time.Sleep(time.Minute)
		want("it is announced again", 1)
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
	s, changed, end := speakerTo(t, r)
	defer end()
	s.Announce("web", Route{[]netip.Addr{netip.MustParseAddr("10.99.0.1")}, 4})
	r.expect("the first session", "+10.99.0.1/32")
	if got := <-changed; got != [2]bool{true, false} {
		t.Errorf("status of IPv4 and IPv6 = %v, want only IPv4 up", got)
	}
	closedAt := time.Now()
	(<-first).Close()
	r.expect("the session ends") // as the neighbour sees it
	r.expect("the next session", "+10.99.0.1/32")
	if n := len(changed); n != 0 && time.Since(closedAt) < HoldTime {
		t.Errorf("%d status changes for an interruption shorter than the hold time", n)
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
				t.Errorf("%s: it is said of IPv4 and IPv6: %v", what, last)
			}
		}
		set(true, 0, 1, 2)
		want("all have a session", true, true)
		set(false, 0, 1)
		time.Sleep(HoldTime - 1)
		want("two have had none for a moment", true, true)
		time.Sleep(time.Nanosecond)
		want("IPv4 has had none for the hold time", false, true)
		for range 99 {
			set(true, 0)
			set(false, 0)
		}
		set(false, 2)
		want("IPv4 was there a moment ago", true, true)
		time.Sleep(HoldTime)
		want("all are gone", false, false)
		if calls > 5 {
			t.Errorf("%d reports, want those of changes only", calls)
		}
	})
}

// TestRouteRefresh checks that a route refresh request makes the Speaker resend all routes of the
// neighbor's family.
func TestRouteRefresh(t *testing.T) {
	r := newRouter(t)
	ask := make(chan *bgp.BGPMessage)
	defer close(ask)
	r.ask = ask
	go r.run()
	s, _, end := speakerTo(t, r)
	defer end()
	s.Announce("web", Route{[]netip.Addr{netip.MustParseAddr("10.99.0.1")}, 4})
	r.expect("the first time", "+10.99.0.1/32")
	ask <- bgp.NewBGPRouteRefreshMessage(bgp.AFI_IP, 0, bgp.SAFI_UNICAST)
	r.expect("the second time", "+10.99.0.1/32")
	s.Announce("web", Route{})
	r.expect("once for one question", "-10.99.0.1/32")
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
		r.knows = append(r.knows, m)
	}
	go r.run()
	s, changed, end := speakerTo(t, r)
	defer end()
	<-changed
	if got := s.PathLengths(t.Context(), []netip.Addr{b, a}); len(got) != 2 || got[a] != 5 || got[b] != 22 {
		t.Errorf("the paths have lengths %v", got)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()
	if got := s.PathLengths(ctx, []netip.Addr{unknown}); len(got) != 0 {
		t.Errorf("it says %v of an address that no neighbour knows", got)
	}
}

// TestRefreshOfOtherFamily checks that a route refresh request for another address family is
// ignored.
func TestRefreshOfOtherFamily(t *testing.T) {
	synctest.Test(t, testRefreshOfOtherFamily) // in virtual time, no write can time out
}

func testRefreshOfOtherFamily(t *testing.T) {
	here, there := net.Pipe()
	c, neighbor, again := &conn{Conn: here, local: netip.MustParseAddr("10.0.0.1")}, &conn{Conn: there},
		syncx.NewSignal()
	ended := make(chan error)
	go func() { ended <- c.readLoop(HoldTime, again, &atomic.Pointer[pathQuery]{}) }()
	for i, afi := range []uint16{bgp.AFI_IP6, bgp.AFI_IP} {
		// When the second message is taken, the first one was understood.
		must.Do(t, errors.Join(neighbor.send(bgp.NewBGPRouteRefreshMessage(afi, 0, bgp.SAFI_UNICAST)),
			neighbor.sendKeepalive()))
		if len(again) != i {
			t.Errorf("a question for family %d: to be told again: %d, want %d", afi, len(again), i)
		}
	}
	there.Close()
	<-ended
}

// TestStopDuringStalledHandshake checks that the Speaker stops promptly even if a neighbor accepts
// the connection and never replies.
func TestStopDuringStalledHandshake(t *testing.T) {
	r := newRouter(t)
	taken := make(chan bool)
	gone := make(chan error)
	r.open = func(c net.Conn) {
		_, err := c.Read(make([]byte, 1)) // the speaker's OPEN
		taken <- true
		_, _ = io.Copy(io.Discard, c)
		gone <- err
	}
	go r.run()
	_, _, end := speakerTo(t, r)
	<-taken
	began := time.Now()
	end()
	if took := time.Since(began); took > openTimeout/2 {
		t.Errorf("it took %s", took)
	}
	if err := <-gone; err != nil {
		t.Error(err)
	}
}

// TestBadNeighbors checks that a non-BGP or misconfigured neighbor affects only its own session,
// and that the reason is reported.
func TestBadNeighbors(t *testing.T) {
	for what, tt := range map[string]struct {
		as   uint32
		hold uint16
		open func(net.Conn)
		want string
		told string // what the neighbour hears
	}{
		"rubbish": {
			open: func(c net.Conn) { _, _ = c.Write([]byte(strings.Repeat("rubbish", 99))) },
			want: "not BGP",
		},
		"nothing":      {open: func(net.Conn) {}, want: "no OPEN received"},
		"the same AS":  {as: 4200000001, hold: 9, want: "same AS", told: "bad peer as"},
		"no hold time": {as: 1, hold: 0, want: "hold time is 0", told: "unacceptable hold time"},
		"it wants none": {
			open: func(c net.Conn) { _ = (&conn{Conn: c}).sendCease(); time.Sleep(50 * time.Millisecond) },
			want: "closed the session: ",
		},
	} {
		r := newRouter(t)
		r.as = tt.as
		r.hold = tt.hold
		r.open = tt.open
		go r.run()
		s, _, end := speakerTo(t, r)
		for deadline := time.Now().Add(eventually.Slack); !strings.Contains(s.Sessions()[0].Problem,
			tt.want); time.Sleep(5 * time.Millisecond) {
			if time.Now().After(deadline) {
				t.Fatalf("%s: %+v, want %q", what, s.Sessions()[0], tt.want)
			}
		}
		if tt.told != "" {
			r.expect(what, tt.told)
		}
		end()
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
			f.Errorf("a path of 21 to %s: read as %d to %v", a, n, to)
		}
		f.Add(b[bgp.BGP_HEADER_LENGTH:])
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		if n, to := parseUpdate(b); n < 0 || n > 255*len(b) || len(to) > len(b) {
			t.Errorf("%x: a path of %d to %d addresses", b, n, len(to))
		}
	})
}
