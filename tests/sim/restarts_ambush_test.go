package sim

import "time"

// longLease disables clock drift, and sets a lease that is long enough for a restart.
func longLease(e *Env) {
	e.Drift = 0
	e.Leases[0] = 500 * time.Millisecond
}

// playSlewBeforeReplay restarts the owner within its lease and withholds the log, so that it does
// not yet know which VIPs it may keep. Its clock then begins to slew.
func playSlewBeforeReplay(a *arena) {
	a.makeLeader(a.successor)
	a.owner.restart(a.jitter(time.Millisecond, 10*time.Millisecond))
	a.blockRaft(a.owner)
	for !a.owner.isRunning() {
		a.Run(time.Millisecond)
	}
	a.owner.beginSlew(-0.1)
	a.runUpTo(a.lease / 20)
	a.isolate(a.owner.i)
	a.moveToSuccessor()
}
