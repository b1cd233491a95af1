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

// A row is what came of one event.
type row struct {
	set, event string
	answered   string // by whom, in order
	requests   int
	again      int // sent once more
	failed     int
	why        string // of the first that failed
	slowest    time.Duration
	outage     time.Duration // longest time without an answer for an address
	twoOwners  time.Duration
	planned    bool
}

// An event is done to the owner of a set's first address.
type event struct {
	name    string
	planned bool // no request may fail
	do      func(*show, context.Context, *node) error
}

// usual are the events of each example, in this order.
var usual = []event{
	{"planned move", true, (*show).drain},
	{"node killed", false, (*show).kill},
}

// drain empties a node as before work on it, and has it back.
func (w *show) drain(ctx context.Context, owner *node) error {
	if _, err := w.quorate(ctx, owner, "drain"); err != nil {
		return err
	}
	if err := lab.Sleep(ctx, after); err != nil {
		return err
	}
	_, err := w.quorate(ctx, owner, "undrain")
	return err
}

// kill ends all of a node at once, and starts it again.
func (w *show) kill(ctx context.Context, owner *node) error {
	if _, err := w.engine.docker(ctx, nil, append([]string{"kill"}, owner.containers...)...); err != nil {
		return err
	}
	if err := lab.Sleep(ctx, after); err != nil {
		return err
	}
	if now := w.owner(0); now == "" || now == owner.name {
		return fmt.Errorf("nobody took over from %s", owner.name)
	}
	return w.compose(ctx, "up", "-d")
}

// killAll ends quorate on all nodes, so that one without it takes over, and starts it again.
func (w *show) killAll(ctx context.Context, _ *node) error {
	nodes, err := w.nodes(ctx)
	if err != nil {
		return err
	}
	args := []string{"kill"}
	for _, n := range nodes {
		if n.quorate != "" {
			args = append(args, n.quorate)
		}
	}
	if _, err := w.engine.docker(ctx, nil, args...); err != nil {
		return err
	}
	for deadline := lab.Now().Add(takesOver); !w.others[w.owner(0)]; {
		if lab.Now() > deadline {
			return fmt.Errorf("%q answers %s after quorate was killed everywhere, and no node without it",
				w.owner(0), takesOver)
		}
		if err := lab.Sleep(ctx, fresh/10); err != nil {
			return err
		}
	}
	if err := lab.Sleep(ctx, after); err != nil {
		return err
	}
	return w.compose(ctx, "up", "-d")
}

// run does the events, and judges the whole time from the first start.
func (w *show) run(ctx context.Context) (rows []row, err error) {
	events := w.events
	if events == nil {
		events = usual
	}
	for _, ev := range events {
		nodes, err := w.nodes(ctx)
		if err != nil {
			return rows, err
		}
		owner := nodes[w.owner(0)]
		if owner == nil || owner.quorate == "" {
			return rows, fmt.Errorf("%s: %q answers for the address, and that is no node of quorate",
				ev.name, w.owner(0))
		}
		say("  %s: %s", ev.name, owner.name)
		from := lab.Now()
		err = ev.do(w, ctx, owner)
		if err == nil {
			err = w.settle(ctx)
		}
		r := w.judge(from, lab.Now())
		r.event = ev.name
		r.planned = ev.planned
		rows = append(rows, r)
		if err != nil {
			return rows, fmt.Errorf("%s: %w", ev.name, err)
		}
	}
	return rows, w.whole()
}

// judge says what was seen from outside.
func (w *show) judge(from, to lab.Instant) row {
	r := row{set: w.name}
	for _, req := range w.client.between(from, to) {
		r.requests++
		r.slowest = max(r.slowest, req.took)
		if req.again {
			r.again++
		}
		if req.err != nil {
			if r.failed++; r.failed == 1 {
				r.why = req.err.Error()
			}
		}
	}
	var answered []string
	for _, p := range w.probes {
		t := p.TraceBetween(from, to)
		r.outage = max(r.outage, lab.Outage(t.Replies, from, to).Length())
		w.label(t.Replies)
		r.twoOwners += lab.TotalLength(w.overlaps(t))
		answered = append(answered, strings.Join(lab.Owners(t.Replies, from, to), " → "))
	}
	r.answered = strings.Join(answered, ", ")
	return r
}

// label says of each answer from which node it came.
func (w *show) label(answers []lab.Reply) {
	for i := range answers {
		answers[i].Host = w.name4(answers[i].MAC)
	}
}

// overlaps returns when two nodes of the cluster answered at once. One without quorate answers
// until it has heard that it is outranked.
func (w *show) overlaps(t lab.Trace) []lab.Span {
	t.Replies = slices.DeleteFunc(slices.Clone(t.Replies), func(a lab.Reply) bool { return w.others[a.Host] })
	return lab.Overlaps([]lab.Trace{t})
}

// whole judges all the time, also between the events.
func (w *show) whole() error {
	var errs []error
	for _, p := range w.probes {
		t := p.TraceBetween(w.began, lab.Now())
		w.label(t.Replies)
		for _, both := range w.overlaps(t) {
			who := lab.Owners(t.Replies, both.From.Add(-time.Second), both.To.Add(time.Second))
			errs = append(errs, fmt.Errorf("two owners of %s for %s, %s after the start; by turns %s",
				t.Target, both.Length(), both.From.Sub(w.began), strings.Join(who, ", ")))
		}
		errs = append(errs, p.Err())
	}
	return errors.Join(errs...)
}

// table is the rows for people.
func table(rows []row) string {
	cells := [][]string{
		{"set", "event", "answered by", "requests", "repeated", "failed", "slowest", "no answer", "two owners"},
	}
	for _, r := range rows {
		cells = append(cells, []string{r.set, r.event, r.answered, fmt.Sprint(r.requests), fmt.Sprint(r.again),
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

// broken is what the rows say against the promise.
func broken(rows []row) error {
	var errs []error
	for _, r := range rows {
		if r.twoOwners > 0 {
			errs = append(errs, fmt.Errorf("%s, %s: two owners for %s", r.set, r.event, ms(r.twoOwners)))
		}
		if r.planned && r.failed > 0 {
			errs = append(errs, fmt.Errorf("%s, %s: %d of %d requests failed, the first with: %s",
				r.set, r.event, r.failed, r.requests, r.why))
		}
	}
	return errors.Join(errs...)
}

func ms(d time.Duration) string {
	return fmt.Sprintf("%d ms", d.Round(time.Millisecond).Milliseconds())
}
