package protocol

import "time"

// ImportedHookTimeout is the timeout that `quorate import` gives to notify scripts, for which keepalived
// sets no limit. It is the longest that a hook can have. Nodes recognize imported hooks in a stored
// configuration by this value, so the value must not change.
const ImportedHookTimeout = time.Hour

// ExpendableStopTimeout is how long expendable hooks, such as imported scripts, may run in total while the
// daemon stops.
const ExpendableStopTimeout = 10 * time.Second
