package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/tests/e2e/lab"
)

// A report is the content of demo.json. Durations are in milliseconds, and instants are in
// milliseconds since the start of the demo.
type report struct {
	OK       bool        `json:"ok"`
	Problems []string    `json:"problems"` // reasons why the demo has failed
	Warnings []string    `json:"warnings"` // other surprises, which a busy machine can cause
	Late     []string    `json:"late"`     // outages that exceed their bounds
	LeaseMS  float64     `json:"lease_ms"`
	VIPs     []string    `json:"vips"`
	FormedMS float64     `json:"formed_ms"` // from the start of the first daemon to the first ARP reply
	LengthMS float64     `json:"length_ms"`
	Rows     []reportRow `json:"rows"`
	// Pair is the result for the keepalived pair, measured by the same probe before quorate starts.
	Pair reportRow `json:"keepalived_pair"`
	// The following fields cover the whole run, including the time between faults.
	TwoOwnersMS float64      `json:"two_owners_ms"`
	Keepalived  string       `json:"keepalived"`
	Timeline    []reportLane `json:"timeline"`
	run         *demoRun     // source of the charts
	hosts       []string     // lanes from top to bottom
	lease       time.Duration
}

type reportRow struct {
	Fault          string   `json:"fault"`
	Owner          string   `json:"owner"`
	After          string   `json:"after"`
	AnsweredBy     []string `json:"answered_by"`
	InjectedMS     float64  `json:"injected_ms"`
	RestoredMS     float64  `json:"restored_ms,omitempty"`
	BoundMS        float64  `json:"bound_ms"`
	OutageMS       float64  `json:"outage_ms"`
	OutageIPv6MS   float64  `json:"outage_ipv6_ms"`
	ClientOutageMS float64  `json:"client_outage_ms"`
	TwoOwnersMS    float64  `json:"two_owners_ms"`
	Keepalived     string   `json:"keepalived"`
	Late           bool     `json:"late"` // the outage exceeds its bound
	OK             bool     `json:"ok"`
}

// A reportLane is the timeline of one host: when it replied, and when it had the VIP installed.
type reportLane struct {
	Host     string       `json:"host"`
	Answered [][2]float64 `json:"answered_ms"`      // ARP
	IPv6     [][2]float64 `json:"answered_ipv6_ms"` // neighbour discovery
	Client   [][2]float64 `json:"served_client_ms"`
	Held     [][2]float64 `json:"held_ms"`    // the address was on its interface
	Adverts  []float64    `json:"adverts_ms"` // VRRP adverts sent
}

func newReport(d *demoRun) *report {
	r := &report{
		run:      d,
		lease:    d.opt.lease,
		LeaseMS:  election.Millis(d.opt.lease),
		Problems: []string{},
		Warnings: []string{},
		Late:     []string{},
	}
	r.VIPs = []string{lab.VIP4.String()}
	if d.opt.ipv6 {
		r.VIPs = append(r.VIPs, lab.VIP6.String())
	}
	r.FormedMS = election.Millis(d.formed.Sub(d.started))
	r.LengthMS = r.elapsedMS(d.ended)
	r.evaluate()
	r.hosts = slices.Clone(lab.PairHosts)
	for _, n := range d.cluster.Nodes {
		r.hosts = append(r.hosts, n.Name)
	}
	r.hosts = append(r.hosts, "keepalived")
	for _, h := range r.hosts {
		r.Timeline = append(r.Timeline, r.lane(h))
	}
	return r
}

// evaluate adds the rows, and decides whether the demo has passed.
func (r *report) evaluate() {
	d := r.run
	r.Pair = r.row(d.pair)
	if d.pair.Verdict.TwoOwners == 0 {
		r.warn("the probe did not detect two owners while keepalived was frozen, so its results for quorate are inconclusive")
	}
	for _, row := range d.rows {
		r.addRow(row)
	}
	for _, err := range d.faultErrors {
		r.warn("%v", err)
	}
	r.TwoOwnersMS = election.Millis(d.overall.TwoOwners)
	r.Keepalived = keepalivedState(d.overall)
	if d.overall.TwoOwners > 0 {
		r.problem("in the whole run: %s with two owners", ms(d.overall.TwoOwners))
	}
	if d.overall.KeepalivedActive {
		r.warn("in the whole run: keepalived left Backup")
	}
	if d.aborted {
		r.problem("the demo ended before all faults were injected and undone")
	}
	r.OK = len(r.Problems) == 0
}

func (r *report) warn(format string, args ...any) {
	r.Warnings = append(r.Warnings, fmt.Sprintf(format, args...))
}

func (r *report) problem(format string, args ...any) {
	r.Problems = append(r.Problems, fmt.Sprintf(format, args...))
}

func (r *report) addRow(row lab.FaultResult) {
	v := row.Verdict
	before := len(r.Problems)
	if v.TwoOwners > 0 {
		r.problem("%s: %s with two owners", row.Fault, ms(v.TwoOwners))
	}
	if !row.IsWithinBound() {
		r.Late = append(r.Late, fmt.Sprintf("%s: outage of %s exceeds %s (the probe itself paused for up to %s)",
			row.Fault, ms(max(v.Outage, v.Outage6)), ms(row.MaxOutage), ms(v.ProbeGap)))
	}
	out := r.row(row)
	out.Keepalived = keepalivedState(v)
	out.Late = !row.IsWithinBound()
	out.OK = len(r.Problems) == before
	r.Rows = append(r.Rows, out)
}

// row converts the measurements of a fault to a reportRow.
func (r *report) row(row lab.FaultResult) reportRow {
	v := row.Verdict
	out := reportRow{
		Fault:          row.Fault,
		Owner:          row.Owner,
		After:          row.FinalOwner,
		AnsweredBy:     v.Owners,
		InjectedMS:     r.elapsedMS(row.Injected),
		BoundMS:        election.Millis(row.MaxOutage),
		OutageMS:       election.Millis(v.Outage),
		OutageIPv6MS:   election.Millis(v.Outage6),
		ClientOutageMS: election.Millis(v.ClientOutage),
		TwoOwnersMS:    election.Millis(v.TwoOwners),
	}
	if row.Restored != 0 {
		out.RestoredMS = r.elapsedMS(row.Restored)
	}
	return out
}

// lane returns the timeline of one host.
func (r *report) lane(host string) reportLane {
	c := r.run.cluster
	lane := reportLane{
		Host:     host,
		Answered: r.replySpans(host, c.Probes4[0].Trace()),
		Client:   r.replySpans(host, c.Client.Trace()),
	}
	if len(c.Probes6) > 0 {
		lane.IPv6 = r.replySpans(host, c.Probes6[0].Trace())
	}
	w := c.Watches[host]
	for _, a := range w.Adverts(r.run.began, r.run.ended) {
		if a.Source.Is4() {
			lane.Adverts = append(lane.Adverts, r.elapsedMS(a.At))
		}
	}
	since := lab.Instant(0)
	for _, h := range w.AddressChanges() {
		if h.Addr != lab.VIP4.Addr() {
			continue
		}
		if h.Held {
			since = h.At
		} else {
			lane.Held = append(lane.Held, [2]float64{r.elapsedMS(since), r.elapsedMS(h.At)})
			since = 0
		}
	}
	if since != 0 {
		lane.Held = append(lane.Held, [2]float64{r.elapsedMS(since), r.elapsedMS(r.run.ended)})
	}
	return lane
}

// replySpans returns the periods in which the host replied without interruption.
func (r *report) replySpans(host string, t lab.Trace) (out [][2]float64) {
	for _, run := range lab.Runs(t.Between(r.run.began, r.run.ended).Replies, t.Period) {
		if run.Host == host {
			out = append(out, [2]float64{r.elapsedMS(run.From), r.elapsedMS(run.To)})
		}
	}
	return out
}

// elapsedMS converts an instant to milliseconds since the start of the demo.
func (r *report) elapsedMS(i lab.Instant) float64 { return election.Millis(i.Sub(r.run.began)) }

// failure returns the reasons why the demo failed, or nil if it passed.
func (r *report) failure() error {
	if r.OK {
		return nil
	}
	return errors.New(strings.Join(r.Problems, "\n      "))
}

// table formats the results for the terminal.
func (r *report) table() string {
	rows := [][]string{
		{"fault on the owner", "outage", "IPv6", "client", "bound", "two owners", "answered by", "keepalived"},
	}
	for i, row := range append([]lab.FaultResult{r.run.pair}, r.run.rows...) {
		v := row.Verdict
		ipv6 := "-"
		bound := ms(row.MaxOutage)
		state := keepalivedState(v)
		if r.run.opt.ipv6 {
			ipv6 = ms(v.Outage6)
		}
		if i == 0 { // the first row is the keepalived pair
			bound = "-"
			state = "-"
		} else if !row.IsWithinBound() {
			bound = "* " + bound
		}
		rows = append(rows, []string{row.Fault, ms(v.Outage), ipv6, ms(v.ClientOutage), bound, ms(v.TwoOwners),
			owners(v), state})
	}
	var b strings.Builder
	b.WriteString(align(rows, 1, 5))
	fmt.Fprintf(&b, "\nThe first row is keepalived; the others are quorate. The cluster formed in %s. Over the "+
		"whole %.0f s: %s with two owners, keepalived %s.\n",
		ms(r.run.formed.Sub(r.run.started)), r.run.ended.Sub(r.run.started).Seconds(), ms(r.run.overall.TwoOwners),
		r.Keepalived)
	if len(r.Late) > 0 {
		fmt.Fprintf(&b, "\n* longer than the bound:\n  %s\n%s\n", strings.Join(r.Late, "\n  "), lateExplanation)
	}
	if len(r.Warnings) > 0 {
		fmt.Fprintf(&b, "\nWarnings, which a busy machine can cause:\n  %s\n", strings.Join(r.Warnings, "\n  "))
	}
	return b.String()
}

// lateExplanation is shown when an outage exceeds its bound.
const lateExplanation = `Safety was not affected. The bounds apply to an idle machine, and other load delays every process.
Run the demo again on an idle machine. If the bound is still exceeded, please report a bug.`

// align pads the columns to equal width. Columns rightFrom to rightTo are right-aligned.
func align(rows [][]string, rightFrom, rightTo int) string {
	width := make([]int, len(rows[0]))
	for _, row := range rows {
		for i, cell := range row {
			width[i] = max(width[i], len([]rune(cell)))
		}
	}
	var b strings.Builder
	line := func(row []string) {
		var l strings.Builder
		for i, cell := range row {
			pad := strings.Repeat(" ", width[i]-len([]rune(cell)))
			if rightFrom <= i && i <= rightTo {
				l.WriteString(pad + cell + "   ")
			} else {
				l.WriteString(cell + pad + "   ")
			}
		}
		b.WriteString(strings.TrimRight(l.String(), " ") + "\n")
	}
	for i, row := range rows {
		line(row)
		if i == 0 {
			total := -3
			for _, w := range width {
				total += w + 3
			}
			b.WriteString(strings.Repeat("─", total) + "\n")
		}
	}
	return b.String()
}

// write writes demo.json and demo.html to dir.
func (r *report) write(dir string) error {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return fmt.Errorf("create the report directory: %w", err)
	}
	data, err := json.MarshalIndent(r, "", "  ")
	if err != nil {
		return fmt.Errorf("encode demo.json: %w", err)
	}
	page, err := r.page()
	if err != nil {
		return err
	}
	for name, content := range map[string][]byte{"demo.json": append(data, '\n'), "demo.html": page} {
		if err := os.WriteFile(filepath.Join(dir, name), content, 0o644); err != nil {
			return fmt.Errorf("write %s: %w", name, err)
		}
	}
	fmt.Printf("Wrote %s and %s\n", filepath.Join(dir, "demo.json"), filepath.Join(dir, "demo.html"))
	return nil
}
