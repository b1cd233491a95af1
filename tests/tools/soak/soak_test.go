package main

import (
	"errors"
	"testing"
	"time"

	"github.com/quorate/quorate/tests/e2e/lab"
)

func TestViolations(t *testing.T) {
	const listening, brief = 3 * advertInterval, time.Millisecond
	tests := []struct {
		name    string
		fault   string
		verdict lab.Verdict
		want    error
	}{
		{"outage", "kill", lab.Verdict{Outage: listening}, nil},
		{"takeover while a node listens", "pull", lab.Verdict{Outage: listening, KeepalivedActive: true}, nil},
		{"takeover without a loss of carrier", "kill", lab.Verdict{Outage: listening, KeepalivedActive: true}, errViolation},
		{"takeover after a short outage", "pull", lab.Verdict{Outage: time.Second, KeepalivedActive: true}, errViolation},
		{"two owners without a takeover", "pull", lab.Verdict{Outage: listening, TwoOwners: brief}, errViolation},
		{"preemption", "pull", lab.Verdict{Outage: listening, KeepalivedActive: true, TwoOwners: brief}, nil},
		{
			"keepalived misses an advert", "pull",
			lab.Verdict{Outage: listening, KeepalivedActive: true, TwoOwners: advertInterval}, errViolation,
		},
		{
			"two nodes after a takeover", "pull",
			lab.Verdict{Outage: listening, KeepalivedActive: true, TwoOwners: brief, TwoNodes: brief}, errViolation,
		},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			p := phase{Kind: chaos, Steps: []step{{Fault: tt.fault}}}
			if err := violations(p, tt.verdict); !errors.Is(err, tt.want) {
				t.Errorf("violations() = %v, want %v", err, tt.want)
			}
		})
	}
}
