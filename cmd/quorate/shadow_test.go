package main

import (
	"testing"
	"time"

	"github.com/quorate/quorate/internal/daemon/shadow"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/termui"
)

// TestShadowText checks that the summary lists events in chronological order and fits the screen.
func TestShadowText(t *testing.T) {
	at := func(s float64) time.Time {
		return time.Date(2026, 11, 23, 2, 23, 47, 0, time.UTC).Add(time.Duration(s * float64(time.Second)))
	}
	n1 := "n1 (10.0.0.1, priority 150)"
	n2 := "n2 (10.0.0.2, priority 100)"
	web := shadow.GroupReport{
		Group:          "web",
		Addresses:      []string{"10.0.0.200/24"},
		ActualOwner:    n1,
		PredictedOwner: "n1",
		Verdict:        "agreed",
		AgreedMS:       3000,
		DifferedMS:     5000,
		Priority:       254,
		Routers: []shadow.Router{
			{Address: "10.0.0.1", Node: "n1", Priority: 150},
			{Address: "10.0.0.2", Node: "n2", Priority: 100},
		},
		Changes: []shadow.Change{
			{At: at(5), To: n1, PredictedOwner: "n1"},
			{At: at(7), From: n1, To: n2, PredictedOwner: "n1"},
			{At: at(12), From: n2, To: n1, PredictedOwner: "n1"},
		},
		Decisions:   []shadow.Decision{{At: at(2), To: "n1", Reason: "first"}},
		Differences: []shadow.Difference{{At: at(7), Until: at(12), ActualOwner: n2, PredictedOwner: "n1"}},
		Overlaps:    []shadow.Overlap{{At: at(11.9), Until: at(12.1), Hosts: []string{n1, n2}}},
		Omitted:     2,
	}
	r := shadow.Report{
		Node:     "n3",
		Cluster:  "prod-shadow",
		Election: "raft",
		From:     at(0),
		Until:    at(15.1),
		Groups:   []shadow.GroupReport{web},
	}
	own := shadow.GroupReport{
		Group:       "web",
		Addresses:   web.Addresses,
		ActualOwner: "10.0.0.1 (priority 150)",
		Verdict:     "agreed",
		AgreedMS:    9000,
		Changes:     []shadow.Change{{At: at(1), To: "10.0.0.1 (priority 150)"}},
	}
	router := shadow.Report{
		Node:     "n2",
		Election: nodestatus.ElectionVRRP,
		From:     at(0),
		Until:    at(10),
		Groups:   []shadow.GroupReport{own},
	}
	empty := shadow.Report{Node: "n2", Election: nodestatus.ElectionVRRP, From: at(0), Until: at(1)}
	text := func(r shadow.Report) string {
		return renderPage(termui.Screen{}, func(p *termui.Page) { renderShadowReport(p, r) })
	}
	goldenText(t, "shadow", text(r)+"\n"+text(router)+"\n"+text(empty))
}
