package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"strings"
	"time"

	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/tests/e2e/lab"
)

// A pause stops the owner's machine, and with it its clock, until another node has taken over. This
// violates an assumption of docs/safety.md: the resumed machine believes that it still has its
// lease.
type pause struct {
	name   string
	keep   bool // the group has keep_connections_on_failover
	cutOff bool // the machine resumes without contact to the other nodes
}

// The pauses with keep come last, because the key stays in the configuration.
var pauses = []pause{
	{name: "paused with its clock"},
	{name: "paused with its clock, and resumed without contact to the others", cutOff: true},
	{name: "paused with its clock, with keep_connections_on_failover", keep: true},
}

// selectsPause reports whether the flags select the pause.
func (o options) selectsPause(p pause) bool { return o.selects(fault{name: p.name}) }

const (
	pausedStreams = 10
	// resumeSlack allows for the time that an emulated machine needs to resume and to send a frame.
	resumeSlack = 2 * time.Second

	keepOnFailover = `sed 's/keep_connections: 10m/&, keep_connections_on_failover: 1m/' /etc/quorate/quorate.yaml >/run/keep.yaml
cat /run/keep.yaml >/etc/quorate/quorate.yaml`
	// The nft of Debian 11 reserves "in" and "out", so they cannot be chain names.
	blockPeers = `nft -f - <<END
add table inet cutoff
add chain inet cutoff incoming { type filter hook input priority 0; }
add chain inet cutoff outgoing { type filter hook output priority 0; }
add rule inet cutoff incoming udp dport 7950 drop
add rule inet cutoff incoming tcp dport 7950 drop
add rule inet cutoff outgoing udp dport 7950 drop
add rule inet cutoff outgoing tcp dport 7950 drop
add rule inet cutoff outgoing tcp sport 7950 drop
END`
	unblockPeers = "nft delete table inet cutoff"
)

// A pauseResult is what clients saw of a pause.
type pauseResult struct {
	Pause  string        `json:"pause"`
	Length time.Duration `json:"length_ns"`
	Outage time.Duration `json:"outage_ns"`
	// StaleFor is the time from the resume to the old owner's last ARP reply for the VIP, and
	// StaleReplies is the number of those replies. They include replies to queued requests.
	StaleFor     time.Duration `json:"stale_ns"`
	StaleReplies int           `json:"stale_replies"`
	// RepairedAfter is the time from the last of those replies to the new owner's next announcement.
	RepairedAfter time.Duration `json:"repaired_after_ns"`
	Survived      int           `json:"survived"` // of pausedStreams connections
}

func (r pauseResult) String() string {
	return fmt.Sprintf("paused for %.1f s, VIP down for %.1f s; "+
		"the old owner sent %d ARP replies in the %.2f s after it resumed; "+
		"the new owner announced %.2f s later; %d of %d connections survived",
		r.Length.Seconds(), r.Outage.Seconds(), r.StaleReplies, r.StaleFor.Seconds(),
		r.RepairedAfter.Seconds(), r.Survived, pausedStreams)
}

// runPauses runs the selected pauses. Two owners are expected here, but for no longer than a lease.
func (r *report) runPauses(ctx context.Context, c *cluster, opt options) error {
	c.claimsExpected = true
	for _, p := range pauses {
		if !opt.selectsPause(p) {
			continue
		}
		r.logf("%s", p.name)
		result, err := c.tryPause(ctx, p, opt.lease)
		if err != nil {
			return fmt.Errorf("%s: %w", p.name, err)
		}
		r.Pauses = append(r.Pauses, result)
		r.logf("  %s", result)
		if result.StaleFor > opt.lease+resumeSlack {
			return fmt.Errorf("%s: the old owner answered for %s, which exceeds the lease of %s",
				p.name, result.StaleFor, opt.lease)
		}
		if limit := config.DefaultRenew(opt.lease) + resumeSlack/2; result.RepairedAfter > limit {
			return fmt.Errorf("%s: the new owner did not announce the VIP within %s of the old owner's last reply",
				p.name, limit)
		}
	}
	return nil
}

// tryPause pauses the owner while clients use connections to it, and waits until the cluster has
// recovered.
func (c *cluster) tryPause(ctx context.Context, p pause, lease time.Duration) (pauseResult, error) {
	result := pauseResult{Pause: p.name}
	owner, err := c.preparePause(ctx, p)
	if err != nil {
		return result, err
	}
	streams, err := c.outside.StartStreams([]netip.Addr{lab.VIP4.Addr()}, pausedStreams, 1, 100*time.Millisecond)
	if err != nil {
		return result, err
	}
	defer func() { _ = streams.Close() }() // failures are counted below
	if err := checkProgress(ctx, streams); err != nil {
		return result, err
	}
	if p.cutOff {
		if _, err := owner.run(ctx, blockPeers); err != nil {
			return result, err
		}
	}
	stopped := lab.Now()
	resumed, err := c.pauseUntilFailover(ctx, owner)
	if err != nil {
		return result, err
	}
	if err := lab.Sleep(ctx, lease+2*resumeSlack); err != nil {
		return result, err
	}
	result.StaleReplies, result.StaleFor = c.probe.repliesSince(owner.name, resumed)
	if result.StaleReplies > 0 {
		result.RepairedAfter = c.probe.timeToAnnouncement(owner.name, resumed.Add(result.StaleFor))
	}
	if p.cutOff {
		if _, err := owner.run(ctx, unblockPeers); err != nil {
			return result, err
		}
	}
	// A stream that gets no echo for a minute fails, so the others have continued by then.
	if err := errors.Join(c.settle(ctx), awaitStreams(ctx, streams, stopped.Add(time.Minute+resumeSlack))); err != nil {
		return result, err
	}
	seen, err := c.probe.evaluate(stopped, lab.Now())
	result.Length = resumed.Sub(stopped)
	result.Outage = seen.Outage
	result.Survived = pausedStreams - streams.NumFailed()
	return result, err
}

// preparePause configures the cluster for p and returns the owner.
func (c *cluster) preparePause(ctx context.Context, p pause) (*machine, error) {
	if err := c.serveEcho(ctx); err != nil {
		return nil, err
	}
	if p.keep {
		if _, err := c.runOnAll(ctx, keepOnFailover); err != nil {
			return nil, err
		}
		if _, err := c.machines[0].run(ctx, "quorate apply /etc/quorate/quorate.yaml"); err != nil {
			return nil, err
		}
	}
	if err := c.settle(ctx); err != nil {
		return nil, err
	}
	return c.owner()
}

// pauseUntilFailover stops m until another machine holds the VIP, and returns when m was resumed.
func (c *cluster) pauseUntilFailover(ctx context.Context, m *machine) (lab.Instant, error) {
	if err := m.monitor("stop"); err != nil {
		return 0, err
	}
	// The extra time lets the clients' retransmissions reach the new owner.
	err := errors.Join(c.awaitFailover(ctx, m), lab.Sleep(ctx, 5*time.Second))
	resumed := lab.Now()
	return resumed, errors.Join(err, m.monitor("cont"))
}

// awaitStreams waits until the given time, or until all streams have failed.
func awaitStreams(ctx context.Context, streams *lab.TCPStreams, until lab.Instant) error {
	for lab.Now() < until && streams.NumFailed() < pausedStreams {
		if err := lab.Sleep(ctx, pollInterval); err != nil {
			return err
		}
	}
	return nil
}

// repliesSince returns how many replies the named machine has sent since an instant, and the time
// from that instant to the last one.
func (p *probe) repliesSince(name string, since lab.Instant) (count int, last time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, r := range p.trace.Replies {
		if r.Host == name && r.At >= since {
			count++
			last = r.At.Sub(since)
		}
	}
	return count, last
}

// monitorSocket returns the path of QEMU's QMP socket. The path is relative to the working
// directory if possible, because a socket path is limited to 107 bytes.
func (m *machine) monitorSocket() string {
	return strings.TrimPrefix(m.disk, m.tree+"/") + ".qmp"
}

// monitor runs a QMP command that has no arguments.
func (m *machine) monitor(command string) error {
	conn, err := net.Dial("unix", m.monitorSocket())
	if err != nil {
		return fmt.Errorf("connect to the monitor of %s: %w", m.name, err)
	}
	defer func() { _ = conn.Close() }()
	if err := conn.SetDeadline(time.Now().Add(time.Minute)); err != nil {
		return err
	}
	messages := json.NewDecoder(conn)
	for _, name := range []string{"qmp_capabilities", command} {
		_, err := fmt.Fprintf(conn, "{\"execute\": %q}\n", name)
		var reply struct{ Return, Error json.RawMessage }
		for err == nil && reply.Return == nil { // skip the greeting and events
			if err = messages.Decode(&reply); reply.Error != nil {
				err = errors.New(string(reply.Error))
			}
		}
		if err != nil {
			return fmt.Errorf("send %s to the monitor of %s: %w", name, m.name, err)
		}
	}
	return nil
}

// timeToAnnouncement returns the time from an instant to the next announcement of a machine other than
// the named one, or to now if there was none.
func (p *probe) timeToAnnouncement(except string, since lab.Instant) time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	first := lab.Now()
	for name, times := range p.announcements {
		for _, at := range times {
			if name != except && at >= since {
				first = min(first, at)
			}
		}
	}
	return first.Sub(since)
}
