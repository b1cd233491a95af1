// Package bubble runs complete nodes in virtual time. Each node consists of the agent with its
// goroutines, hashicorp/raft with its own timers, memberlist and the TLS peer link, wired together
// as in the daemon.
//
// Each run is a testing/synctest bubble. A seed determines the faults, but the outcome also depends
// on the Go scheduler and on the libraries' random timeouts. Runs therefore cannot be replayed, and
// the tests are statistical. See tests/sim for the deterministic simulator.
//
// Everything below the nodes is simulated:
//
//	network  datagrams are lost, duplicated, delayed and reordered; streams are
//	         reliable or break, like TCP; links are blocked in one or both directions
//	kernel   a clock with its own offset and rate; the fence, whose deadlines apply
//	         regardless of the process; addresses with a lifetime
//	disk     Raft's real files, on an in-memory file system if there is one, with
//	         a time for each sync, per host and with jitter, of up to 100 ms;
//	         writes can fail
//
// Virtual time advances only while all goroutines are blocked, so computation takes no time. To let
// other events interleave with the agent's steps, the agent is occasionally made to sleep when it
// reads its clock or calls into its host.
//
// A checker observes all kernels in true time. It verifies that two hosts can never answer for the
// same VIP and that no host sends from a VIP without an open fence, and it measures outages.
//
//	export QUORATE_LONG_TESTS=1                                        # all tests, with ten seeds
//	go test ./tests/sim/bubble -v                                      # statistics for each run
//	go test ./tests/sim/bubble -bubble.seeds 500 -timeout 1h           # more runs
//	go test ./tests/sim/bubble -run Meet -bubble.seeds 500 -timeout 0  # two clusters of one name
//	go test ./tests/sim/bubble -bubble.seed 17 -v                      # one run, with its trace
package bubble
