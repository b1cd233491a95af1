// Package incidents tests the diagnosis as a whole. It applies each single fault that operators meet to
// each kind of host in three kinds of cluster, and checks what `quorate status` and `quorate doctor` then
// say on every node. It also checks groups without an owner, what the history says once an incident is over, and
// that routine operations report no fault that does not exist.
//
// The tests use only the program, so QUORATE_BINARY can name any build. The files in testdata show what
// an operator sees:
//
//	QUORATE_LONG_TESTS=1 go test ./tests/e2e/incidents -run Incidents/pair/cable -update
package incidents
