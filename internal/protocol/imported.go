package protocol

import "time"

// ImportedHookTimeout is the timeout that `quorate import` gives to notify scripts, for which keepalived
// sets no limit. It is the longest that a hook can have. Nodes recognize imported hooks in a stored
// configuration by this value, so the value must not change.
const ImportedHookTimeout = time.Hour

// ExpendableStopTimeout is how long expendable hooks, such as imported scripts, may run in total while the
// daemon stops.
const ExpendableStopTimeout = 10 * time.Second

// Under keepalived, a script can run for ever without keeping later ones from running. These limits give the
// scripts of a stop their turn.
const (
	// EarlierHookStopTimeout is how long an expendable hook from before the stop may continue. It does not count
	// towards ExpendableStopTimeout.
	EarlierHookStopTimeout = 5 * time.Second
	// MinStopHookTime is the time for the stop hooks if ExpendableStopTimeout leaves less.
	MinStopHookTime = 2 * time.Second
)
