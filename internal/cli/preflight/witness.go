package preflight

import (
	"context"
	"fmt"
	"math"
	"net/netip"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/election/peerlink"
	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/doctor"
	"github.com/quorate/quorate/internal/util/humanize"
)

// A witnessWay is the way to the witness of many clusters that the file names.
type witnessPlan struct {
	Address      netip.AddrPort `json:"address"`          // where it is reached
	MaxLatencyMS float64        `json:"most_way_ms"`      // how long a packet may take to it, one way, with this lease
	LatencyMS    float64        `json:"way_ms,omitempty"` // how long a packet takes to it, one way; absent if that was not measured
	// the shortest lease that fits this way; absent if the way was not measured
	MinLeaseMS float64 `json:"needs_lease_ms,omitempty"`
}

func newWitnessPlan(cfg *config.Config) *witnessPlan {
	if cfg.Witness.IsZero() {
		return nil
	}
	return &witnessPlan{Address: cfg.Witness.Addr, MaxLatencyMS: math.Floor(election.Millis(cfg.Lease)*10/doctor.MinOneWayTripsPerLease) / 10}
}

// measureTime bounds how long the check waits for the witness. TCP repeats a lost packet after a second, so within this time
// no such pause is taken for a long way.
const measureTimeout = time.Second

// witness measures the way to the witness once, and warns if the lease is too short for it. It adds a note if the witness does
// not answer: the file may be right all the same.
func (r *Report) checkWitness(ctx context.Context, cfg *config.Config) {
	if cfg.Witness.IsZero() {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, measureTimeout)
	defer cancel()
	rtt, err := cfg.Witness.MeasureRTT(ctx, peerlink.HostNetwork(cfg.Address.Addr()))
	if err != nil {
		r.Notes = append(r.Notes, fmt.Sprintf("the way to the witness was not measured: %v", err))
		return
	}
	r.recordWitnessLatency(cfg, rtt)
}

// reaches adds to the plan how far away the witness is.
func (r *Report) recordWitnessLatency(cfg *config.Config, rtt time.Duration) {
	w := r.Plan.Witness
	w.LatencyMS, w.MinLeaseMS = election.Millis(rtt/2), math.Ceil(election.Millis(rtt/2*doctor.MinOneWayTripsPerLease)*10)/10
	if w.MinLeaseMS > r.Plan.LeaseMS {
		r.Warnings = append(r.Warnings, cfg.ErrorFor(config.Problem{Path: "lease", Value: cfg.Lease.String(),
			Text: fmt.Sprintf("is too short for the witness: a packet takes %s to it, and a lease must last %d such ways", humanize.PreciseDuration(w.LatencyMS), doctor.MinOneWayTripsPerLease),
			Hint: fmt.Sprintf("write %.0fms or more, or take a witness that is nearer", math.Ceil(w.MinLeaseMS/10)*10)}).Error())
	}
}

func (w *witnessPlan) text() string {
	if w.LatencyMS == 0 {
		return fmt.Sprintf("witness %s: with this lease it may be up to %s away, one way", w.Address, humanize.PreciseDuration(w.MaxLatencyMS))
	}
	return fmt.Sprintf("witness %s: %s away, one way; the lease must last %s at least", w.Address, humanize.PreciseDuration(w.LatencyMS), humanize.PreciseDuration(w.MinLeaseMS))
}
