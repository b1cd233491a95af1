package vrrpspeaker

import (
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/vrrpcompat"
)

// TestAdvertFloodIsRateLimited checks that a flood of adverts from many sources is counted in
// full, but causes a bounded number of log lines, agent events and neighbour entries.
func TestAdvertFloodIsRateLimited(t *testing.T) {
	const packets = 10000
	st := newSpeakerTest(t)
	st.serveGroup(group(func(*fsm.Group) {}))
	advert := externalAdvert(func(a *vrrpcompat.Advert) { a.Priority = 255 })

	began := time.Now()
	for i := range packets {
		p := st.packet(source(i), vrrpcompat.GroupIPv4, advert, vrrpcompat.ChecksumPseudoHeader)
		p.Arrival = election.Instant(start).Add(time.Duration(i) * time.Second / packets)
		if i%2 == 1 {
			p.Payload[6] ^= 1 // corrupt the checksum
		}
		st.handlePacket(p)
	}
	maxLines := 1 + int(time.Since(began)/time.Minute) // the log allows one line per minute

	if got := st.Counts(); got["accepted"] != packets/2 || got["checksum"] != packets/2 {
		t.Errorf("counts = %v, want %d accepted and %[2]d with a bad checksum", got, packets/2)
	}
	if got := strings.Count(st.log.String(), "\n"); got == 0 || got > maxLines {
		t.Errorf("logged %d lines, want 1 to %d", got, maxLines)
	}
	if got := len(st.posted); got == 0 || got > 2*maxNewSendersPerSecond {
		t.Errorf("posted %d events to the agent, want 1 to %d", got, 2*maxNewSendersPerSecond)
	}
	if got := len(st.View(st.now).Neighbours); got > vrrpcompat.MaxNeighbours {
		t.Errorf("stored %d neighbours, want at most %d", got, vrrpcompat.MaxNeighbours)
	}
}
