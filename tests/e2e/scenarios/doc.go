// Package scenarios holds the end-to-end tests of quorate on a real kernel. Each test starts real
// daemons in network namespaces, injects faults or runs commands, and checks from the network which
// host served a VIP and when. The harness is [github.com/quorate/quorate/tests/e2e/lab].
//
// The tests belong to the long tier and require root. Each file covers one subject, except for the
// files named helpers_*, which all subjects share.
package scenarios
