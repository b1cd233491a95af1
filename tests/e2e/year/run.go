package year

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"strings"
	"time"

	"golang.org/x/net/ipv4"

	"github.com/quorate/quorate/internal/doctor/diagnose"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/tests/e2e/lab"
	"github.com/quorate/quorate/tests/testutil/eventually"
)

const (
	pollInterval = 250 * time.Millisecond
	// settleTime is how long a site must be steady. It gives the notify scripts time to run.
	settleTime = 2 * time.Second
)

// Conditions fixes two circumstances of an event that are random in production.
type Conditions struct {
	// Phase is the time from the last advert to the event, as a fraction of the advert interval. It
	// changes the time at which keepalived's standby takes over by up to a second.
	Phase float64 `json:"phase"`
	// Leader is quorate's Raft leader, n1 or n2. It does not apply to keepalived.
	Leader string `json:"leader"`
}

// Run starts the contender, subjects it to e, and waits until it has recovered. It fails if the VIP
// does not come back.
func (s *Site) Run(ctx context.Context, e Event, c Conditions) (Result, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer s.client.running.Wait()
	defer cancel()
	if err := s.prepare(ctx, c); err != nil {
		return Result{}, fmt.Errorf("%s, before the event: %w", s.contender, err)
	}
	result, err := s.record(ctx, e)
	if err != nil {
		return result, fmt.Errorf("%s: %w", s.contender, err)
	}
	return result, s.Probe.Err()
}

// StartIdle starts quorate without an event, and returns the daemons of the owner and the standby.
// The owner is also the Raft leader. The client has stopped when StartIdle returns.
func (s *Site) StartIdle(ctx context.Context) (ownerDaemon, standbyDaemon *lab.Process, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer s.client.running.Wait()
	defer cancel()
	err = s.prepare(ctx, Conditions{Leader: s.hosts[owner].Name})
	return s.hosts[owner].daemon, s.hosts[standby].daemon, err
}

// prepare starts the daemons and the client, and returns when the event is due.
func (s *Site) prepare(ctx context.Context, c Conditions) error {
	if err := errors.Join(s.startDaemons(ctx), s.client.start(ctx, s.clientHost)); err != nil {
		return err
	}
	if err := s.settle(ctx); err != nil {
		return err
	}
	if s.contender == Quorate {
		if err := s.arrangeLeader(ctx, c.Leader); err != nil {
			return err
		}
	}
	if err := s.awaitAdvert(); err != nil {
		return fmt.Errorf("wait for an advert: %w", err)
	}
	return lab.Sleep(ctx, time.Duration(c.Phase*float64(advertInterval)))
}

// arrangeLeader restarts the other server's daemon until the named one is the Raft leader.
func (s *Site) arrangeLeader(ctx context.Context, name string) error {
	const maxRestarts = 5
	other := s.hosts[owner]
	if other.Name == name {
		other = s.hosts[standby]
	}
	for restarts := 0; ; restarts++ {
		status, err := s.pair.Nodes[owner].APIStatus(ctx)
		if err == nil && status.Leader == name {
			return nil
		}
		if restarts == maxRestarts {
			return errors.Join(err, fmt.Errorf("the Raft leader is %q after %d restarts of %s, want %s",
				status.Leader, restarts, other.Name, name))
		}
		if err := errors.Join(other.stopDaemon(), other.startDaemon()); err != nil {
			return err
		}
		if err := s.settle(ctx); err != nil {
			return err
		}
	}
}

// record runs the event and returns what was observed until the site is steady again.
func (s *Site) record(ctx context.Context, e Event) (Result, error) {
	if err := os.WriteFile(s.notify+".log", nil, 0o644); err != nil {
		return Result{}, err
	}
	from := lab.Now()
	for _, step := range e.steps {
		if err := step(ctx, s); err != nil {
			return Result{}, err
		}
	}
	err := s.settle(ctx)
	result, logErr := s.resultSince(from)
	result.TwoOwners = lab.TotalLength(lab.Overlaps([]lab.Trace{s.Probe.TraceBetween(from, lab.Now())}))
	return result, errors.Join(err, logErr)
}

// resultSince returns what the client and the notify scripts have recorded.
func (s *Site) resultSince(from lab.Instant) (Result, error) {
	to := lab.Now()
	result := Result{
		Outage:  totalOutage(s.client.connected.between(from, to), s.client.failed.between(from, to), from, to),
		Broken:  len(s.client.broken.between(from, to)),
		Scripts: map[string]int{},
	}
	log, err := os.ReadFile(s.notify + ".log")
	for line := range strings.Lines(string(log)) {
		result.Scripts[strings.TrimSpace(line)]++
	}
	return result, err
}

// settle waits until the site has been steady for settleTime.
func (s *Site) settle(ctx context.Context) error {
	start := lab.Now()
	for steadySince := start; lab.Now().Sub(steadySince) < settleTime; {
		if err := lab.Sleep(ctx, pollInterval); err != nil {
			return err
		}
		if err := s.checkSteady(ctx); err != nil {
			if lab.Now().Sub(start) > eventually.Slack {
				return fmt.Errorf("not steady after %v: %w; the logs are in %s", eventually.Slack, err, s.lab.Dir())
			}
			steadySince = lab.Now()
		}
	}
	return nil
}

// checkSteady returns an error unless the preferred server that is on serves the client alone. If
// all hosts are on, quorate must also tolerate a failure.
func (s *Site) checkSteady(ctx context.Context) error {
	want := s.hosts[owner]
	if want.isOff {
		want = s.hosts[standby]
	}
	to := lab.Now()
	from := to.Add(-2 * pollInterval)
	if got := lab.Owners(s.Probe.TraceBetween(from, to).Replies, from, to); !slices.Equal(got, []string{want.Name}) {
		return fmt.Errorf("%v reply to ARP for the VIP, want only %s", got, want.Name)
	}
	if len(s.client.connected.between(from, to)) == 0 || len(s.client.echoed.between(from, to)) == 0 {
		return fmt.Errorf("%s holds the VIP, but the client gets no replies", want.Name)
	}
	if s.contender == Keepalived || slices.ContainsFunc(s.hosts[:], func(h *host) bool { return h.isOff }) {
		return nil
	}
	for _, n := range s.pair.Nodes {
		var status nodestatus.Status
		if err := lab.GetJSON(ctx, n.Socket, "/v1/status", &status); err != nil {
			return fmt.Errorf("get the status of %s: %w", n.Name, err)
		}
		if reason := diagnose.WaitReason(status); reason != "" {
			return fmt.Errorf("%s reports that %s", n.Name, reason)
		}
	}
	return nil
}

// awaitAdvert returns when the next VRRP advert arrives.
func (s *Site) awaitAdvert() error {
	var conn *net.IPConn
	err := s.clientHost.Do(func() (err error) {
		conn, err = net.ListenIP("ip4:112", nil)
		return err
	})
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close() }()
	routers := &net.IPAddr{IP: net.IPv4(224, 0, 0, 18)}
	err = errors.Join(ipv4.NewPacketConn(conn).JoinGroup(s.clientHost.Interface(), routers),
		conn.SetReadDeadline(time.Now().Add(eventually.Slack)))
	if err != nil {
		return err
	}
	_, _, err = conn.ReadFromIP(make([]byte, 1500))
	return err
}
