package main

import (
	"fmt"
	"math/rand/v2"
	"time"
)

// A phaseKind is the type of load that a phase applies.
type phaseKind int

const (
	chaos   phaseKind = iota + 1 // faults on any node, overlapping
	starved                      // CPU starvation without faults; no failover may occur
)

// String returns the name used in the journal.
func (k phaseKind) String() string {
	switch k {
	case chaos:
		return "chaos"
	case starved:
		return "starved"
	}
	return fmt.Sprintf("kind(%d)", int(k))
}

// MarshalText encodes the kind by name.
func (k phaseKind) MarshalText() ([]byte, error) { return []byte(k.String()), nil }

// A phase is a section of the soak, after which the cluster must be healthy.
type phase struct {
	Number int           `json:"number"`
	Kind   phaseKind     `json:"kind"`
	Length time.Duration `json:"length_ns"` // starved phases only; chaos ends with its last step
	Busy   bool          `json:"busy"`      // a chaos phase with CPU starvation
	Steps  []step        `json:"-"`
}

// A step is one fault.
type step struct {
	At    time.Duration // offset from the start of the phase
	Fault string        // its name in lab.FaultTable
	Node  int           // index of the target node, or currentOwner
	Peer  int           // offset from the target to its peer, for faults that involve two nodes
	Hold  time.Duration
}

// dropsCarrier reports whether the fault takes the carrier from the target's interface.
func (s step) dropsCarrier() bool { return s.Fault == "pull" || s.Fault == "flap" }

// currentOwner selects the node that is the owner when the step starts.
const currentOwner = -1

// Every third phase is a starved one.
const starvedEvery = 3

const (
	chaosLength   = 10 * time.Second // period in which steps start
	starvedLength = 20 * time.Second
	shortestGap   = 50 * time.Millisecond // between two steps
	longestGap    = 900 * time.Millisecond
	shortestHold  = 20 * time.Millisecond
	longestHold   = 2500 * time.Millisecond
)

// weights are the relative frequencies of the faults.
var weights = []struct {
	fault  string
	weight int
}{
	{"kill", 10}, {"freeze", 14}, {"stop", 6}, {"wall-step", 3},
	{"cut", 10}, {"pull", 8}, {"deaf", 8}, {"mute", 8}, {"flap", 4}, {"lossy", 6},
	{"pair", 5}, {"pair-from", 6}, {"pair-to", 6}, {"partition", 6},
	{"move", 8}, {"release", 4},
}

// planPhase returns the phase with the given number. It depends only on its arguments, so a seed
// and a phase number are enough to replay it.
func planPhase(seed uint64, number, nodes int) phase {
	if number%starvedEvery == starvedEvery-1 {
		return phase{Number: number, Kind: starved, Length: starvedLength}
	}
	rng := rand.New(rand.NewPCG(seed, uint64(number)))
	p := phase{Number: number, Kind: chaos, Busy: rng.IntN(4) == 0}
	at := time.Duration(0)
	for {
		at += randomDuration(rng, shortestGap, longestGap)
		if at > chaosLength {
			return p
		}
		s := step{
			At:    at,
			Fault: randomFault(rng),
			Node:  currentOwner,
			Peer:  1 + rng.IntN(nodes-1),
			Hold:  randomDuration(rng, shortestHold, longestHold),
		}
		if rng.IntN(5) < 3 {
			s.Node = rng.IntN(nodes)
		}
		p.Steps = append(p.Steps, s)
	}
}

func randomDuration(rng *rand.Rand, from, to time.Duration) time.Duration {
	return (from + time.Duration(rng.Int64N(int64(to-from)))).Round(time.Millisecond)
}

func randomFault(rng *rand.Rand) string {
	sum := 0
	for _, w := range weights {
		sum += w.weight
	}
	n := rng.IntN(sum)
	for _, w := range weights {
		if n < w.weight {
			return w.fault
		}
		n -= w.weight
	}
	panic("soak: weights do not add up")
}
