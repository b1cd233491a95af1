package main

import (
	"testing"

	"github.com/quorate/quorate/tests/testutil/must"
)

func TestParseSegmentCounts(t *testing.T) {
	const nstat = "#kernel\n" +
		"TcpOutSegs                      62649              0.0\n" +
		"TcpRetransSegs                  35                 0.0\n"
	got := must.Get(parseSegmentCounts(nstat))(t)
	if want := (segmentCounts{sent: 62649, retransmitted: 35}); got != want {
		t.Errorf("parseSegmentCounts() = %+v, want %+v", got, want)
	}
	if _, err := parseSegmentCounts("#kernel\n"); err == nil {
		t.Error("parseSegmentCounts() accepts an output without counters")
	}
}

// The counts of the first two cases were measured on emulated machines with Linux 5.10. In the second,
// the switch dropped 240.0.0.0/4, so that the relay fell back to frames that virtio cannot segment.
func TestCheckRetransmissions(t *testing.T) {
	tests := []struct {
		name    string
		counts  segmentCounts
		wantErr bool
	}{
		{"slow machines", segmentCounts{sent: 70636, retransmitted: 217}, false},
		{"large frames are lost", segmentCounts{sent: 29317, retransmitted: 6154}, true},
		{"nothing was sent", segmentCounts{}, true},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			if err := checkRetransmissions("n1", segmentCounts{}, tt.counts); (err != nil) != tt.wantErr {
				t.Errorf("checkRetransmissions() = %v, want an error: %v", err, tt.wantErr)
			}
		})
	}
}
