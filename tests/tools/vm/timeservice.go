package main

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/quorate/quorate/tests/e2e/lab"
)

// ahead is how far the clocks are off when a time service starts: so little that both services
// change the clock's rate, and do not step it.
const ahead = 300 * time.Millisecond

// A timeServer tells the machines the time by SNTP (RFC 4330): the right one at first, and after
// Shift another, to each second machine one that is behind and to the others one that is ahead.
type timeServer struct {
	conn  *net.UDPConn
	shift atomic.Int64
	addr  netip.Addr
}

func startTimeServer(h *lab.Host) (s *timeServer, err error) {
	s = &timeServer{addr: h.IPv4}
	err = h.Do(func() (err error) {
		s.conn, err = net.ListenUDP("udp4", &net.UDPAddr{IP: h.IPv4.AsSlice(), Port: 123})
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("open the time server's socket: %w", err)
	}
	go s.serve()
	return s, nil
}

func (s *timeServer) serve() {
	question := make([]byte, 512)
	for {
		n, from, err := s.conn.ReadFromUDPAddrPort(question)
		if err != nil {
			return // closed
		}
		if n < 48 {
			continue
		}
		shift := time.Duration(s.shift.Load())
		if from.Addr().As4()[3]%2 == 0 {
			shift = -shift
		}
		_, _ = s.conn.WriteToUDPAddrPort(reply(question, time.Now().Add(shift)), from) // the machine asks again
	}
}

// reply is the answer of a server with a clock of its own.
func reply(question []byte, now time.Time) []byte {
	const since1900 = 2_208_988_800
	stamp := uint64(now.Unix()+since1900)<<32 | uint64(now.Nanosecond())<<32/1e9
	b := make([]byte, 48)
	// The asker's version, server, stratum 1, precision of a microsecond.
	b[0] = question[0]&0x38 | 4
	b[1] = 1
	b[2] = question[2]
	b[3] = 0xec
	copy(b[12:], "LAB")
	copy(b[24:], question[40:48])
	// When its clock was set, and when the question came and the answer leaves.
	for _, at := range []int{16, 32, 40} {
		binary.BigEndian.PutUint64(b[at:], stamp)
	}
	return b
}

// A timeService is one of Debian's, with its defaults but for the server.
type timeService struct{ name, start, stop string }

var timeServices = []timeService{
	{"systemd-timesyncd", `mkdir -p /run/systemd/timesyncd.conf.d
printf '[Time]\nNTP=SERVER\n' >/run/systemd/timesyncd.conf.d/lab.conf
systemctl restart systemd-timesyncd`, "systemctl stop systemd-timesyncd"},
	{"chrony", `mkdir -p /var/lib/chrony /run/chrony
sed 's/^\(pool\|server\) .*/server SERVER iburst/' /etc/chrony/chrony.conf >/run/chrony.conf
chronyd -u root -f /run/chrony.conf`, "kill $(cat /run/chrony/chronyd.pid)"},
}

// setClock steps the time of day to the server's. corrected returns when the clock's rate was
// changed for so long that it has gained or lost most of what it was off, which only
// CLOCK_MONOTONIC_RAW shows. Both fail if that does not come.
const (
	setClock  = `mkdir -p /run/chrony; chronyd -u root -q -t 60 'server SERVER iburst' 'makestep 0.001 -1'`
	corrected = `perl -e '
sub at { my $t = "\0" x 16; syscall(228, $_[0], $t); my ($s, $ns) = unpack("qq", $t); $s + $ns / 1e9 }
sub off { my $most = -1e9; for (1 .. 50) { my $d = at(1) - at(4); $most = $d if $d > $most } $most } # who has to wait in between reads less
my ($was, $end) = (off(), at(4) + 600);
while (abs(off() - $was) < 0.2) { die "the clock was not corrected\n" if at(4) > $end; select(undef, undef, undef, 0.2) }'`
	released = `journalctl -u quorate | grep -c 'vip released' || :`
)

// correct has a time service correct the clocks of all machines at once, and fails if the owner
// lets go.
func (c *cluster) correct(ctx context.Context, s timeService, server *timeServer) (row, error) {
	r := row{Fault: fmt.Sprintf("%s corrects all clocks by %s", s.name, ahead)}
	script := func(text string) string { return "set -e\n" + strings.ReplaceAll(text, "SERVER", server.addr.String()) }
	server.shift.Store(0)
	if _, err := c.everywhere(ctx, script(setClock)); err != nil {
		return r, fmt.Errorf("set the clocks: %w", err)
	}
	before, err := c.everywhere(ctx, released)
	if err != nil {
		return r, err
	}
	server.shift.Store(int64(ahead))
	from := lab.Now()
	if _, err := c.everywhere(ctx, script(s.start+" &\n"+corrected+"\nwait")); err != nil {
		return r, fmt.Errorf("%s: %w", r.Fault, err)
	}
	if r.verdict, err = c.probe.judge(from, lab.Now()); err != nil {
		return r, err
	}
	after, err := c.everywhere(ctx, released+"\n"+s.stop)
	if err == nil && (len(r.Owners) != 1 || !slices.Equal(before, after)) {
		err = errors.New("the owner let go")
	}
	if err != nil {
		err = fmt.Errorf("%s: %w", r.Fault, err)
	}
	return r, err
}

// everywhere runs a script on all machines at once, and returns what each printed.
func (c *cluster) everywhere(ctx context.Context, script string) ([]string, error) {
	said := make([]string, len(c.machines))
	var g errgroup.Group
	for i, m := range c.machines {
		g.Go(func() (err error) {
			said[i], err = m.do(ctx, script)
			return err
		})
	}
	return said, g.Wait()
}
