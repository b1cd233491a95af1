// Package year puts a pair of hosts through the events of an ordinary year, and records what a
// client sees. The pair runs either keepalived with its defaults, or what `quorate import` makes of
// the same files. tests/e2e/oracle asserts the counts, and tests/tools/bench measures the times.
package year

import "time"

// An Event is something that happens to a healthy pair, in which n1 is the owner.
type Event struct {
	Name      string // a single word, for tests and bench.json
	Title     string // for the manual
	Exception Exception

	steps []step
}

// An Exception says in what way quorate may be worse than keepalived in an event. The zero value
// allows nothing, and no value allows two owners.
type Exception struct {
	Reason string // for the manual
	// Script, if not empty, limits the exception to one additional run of this script.
	Script string
	// MaxOutage, if not zero, limits the additional outage.
	MaxOutage time.Duration
}

var (
	// A pause of 3 s outlasts the lease, and keepalived's timeout too unless an advert has just left.
	atTheLimit = Exception{Reason: "as long as the lease"}
	// The owner must give up the VIP when no other voter confirms its lease.
	noMajority = Exception{Reason: "no majority"}
	// Voters that have just started wait for a lease, and a new leader waits another for the owner.
	coldStart = Exception{Reason: "cold start", MaxOutage: 5 * second}
	// keepalived runs only notify_stop when it is stopped, and this pair has none.
	stopHook = Exception{Reason: "`backup` hook at shutdown", Script: "n1 backup"}
)

const second = time.Second

// Events lists all events, in the order of the manual's table.
var Events = []Event{
	{Name: "owner-pause-0.3", Title: "The owner pauses for 0.3 s", steps: []step{pause(3*second/10, owner)}},
	{Name: "owner-pause-0.5", Title: "The owner pauses for 0.5 s", steps: []step{pause(second/2, owner)}},
	{Name: "owner-pause-1", Title: "The owner pauses for 1 s", steps: []step{pause(second, owner)}},
	{Name: "owner-pause-2", Title: "The owner pauses for 2 s", steps: []step{pause(2*second, owner)}},
	{
		Name: "owner-pause-3", Title: "The owner pauses for 3 s", Exception: atTheLimit,
		steps: []step{pause(3*second, owner)},
	},
	{Name: "standby-pause-0.3", Title: "The standby pauses for 0.3 s", steps: []step{pause(3*second/10, standby)}},
	{Name: "standby-pause-3", Title: "The standby pauses for 3 s", steps: []step{pause(3*second, standby)}},
	{Name: "witness-pause-0.3", Title: "The witness pauses for 0.3 s", steps: []step{pause(3*second/10, witness)}},
	{Name: "witness-pause-3", Title: "The witness pauses for 3 s", steps: []step{pause(3*second, witness)}},
	{
		Name: "both-voters-pause-1", Title: "Standby and witness pause for 1 s",
		steps: []step{pause(second, standby, witness)},
	},
	{Name: "steal", Title: "The owner's daemon is short of CPU for 10 s", steps: []step{stealCPU(10 * second)}},
	{Name: "switch-stall-2", Title: "The switch stalls for 2 s", steps: []step{stallSwitch(2 * second)}},
	{
		Name: "switch-stall-10", Title: "The switch stalls for 10 s", Exception: noMajority,
		steps: []step{stallSwitch(10 * second)},
	},
	{
		Name: "switch-reboot-8", Title: "The switch reboots for 8 s", Exception: noMajority,
		steps: []step{rebootSwitch(8 * second)},
	},
	{Name: "partition-8", Title: "Owner and standby are partitioned for 8 s", steps: []step{partition(8 * second)}},
	{Name: "daemon-killed", Title: "The owner's daemon is killed", steps: []step{killDaemon}},
	{Name: "crash", Title: "The owner crashes", steps: []step{cutPower(owner)}},
	{
		Name: "owner-reboot", Title: "The owner reboots", Exception: stopHook,
		steps: []step{shutDown(owner), wait(3 * second), boot(owner)},
	},
	{
		Name: "standby-reboot", Title: "The standby reboots",
		steps: []step{shutDown(standby), wait(3 * second), boot(standby)},
	},
	{
		Name: "standby-off-witness-pause-1", Title: "The witness pauses for 1 s while the standby reboots",
		steps: []step{shutDown(standby), wait(2 * second), pause(second, witness), wait(2 * second), boot(standby)},
	},
	{
		Name: "witness-away-standby-reboot-10", Title: "The standby reboots for 10 s while the witness is dead",
		Exception: noMajority,
		steps: []step{
			cutPower(witness), wait(3 * second),
			shutDown(standby), wait(10 * second), boot(standby),
			wait(5 * second), boot(witness),
		},
	},
	{
		Name: "power-owner-stays-off", Title: "Power cut; the owner stays off", Exception: coldStart,
		steps: []step{blackout, boot(standby, witness)},
	},
	{
		Name: "power-witness-stays-off", Title: "Power cut; the witness stays off", Exception: coldStart,
		steps: []step{blackout, boot(standby, owner)},
	},
	{
		Name: "power-standby-first-returns", Title: "Power cut after the standby failed; the owner stays off",
		Exception: coldStart,
		steps:     []step{cutPower(standby), wait(5 * second), blackout, boot(standby, witness)},
	},
	{
		Name: "power-owner-first-returns", Title: "Power cut after the owner failed; the standby stays off",
		Exception: coldStart,
		steps:     []step{cutPower(owner), wait(5 * second), blackout, boot(owner, witness)},
	},
}
