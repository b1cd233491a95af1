// Package crowd simulates clusters with many nodes, groups and VIPs in virtual time. It runs the
// real agent loop on simplified hosts, with a network and a Raft log that fail only when a test
// says so. It tests scalability; see tests/sim for faults in small clusters.
//
// By default computation takes no time. If Env.CPUFactor or World.CostPerEvent is set, a busy node
// does not process new events until it has finished, as on a real host.
package crowd
