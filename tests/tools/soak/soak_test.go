package main

import (
	"errors"
	"testing"
	"time"

	"github.com/quorate/quorate/tests/e2e/lab"
)

func TestViolations(t *testing.T) {
	const brief = time.Millisecond
	tests := []struct {
		name          string
		verdict       lab.Verdict
		allowTakeover bool
		want          error
	}{
		{"outage", lab.Verdict{Outage: time.Minute}, false, nil},
		{"allowed takeover", lab.Verdict{KeepalivedActive: true}, true, nil},
		{"unexplained takeover", lab.Verdict{KeepalivedActive: true}, false, errViolation},
		{"two owners without a takeover", lab.Verdict{TwoOwners: brief}, true, errViolation},
		{"preemption", lab.Verdict{KeepalivedActive: true, TwoOwners: brief}, true, nil},
		{"keepalived misses an advert", lab.Verdict{KeepalivedActive: true, TwoOwners: advertInterval}, true, errViolation},
		{
			"two nodes after a takeover",
			lab.Verdict{KeepalivedActive: true, TwoOwners: brief, TwoNodes: brief}, true, errViolation,
		},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			if err := violations(tt.verdict, tt.allowTakeover); !errors.Is(err, tt.want) {
				t.Errorf("violations() = %v, want %v", err, tt.want)
			}
		})
	}
}

func TestExplainsTakeover(t *testing.T) {
	seconds := func(from, to time.Duration) lab.Span {
		var start lab.Instant
		return lab.Span{From: start.Add(from * time.Second), To: start.Add(to * time.Second)}
	}
	tests := []struct {
		name   string
		outage lab.Span
		losses []lab.Span
		want   bool
	}{
		{"loss during the outage", seconds(10, 40), []lab.Span{seconds(1, 2), seconds(11, 12)}, true},
		{"loss that lasts into the outage", seconds(10, 40), []lab.Span{seconds(8, 12)}, true},
		{"no loss", seconds(10, 40), nil, false},
		{"loss before the outage", seconds(10, 40), []lab.Span{seconds(1, 2)}, false},
		{"loss after the outage", seconds(10, 40), []lab.Span{seconds(41, 42)}, false},
		{"short outage", seconds(10, 13), []lab.Span{seconds(11, 12)}, false},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			if got := explainsTakeover(tt.outage, tt.losses); got != tt.want {
				t.Errorf("explainsTakeover(%v, %v) = %v, want %v", tt.outage, tt.losses, got, tt.want)
			}
		})
	}
}
