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
	"github.com/quorate/quorate/internal/witness"
)

// A witnessPlan describes the network latency to the configured shared witness.
type witnessPlan struct {
	Address netip.AddrPort `json:"address"` // the address of the witness
	// The maximum one-way latency to the witness that the lease allows.
	MaxLatencyMS float64 `json:"most_way_ms"`
	// The measured one-way latency to the witness; absent if it was not measured.
	LatencyMS float64 `json:"way_ms,omitempty"`
	// the minimum lease for the measured latency; absent if the latency was not measured
	MinLeaseMS float64 `json:"needs_lease_ms,omitempty"`
}

func newWitnessPlan(cfg *config.Config) *witnessPlan {
	if cfg.Witness.IsZero() {
		return nil
	}
	return &witnessPlan{
		Address:      cfg.Witness.Addr,
		MaxLatencyMS: math.Floor(election.Millis(cfg.Lease)*10/doctor.MinOneWayTripsPerLease) / 10,
	}
}

// measureTimeout limits how long the check waits for the witness. It is no longer than TCP's
// initial retransmission timeout, so a lost packet causes a timeout instead of being mistaken for
// high latency.
const measureTimeout = time.Second

// checkWitness measures the latency to the witness once, and warns if the lease is too short for
// it. An unreachable witness only adds a note, because the file may still be correct.
func (r *Report) checkWitness(ctx context.Context, cfg *config.Config) {
	if cfg.Witness.IsZero() {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, measureTimeout)
	defer cancel()
	rtt, err := witness.MeasureRTT(ctx, peerlink.HostNetwork(cfg.Address.Addr()), cfg.Witness)
	if err != nil {
		r.Notes = append(r.Notes, fmt.Sprintf("could not measure the latency to the witness: %v", err))
		return
	}
	r.recordWitnessLatency(cfg, rtt)
}

// recordWitnessLatency adds the one-way latency and the minimum lease for the round-trip time rtt
// to the plan. It warns if the configured lease is shorter.
func (r *Report) recordWitnessLatency(cfg *config.Config, rtt time.Duration) {
	w := r.Plan.Witness
	oneWay := rtt / 2
	w.LatencyMS = election.Millis(oneWay)
	w.MinLeaseMS = math.Ceil(election.Millis(oneWay*doctor.MinOneWayTripsPerLease)*10) / 10
	if w.MinLeaseMS > r.Plan.LeaseMS {
		r.warnProblems(kindWitness, cfg, config.Problem{
			Path:  "lease",
			Value: cfg.Lease.String(),
			Text: fmt.Sprintf("is too short for the witness: the one-way latency is %s, "+
				"and the lease must be at least %d times that",
				humanize.PreciseDuration(w.LatencyMS), doctor.MinOneWayTripsPerLease),
			Hint: fmt.Sprintf("write %.0fms or more, or use a closer witness", math.Ceil(w.MinLeaseMS/10)*10),
		})
	}
}

func (w *witnessPlan) text() string {
	if w.LatencyMS == 0 {
		return fmt.Sprintf("witness %s: this lease allows a one-way latency of up to %s",
			w.Address, humanize.PreciseDuration(w.MaxLatencyMS))
	}
	return fmt.Sprintf("witness %s: one-way latency %s; minimum lease %s",
		w.Address, humanize.PreciseDuration(w.LatencyMS), humanize.PreciseDuration(w.MinLeaseMS))
}
