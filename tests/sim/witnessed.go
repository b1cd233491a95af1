package sim

import (
	"time"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core/lease"
)

// RunWitnessed makes the run of a seed on two hosts with a witness of many clusters.
func RunSharedWitness(seed uint64, trace bool) *Chaos {
	return runChaos(sharedWitnessEnv(seed), seed, trace)
}

func sharedWitnessEnv(seed uint64) Env {
	e := chaosEnv(seed)
	for e.LifetimeFence || e.Weights.Member > 0 {
		seed += 1 << 40
		e = chaosEnv(seed)
	}
	e.Hosts, e.Founders, e.SharedWitness, e.Level = 3, 3, true, fsm.Level
	e.Document.MaxHold = max(e.Document.MaxHold, sharedWitnessLease)
	return e
}

// farLease is the lease that such a witness states, by which the others know that they are to ask it seldom.
const sharedWitnessLease = 3 * lease.WitnessIdleInterval

// far reports whether the host is such a witness.
func (h *host) isSharedWitness() bool { return h.w.env.SharedWitness && h.i == h.w.env.Hosts-1 }

// stated is the lease that a process of the host begins with.
func (h *host) configuredLease() time.Duration {
	if h.isSharedWitness() {
		return sharedWitnessLease
	}
	return h.lease
}
