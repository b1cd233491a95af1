package main

import (
	"regexp"
	"strings"
	"testing"
)

// TestWritePage_eachFigureOnce checks that the page repeats neither a result nor the date of the run.
func TestWritePage_eachFigureOnce(t *testing.T) {
	r := &report{
		Machine: machine{Date: "2001-02-03"},
		Cable:   []Series{{Who: nameOwnerLeads, Values: []float64{1, 987, 999}}},
	}
	for who, downtime := range map[string]float64{nameQuorate: 221, nameKeepalived: 257, nameTuned: 194} {
		for _, value := range []float64{1, downtime, 999} {
			r.add(Series{Who: who, What: "cut", HeartbeatMS: millis(baseHeartbeat), Size: 1}, value)
		}
	}
	page := writePageOver(t, r, "")
	for _, figure := range []string{"221 ms", "257 ms", "194 ms", "987 ms", "2001-02-03"} {
		if got := strings.Count(page, figure); got != 1 {
			t.Errorf("the page contains %q %d times, want once", figure, got)
		}
	}
}

func TestFaultTable_endsWithLongestPause(t *testing.T) {
	r := &report{}
	for who, pause := range map[string]float64{nameQuorate: 180, nameKeepalived: 210, nameTuned: 160} {
		r.add(Series{Who: who, What: toleranceTitle, HeartbeatMS: millis(baseHeartbeat), Size: 1}, pause)
	}
	want := regexp.MustCompile(`Longest pause[^|]+\| 180 ms +\| 210 ms +\| 160 ms +\| - +\|\n$`)
	if got := r.faultTable(baseHeartbeat); !want.MatchString(got) {
		t.Errorf("faultTable() =\n%s\nwant it to match %v", got, want)
	}
}
