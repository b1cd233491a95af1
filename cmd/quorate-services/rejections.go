package main

import (
	"slices"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
)

// wasRefused reports whether another host or the kernel keeps a node from taking a VIP.
func wasRefused(c fsm.Candidate) bool {
	return slices.Contains(c.Unfit, election.UnfitConflict.String()) || kernelRefused(c)
}

func kernelRefused(c fsm.Candidate) bool {
	return slices.Contains(c.Unfit, election.UnfitKernelRefused.String())
}

// allKernelsRefuse reports whether a kernel has refused a VIP, and no node is left to try it.
func allKernelsRefuse(all []fsm.Candidate) bool {
	isEligible := func(c fsm.Candidate) bool { return c.Fit }
	return slices.ContainsFunc(all, kernelRefused) && !slices.ContainsFunc(all, isEligible)
}
