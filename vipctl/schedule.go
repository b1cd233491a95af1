package vipctl

import (
	"math"
	"time"
)

// AnnounceBurstSize is the number of VIPs to announce in one burst. That makes 192 frames, which
// fit into the queue of any interface or switch port.
const AnnounceBurstSize = 64

// AnnouncementSchedule is the schedule on which a new owner announces its VIPs. See Schedule.
type AnnouncementSchedule struct {
	repeat  int
	refresh time.Duration
}

const (
	// secondAnnounceDelay is the offset of the second announcement, which covers the loss of the
	// first in a full queue or on a switch port that was still learning. It is short, but long
	// enough that the same fault is unlikely to hit both.
	secondAnnounceDelay = 100 * time.Millisecond
	// announceInterval is the interval between later announcements. It exceeds the one second for
	// which Linux by default ignores a new MAC address for a neighbor entry that it has just
	// updated (locktime). If the previous owner refreshed the entry just before the takeover, all
	// announcements in the first second are ignored, and the one at 1.2 s is the first to take
	// effect.
	announceInterval = 1200 * time.Millisecond
)

// Schedule returns an announcement schedule whose offsets count from the moment the host becomes
// the active owner. repeat is the number of initial announcements, which are sent at 0, 0.1, 1.2,
// 2.4, 3.6 s and so on. refresh is the interval of the periodic announcements that follow them for
// as long as the VIP is held.
//
// A repeat below 1 is treated as 1, because neighbors would not find an owner that never announces.
// A refresh of 0 or less disables the periodic announcements.
func Schedule(repeat int, refresh time.Duration) AnnouncementSchedule {
	return AnnouncementSchedule{max(repeat, 1), refresh}
}

// At returns the offset of announcement n, counting from 0, or false if the schedule has no such
// announcement. Offsets increase with n.
func (a AnnouncementSchedule) At(n int) (time.Duration, bool) {
	if n < 0 {
		return 0, false
	}
	if n < a.repeat {
		return burstOffset(n), true
	}
	if a.refresh <= 0 {
		return 0, false
	}
	last := burstOffset(a.repeat - 1)
	k := time.Duration(n - a.repeat + 1)
	if k > (math.MaxInt64-last)/a.refresh {
		return 0, false // the offset would overflow (292 years)
	}
	return last + k*a.refresh, true
}

func burstOffset(n int) time.Duration {
	switch n {
	case 0:
		return 0
	case 1:
		return secondAnnounceDelay
	default:
		return time.Duration(n-1) * announceInterval
	}
}
