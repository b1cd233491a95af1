package election

import (
	"slices"
	"time"

	"github.com/quorate/quorate/fsm"
)

// This file lets a Voter detect two machines that run with the same instance ID.

// cloneAlarmDuration is how long a voter refuses an instance whose messages alternate between two
// boot IDs, a sign that two machines run copies of one data directory.
const cloneAlarmDuration = 10 * time.Second

// A bootHistory holds the boot IDs seen for one instance ID. A host never returns to an earlier
// boot, so an earlier ID that reappears means that two machines are running with copies of one data
// directory.
type bootHistory struct {
	current    BootID
	earlier    []BootID // at most maxEarlierBoots entries
	alarmUntil Instant
}

const maxEarlierBoots = 8

func (v *Voter) bootHistoryFor(id fsm.InstanceID) *bootHistory {
	history := v.boots[id]
	if history == nil {
		history = &bootHistory{}
		v.boots[id] = history
	}
	return history
}

// detectClone records a boot ID, and reports whether the instance is currently suspected of running
// on two machines because an earlier boot ID has reappeared.
//
//quorate:rule refuse-cloned-instance
func (h *bootHistory) detectClone(now Instant, boot BootID) bool {
	switch {
	case h.current == BootID{}:
		h.current = boot
	case boot == h.current:
	case slices.Contains(h.earlier, boot):
		// Make the reappearing boot ID the current one. Two machines that share an instance ID then
		// raise the clone alarm each time their datagrams alternate, while a single delayed
		// datagram from an earlier boot raises it only once.
		h.earlier = append(slices.DeleteFunc(h.earlier, func(b BootID) bool { return b == boot }), h.current)
		h.current = boot
		h.alarmUntil = now.Add(cloneAlarmDuration)
	default:
		h.earlier = append(h.earlier[max(0, len(h.earlier)+1-maxEarlierBoots):], h.current)
		h.current = boot
	}
	return now.Before(h.alarmUntil)
}
