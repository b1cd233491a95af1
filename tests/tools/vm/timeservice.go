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

// clockOffset is the clock error that a time service has to correct. It is small enough that both
// services slew the clock instead of stepping it.
const clockOffset = 300 * time.Millisecond

// A timeServer is an SNTP server (RFC 4330). It adds shift to the time for odd-numbered machines
// and subtracts it for even-numbered ones, so that their clocks are slewed in opposite directions.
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
	request := make([]byte, 512)
	for {
		n, from, err := s.conn.ReadFromUDPAddrPort(request)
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
		_, _ = s.conn.WriteToUDPAddrPort(sntpReply(request, time.Now().Add(shift)), from) // the client retries
	}
}

// sntpReply builds the reply of a stratum 1 server.
func sntpReply(request []byte, now time.Time) []byte {
	const since1900 = 2_208_988_800
	stamp := uint64(now.Unix()+since1900)<<32 | uint64(now.Nanosecond())<<32/1e9
	b := make([]byte, 48)
	// The client's version and server mode, stratum 1, the client's poll interval, and a precision
	// of one microsecond.
	b[0] = request[0]&0x38 | 4
	b[1] = 1
	b[2] = request[2]
	b[3] = 0xec
	copy(b[12:], "LAB")
	copy(b[24:], request[40:48])
	// The reference, receive and transmit timestamps.
	for _, at := range []int{16, 32, 40} {
		binary.BigEndian.PutUint64(b[at:], stamp)
	}
	return b
}

// A timeService is one of Debian's NTP clients, with default settings except for the server.
type timeService struct{ name, start, stop string }

var timeServices = []timeService{
	{"systemd-timesyncd", `mkdir -p /run/systemd/timesyncd.conf.d
printf '[Time]\nNTP=SERVER\n' >/run/systemd/timesyncd.conf.d/lab.conf
systemctl restart systemd-timesyncd`, "systemctl stop systemd-timesyncd"},
	{"chrony", `mkdir -p /var/lib/chrony /run/chrony
sed 's/^\(pool\|server\) .*/server SERVER iburst/' /etc/chrony/chrony.conf >/run/chrony.conf
chronyd -u root -f /run/chrony.conf`, "kill $(cat /run/chrony/chronyd.pid)"},
}

// setClock steps the clock to the server's time. awaitCorrection waits until slewing has corrected
// most of the offset, which it detects by comparing CLOCK_MONOTONIC with CLOCK_MONOTONIC_RAW. Both
// scripts fail on a timeout.
const (
	setClock        = `mkdir -p /run/chrony; chronyd -u root -q -t 60 'server SERVER iburst' 'makestep 0.001 -1'`
	awaitCorrection = `perl -e '
sub at { my $t = "\0" x 16; syscall(228, $_[0], $t); my ($s, $ns) = unpack("qq", $t); $s + $ns / 1e9 }
sub off { my $most = -1e9; for (1 .. 50) { my $d = at(1) - at(4); $most = $d if $d > $most } $most } # preemption between the two reads lowers a sample
my ($was, $end) = (off(), at(4) + 600);
while (abs(off() - $was) < 0.2) { die "the clock was not corrected\n" if at(4) > $end; select(undef, undef, undef, 0.2) }'`
	countReleases = `journalctl -u quorate | grep -c 'vip released' || :`
)

// correctClocks makes a time service correct the clocks of all machines at once. It fails if the
// owner releases the VIP.
func (c *cluster) correctClocks(ctx context.Context, s timeService, server *timeServer) (faultResult, error) {
	r := faultResult{Fault: fmt.Sprintf("%s corrects all clocks by %s", s.name, clockOffset)}
	script := func(text string) string { return "set -e\n" + strings.ReplaceAll(text, "SERVER", server.addr.String()) }
	server.shift.Store(0)
	if _, err := c.runOnAll(ctx, script(setClock)); err != nil {
		return r, fmt.Errorf("set the clocks: %w", err)
	}
	before, err := c.runOnAll(ctx, countReleases)
	if err != nil {
		return r, err
	}
	server.shift.Store(int64(clockOffset))
	from := lab.Now()
	if _, err := c.runOnAll(ctx, script(s.start+" &\n"+awaitCorrection+"\nwait")); err != nil {
		return r, fmt.Errorf("%s: %w", r.Fault, err)
	}
	if r.verdict, err = c.probe.evaluate(from, lab.Now()); err != nil {
		return r, err
	}
	after, err := c.runOnAll(ctx, countReleases+"\n"+s.stop)
	if err == nil && (len(r.Owners) != 1 || !slices.Equal(before, after)) {
		err = errors.New("the owner changed or released the VIP, want one owner throughout")
	}
	if err != nil {
		err = fmt.Errorf("%s: %w", r.Fault, err)
	}
	return r, err
}

// runOnAll runs a script on all machines in parallel, and returns the output of each.
func (c *cluster) runOnAll(ctx context.Context, script string) ([]string, error) {
	outputs := make([]string, len(c.machines))
	var g errgroup.Group
	for i, m := range c.machines {
		g.Go(func() (err error) {
			outputs[i], err = m.run(ctx, script)
			return err
		})
	}
	return outputs, g.Wait()
}
