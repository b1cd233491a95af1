package main

import (
	"regexp"
	"testing"
	"time"

	"github.com/quorate/quorate/tests/e2e/year"
)

// addOutages adds one trial for each outage, given in milliseconds.
func (r *report) addOutages(who year.Contender, what string, outages ...time.Duration) {
	for _, ms := range outages {
		r.Year = append(r.Year, yearTrial{Who: who, What: what, Result: year.Result{Outage: ms * time.Millisecond}})
	}
}

func TestYearTable(t *testing.T) {
	r := &report{}
	r.addOutages(year.Keepalived, "crash", 2700, 3100, 3500)
	r.addOutages(year.Quorate, "crash", 3400, 3400, 3700) // only single runs differ by more than the margin
	r.addOutages(year.Keepalived, "switch-stall-10", 10000)
	r.addOutages(year.Quorate, "switch-stall-10", 11000)
	r.addOutages(year.Keepalived, "standby-reboot", 0, 0, 0)
	r.addOutages(year.Quorate, "standby-reboot", 0, 0, 0)
	r.Year[len(r.Year)-1].Broken = 1
	got := r.yearTable()
	for _, want := range []string{
		`crashes +\| 3.1 s \(2.7–3.5\) +\| 3.4 s +\| +\|\n`,
		`stalls for 10 s +\| 10.0 s +\| 11.0 s +\| \*\*yes\*\*: no majority +\|\n`,
		`standby reboots +\| no effect +\| 1 break +\| \*\*yes, unexpectedly\*\* +\|\n`,
		`worse in 2 of 3 events\.\n\n- \*\*Unexpected:\*\* The standby reboots \(additional broken connections: 1\)`,
	} {
		if !regexp.MustCompile(want).MatchString(got) {
			t.Errorf("yearTable() =\n%s\nwant it to match %s", got, want)
		}
	}
}

func TestSplitBrainError_year(t *testing.T) {
	for who, want := range map[year.Contender]bool{year.Keepalived: false, year.Quorate: true} {
		r := &report{Year: []yearTrial{{Who: who, What: "crash", Result: year.Result{TwoOwners: time.Millisecond}}}}
		if err := r.splitBrainError(); (err != nil) != want {
			t.Errorf("splitBrainError() after %s had two owners = %v, want an error: %t", who, err, want)
		}
	}
}
