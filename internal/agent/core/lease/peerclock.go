package lease

import (
	"time"

	"github.com/quorate/quorate/election"
)

// A peerClock tracks the offset between a peer's clock and this node's. The offset jumps when this
// node's clock has stood still.
type peerClock struct {
	boot           election.BootID
	offset, atTick time.Duration
	updated        bool // a renewal has arrived since the last tick
}

func (c *peerClock) update(now election.Instant, stamp election.Timestamp) {
	c.offset = stamp.At.Sub(now)
	c.updated = true
	if c.boot != stamp.Boot {
		c.boot = stamp.Boot
		c.atTick = c.offset
	}
}

// maxFallDivisor is the ratio of the renewal interval to the most that the reference offset of a
// peer's clock falls per tick.
const maxFallDivisor = 8

// MeasureClockJump returns by how much the peers' clocks have jumped ahead since the last tick. It
// takes the smallest jump, because a stopped clock shows in the renewals of every peer, whereas one
// delayed datagram does not.
func (m *Manager) MeasureClockJump() time.Duration {
	jump := time.Duration(0)
	found := false
	for _, p := range m.retransmit.paths {
		if c := &p.clock; c.updated {
			if !found || c.offset-c.atTick < jump {
				jump = c.offset - c.atTick
				found = true
			}
			// Follow a falling offset slowly: that is enough for drift, and ignores a late
			// datagram.
			c.atTick = max(c.offset, c.atTick-m.shared.RenewInterval/maxFallDivisor)
			c.updated = false
		}
	}
	return jump
}
