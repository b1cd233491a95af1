package main

import (
	"bytes"
	_ "embed"
	"fmt"
	"html/template"

	"github.com/quorate/quorate/tests/e2e/lab"
)

//go:embed page.html
var pageText string

var pageTemplate = template.Must(template.New("page").Parse(pageText))

// pageRow is a row of the page's table, ready to print.
type pageRow struct {
	Fault, Outage, Outage6, Client, Bound, TwoOwners, Owners, Keepalived string
	Within, Split, Left                                                  bool
}

// A zoom is the detailed chart of one fault.
type zoom struct {
	Title, Text string
	Picture     template.HTML
}

// The time that a zoom shows before and after the fault, in milliseconds.
const zoomBefore, zoomAfter = 300, 1100

// page renders demo.html. The SVG is inserted unescaped, which is safe because it contains only
// numbers and the names of the lab's hosts and faults.
func (r *report) page() ([]byte, error) {
	var rows []pageRow
	var zooms []zoom
	for i, row := range append([]lab.FaultResult{r.run.pair}, r.run.rows...) {
		v := row.Verdict
		p := pageRow{
			Fault:      row.Fault,
			Outage:     ms(v.Outage),
			Outage6:    "–",
			Client:     ms(v.ClientOutage),
			Bound:      ms(row.MaxOutage),
			TwoOwners:  ms(v.TwoOwners),
			Owners:     owners(v),
			Keepalived: keepalivedState(v),
			Within:     row.IsWithinBound(),
			Split:      v.TwoOwners > 0,
			Left:       v.KeepalivedActive,
		}
		if r.run.opt.ipv6 {
			p.Outage6 = ms(v.Outage6)
		}
		at := r.Pair
		if i == 0 { // the first row is the keepalived pair
			p.Bound = "–"
			p.Keepalived = "–"
		} else {
			at = r.Rows[i-1]
		}
		rows = append(rows, p)
		zooms = append(zooms, r.zoom(row, at))
	}
	var b bytes.Buffer
	err := pageTemplate.Execute(&b, map[string]any{
		"OK": r.OK, "Problems": r.Problems, "Warnings": r.Warnings, "Late": r.Late, "WhyLate": lateExplanation,
		"VIPs": r.VIPs, "Lease": ms(r.lease), "Formed": ms(r.run.formed.Sub(r.run.started)),
		"Rows": rows, "Zooms": zooms, "Overview": template.HTML(r.overview()),
	})
	if err != nil {
		return nil, fmt.Errorf("render demo.html: %w", err)
	}
	return b.Bytes(), nil
}

func (r *report) overview() string {
	p := newPicture(1120, r.hosts, 0, r.LengthMS)
	rows := append([]reportRow{r.Pair}, r.Rows...)
	for _, row := range rows {
		p.shade(row.Owner, row.InjectedMS, row.RestoredMS)
	}
	p.axis(10_000, func(t float64) string { return fmt.Sprintf("%.0f s", t/1000) })
	for i, lane := range r.Timeline {
		p.lane(i, lane)
	}
	for i, row := range rows {
		p.mark(row.InjectedMS, row.Fault, i%2)
	}
	r.markSplitBrains(p)
	return p.finish()
}

func (r *report) zoom(row lab.FaultResult, at reportRow) zoom {
	from := at.InjectedMS - zoomBefore
	p := newPicture(540, r.hosts, from, at.InjectedMS+zoomAfter)
	p.shade(at.Owner, at.InjectedMS, at.RestoredMS)
	p.axis(200, func(t float64) string { return fmt.Sprintf("%.0f", t-at.InjectedMS) })
	for i, lane := range r.Timeline {
		p.lane(i, lane)
	}
	p.mark(at.InjectedMS, "", 0)
	r.markSplitBrains(p)
	v := row.Verdict
	gap := lab.Outage(r.run.cluster.Probes4[0].Trace().Replies, v.From, v.To)
	if from := r.elapsedMS(gap.From); from < p.to {
		p.gap(from, r.elapsedMS(gap.To), ms(gap.Length()))
	}
	text := fmt.Sprintf("Fault on %s; answered by %s. Longest outage: %s for the probe, %s for the client. The axis "+
		"shows milliseconds since the fault.",
		row.Owner, owners(v), ms(v.Outage), ms(v.ClientOutage))
	return zoom{Title: row.Fault, Text: text, Picture: template.HTML(p.finish())}
}

// markSplitBrains marks every period with two owners.
func (r *report) markSplitBrains(p *picture) {
	for _, s := range append(r.run.pair.Verdict.Overlaps, r.run.overall.Overlaps...) {
		p.split(r.elapsedMS(s.From), r.elapsedMS(s.To))
	}
}
