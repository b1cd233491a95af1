// Package sim is a deterministic simulator that runs whole clusters in one process in virtual time.
// It uses the real agent loop, lease rules and codecs on top of a simulated network, Raft log and
// kernel.
//
// All randomness comes from one seed, so a seed reproduces its run exactly. A World is a cluster
// and its environment. Each host has its own drifting clocks, and "true time" means the World's
// reference clock. A monitor inspects every kernel in true time and records each safety violation.
// A run that stays safe and heals by itself, but exceeds a bound, has a miss; see package misses.
// A Chaos is a run with random faults of every kind, and a Story is a scripted scenario. Either can
// record a trace of what happened. With Env.Hooks, hook programs take time, fail and hang, and the
// monitor also knows the true state of the services that they control. An oracle in the tests
// judges availability while faults last; see docs/maintainers/availability.md. With Env.Networks,
// the hosts are connected by two networks that fail independently.
//
//	go test ./tests/sim -run 'TestChaos$' -seeds 20000     # more runs on all cores, about 5 ms each
//	go test ./tests/sim -run 'TestChaos$' -first 5000000   # a different range of seeds
//	go test ./tests/sim -run 'TestChaos$' -seed 4711 -v    # one run, with its trace
//	go test ./tests/sim -run TestStories/NAME              # one story in testdata/stories
//
// A simulated process is a set of coroutines: the agent's loop, its two workers and one for each
// task. A coroutine runs until it waits, so nothing depends on the Go scheduler. The agent's calls
// into its environment pass a TrapPoint, at which the process can be frozen or killed, or its host
// rebooted.
package sim
