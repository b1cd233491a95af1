// Package mutants takes each rule of safety out of the product in turn, and demands that a test fails without it.
//
//	go test ./tests/sim/mutants -run each/NAME      # one rule
//	go test ./tests/sim/mutants -mutants update     # pin the seeds anew: after a change of the product, looking for them takes most of the time
package mutants
