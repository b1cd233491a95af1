// Package mutants performs mutation testing of the safety rules. It disables each rule in turn and
// requires that a test fails as a result.
//
//	export QUORATE_LONG_TESTS=1                         # otherwise TestMutants is skipped
//	go test ./tests/sim/mutants -run Mutants/each/NAME  # test one rule
//	go test ./tests/sim/mutants -mutants update         # record new seeds
//
// After a change to the product, most of the time goes into searching for seeds that fail, until
// new ones are recorded.
package mutants
