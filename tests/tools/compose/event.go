package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/tests/e2e/lab"
)

// A result holds the measurements of one event.
type result struct {
	example, event string
	owners         string // the successive owners
	requests       int
	retried        int // requests that were retried after a reset
	failed         int
	firstError     string // error of the first failed request
	slowest        time.Duration
	outage         time.Duration // longest time without an ARP reply for a VIP
	twoOwners      time.Duration
	planned        bool
}

// An event is an action on the owner of an example's first VIP.
type event struct {
	name    string
	planned bool // no request may fail
	run     func(*deployment, context.Context, *node) error
}

// defaultEvents run in this order for every example that has no events of its own.
var defaultEvents = []event{
	{"planned move", true, (*deployment).drain},
	{"node killed", false, (*deployment).kill},
}

// drain drains the owner as for maintenance, and then undrains it.
func (d *deployment) drain(ctx context.Context, owner *node) error {
	if _, err := d.quorate(ctx, owner, "drain"); err != nil {
		return err
	}
	if err := lab.Sleep(ctx, observePeriod); err != nil {
		return err
	}
	_, err := d.quorate(ctx, owner, "undrain")
	return err
}

// kill kills all containers of the owner at once, checks for a failover, and restarts them.
func (d *deployment) kill(ctx context.Context, owner *node) error {
	if _, err := d.engine.docker(ctx, nil, append([]string{"kill"}, owner.containers...)...); err != nil {
		return err
	}
	if err := lab.Sleep(ctx, observePeriod); err != nil {
		return err
	}
	if now := d.owner(0); now == "" || now == owner.name {
		return fmt.Errorf("no other node took over the VIP after %s was killed", owner.name)
	}
	return d.compose(ctx, "up", "-d")
}

// killAll kills quorate on all nodes, waits for a keepalived node to take over, and restarts
// quorate.
func (d *deployment) killAll(ctx context.Context, _ *node) error {
	nodes, err := d.nodes(ctx)
	if err != nil {
		return err
	}
	args := []string{"kill"}
	for _, n := range nodes {
		if n.quorate != "" {
			args = append(args, n.quorate)
		}
	}
	if _, err := d.engine.docker(ctx, nil, args...); err != nil {
		return err
	}
	for deadline := lab.Now().Add(vrrpTakeoverTimeout); !d.nonQuorate[d.owner(0)]; {
		if lab.Now() > deadline {
			return fmt.Errorf("VIP owner = %q at %s after quorate was killed on all nodes, want a keepalived node",
				d.owner(0), vrrpTakeoverTimeout)
		}
		if err := lab.Sleep(ctx, maxReplyAge/10); err != nil {
			return err
		}
	}
	if err := lab.Sleep(ctx, observePeriod); err != nil {
		return err
	}
	return d.compose(ctx, "up", "-d")
}

// run runs the events, and then checks the whole run for two owners.
func (d *deployment) run(ctx context.Context) (results []result, err error) {
	events := d.events
	if events == nil {
		events = defaultEvents
	}
	for _, ev := range events {
		nodes, err := d.nodes(ctx)
		if err != nil {
			return results, err
		}
		owner := nodes[d.owner(0)]
		if owner == nil || owner.quorate == "" {
			return results, fmt.Errorf("before %s, the VIP's owner is %q, want a quorate node",
				ev.name, d.owner(0))
		}
		logf("  %s: %s", ev.name, owner.name)
		from := lab.Now()
		err = ev.run(d, ctx, owner)
		if err == nil {
			err = d.settle(ctx)
		}
		r := d.measure(from, lab.Now())
		r.event = ev.name
		r.planned = ev.planned
		results = append(results, r)
		if err != nil {
			return results, fmt.Errorf("%s: %w", ev.name, err)
		}
	}
	return results, d.checkWholeRun()
}

// measure summarizes what the client and the probes observed in [from, to].
func (d *deployment) measure(from, to lab.Instant) result {
	r := result{example: d.name}
	for _, req := range d.client.between(from, to) {
		r.requests++
		r.slowest = max(r.slowest, req.took)
		if req.retried {
			r.retried++
		}
		if req.err != nil {
			r.failed++
			if r.failed == 1 {
				r.firstError = req.err.Error()
			}
		}
	}
	var owners []string
	for _, p := range d.probes {
		t := p.TraceBetween(from, to)
		r.outage = max(r.outage, lab.Outage(t.Replies, from, to).Length())
		d.labelReplies(t.Replies)
		r.twoOwners += lab.TotalLength(d.overlaps(t))
		owners = append(owners, strings.Join(lab.Owners(t.Replies, from, to), " → "))
	}
	r.owners = strings.Join(owners, ", ")
	return r
}

// labelReplies sets the Host of each reply to the name of the node that sent it.
func (d *deployment) labelReplies(replies []lab.Reply) {
	for i := range replies {
		replies[i].Host = d.nodeName(replies[i].MAC)
	}
}

// overlaps returns the periods in which two quorate nodes replied at once. It ignores keepalived
// nodes, which keep replying until they receive an advert with a higher priority.
func (d *deployment) overlaps(t lab.Trace) []lab.Span {
	t.Replies = slices.DeleteFunc(slices.Clone(t.Replies), func(a lab.Reply) bool { return d.nonQuorate[a.Host] })
	return lab.Overlaps([]lab.Trace{t})
}

// checkWholeRun checks the whole run for two owners, including the time between events.
func (d *deployment) checkWholeRun() error {
	var errs []error
	for _, p := range d.probes {
		t := p.TraceBetween(d.started, lab.Now())
		d.labelReplies(t.Replies)
		for _, overlap := range d.overlaps(t) {
			owners := lab.Owners(t.Replies, overlap.From.Add(-time.Second), overlap.To.Add(time.Second))
			errs = append(errs, fmt.Errorf("two owners of %s for %s, %s after the start; sequence of owners: %s",
				t.Target, overlap.Length(), overlap.From.Sub(d.started), strings.Join(owners, ", ")))
		}
		errs = append(errs, p.Err())
	}
	return errors.Join(errs...)
}

// table formats the results for the terminal.
func table(results []result) string {
	cells := [][]string{
		{"set", "event", "owners", "requests", "retried", "failed", "slowest", "outage", "two owners"},
	}
	for _, r := range results {
		cells = append(cells, []string{r.example, r.event, r.owners, fmt.Sprint(r.requests), fmt.Sprint(r.retried),
			fmt.Sprint(r.failed), ms(r.slowest), ms(r.outage), ms(r.twoOwners)})
	}
	width := make([]int, len(cells[0]))
	for _, line := range cells {
		for i, c := range line {
			width[i] = max(width[i], len([]rune(c)))
		}
	}
	var out strings.Builder
	for _, line := range cells {
		for i, c := range line {
			pad := strings.Repeat(" ", width[i]-len([]rune(c)))
			if i < 3 {
				c += pad
			} else {
				c = pad + c
			}
			out.WriteString(c + "  ")
		}
		out.WriteString("\n")
	}
	return out.String()
}

// violations returns an error for each result with two owners, or with a failed request during a
// planned event.
func violations(results []result) error {
	var errs []error
	for _, r := range results {
		if r.twoOwners > 0 {
			errs = append(errs, fmt.Errorf("%s, %s: two owners for %s", r.example, r.event, ms(r.twoOwners)))
		}
		if r.planned && r.failed > 0 {
			errs = append(errs, fmt.Errorf("%s, %s: %d of %d requests failed, want none; first error: %s",
				r.example, r.event, r.failed, r.requests, r.firstError))
		}
	}
	return errors.Join(errs...)
}

func ms(d time.Duration) string {
	return fmt.Sprintf("%d ms", d.Round(time.Millisecond).Milliseconds())
}
