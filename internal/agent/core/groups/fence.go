package groups

import (
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/vipctl"
)

// A groupFence sets the deadlines of a group's entries in the fence. A completed removal deletes them.
type groupFence struct {
	*groupEnv

	// writtenAt is when the deadline was last written, or zero if the previous run wrote it.
	writtenAt election.Instant
}

// writeDeadline passes the group's lease deadline to the fence, which allows traffic from addrs
// until that time.
func (f *groupFence) writeDeadline(addrs []vipctl.Address) {
	f.writtenAt = f.shared.Now
	f.groups.starts.onDeadlineWritten(f.lifecycle.deadline)
	f.shared.Emit(core.SetFence{Group: f.name, Addrs: core.ZonedAddrs(addrs), Until: f.lifecycle.deadline})
}

// close stops the host from serving the addresses immediately, however long their removal
// takes.
//
//quorate:rule close-fence-before-removing
func (f *groupFence) close(addrs []vipctl.Address) {
	f.shared.Emit(core.SetFence{Group: f.def.Name, Addrs: core.ZonedAddrs(addrs), Until: 0})
}

// watchDeadline keeps the deadline in the fence accurate, and schedules the group's state machine
// for the expiry of the lease.
func (f *groupFence) watchDeadline(addrs []vipctl.Address) {
	f.rewriteDeadlineIfDue(addrs)
	f.lifecycle.wakeForLeaseAt(f.lifecycle.deadline)
}

// rewriteDeadlineIfDue writes the unchanged lease deadline to the fence again when the voters' next
// reply is overdue, and repeats that until just before the deadline. To allow for clock slewing,
// the fence blocks traffic early by a fraction of the time that remained at the last write. Each
// rewrite therefore moves that cutoff closer to the real deadline.
func (f *groupFence) rewriteDeadlineIfDue(addrs []vipctl.Address) {
	if f.writtenAt == 0 || !f.shared.IsFenced() {
		return
	}
	if f.shared.Now >= f.nextRewriteAt() {
		f.writeDeadline(addrs)
	}
	if at := f.nextRewriteAt(); f.lifecycle.deadline.Sub(at) >= time.Millisecond {
		f.lifecycle.wakeForLeaseAt(at)
	}
}

func (f *groupFence) nextRewriteAt() election.Instant {
	writtenAt := f.writtenAt
	minInterval := f.shared.Lease / 5 // limits the writes if the renewal interval is short
	// With many groups, replies are often a little late, and rewriting all deadlines delays them more.
	replyOverdue := max(minInterval, f.shared.RenewalOverdue()) + f.shared.PassCost(len(f.groups.table.byName))
	remaining := f.lifecycle.deadline.Sub(writtenAt)
	surelyOpen := remaining * 4 / 5 // the fence can close up to a fifth early
	return writtenAt.Add(min(replyOverdue, surelyOpen))
}
