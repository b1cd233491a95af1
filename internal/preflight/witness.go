package preflight

import (
	"context"
	"fmt"
	"math"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/election/peerlink"
	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/doctor"
	"github.com/quorate/quorate/internal/finding"
	"github.com/quorate/quorate/internal/util/humanize"
	"github.com/quorate/quorate/internal/witness"
)

// A WitnessLatency is the measured latency to the shared witness. The zero value means that it was
// not measured.
type WitnessLatency struct {
	OneWayMS   float64
	MinLeaseMS float64 // the shortest lease that this latency allows
}

// measureTimeout limits how long the check waits for the witness. It is no longer than TCP's
// initial retransmission timeout, so a lost packet causes a timeout instead of being mistaken for
// high latency.
const measureTimeout = time.Second

// checkWitness measures the latency to the witness once, and warns if the lease is too short for
// it. An unreachable witness only adds a note, because the file may still be correct.
func (r *Result) checkWitness(ctx context.Context, cfg *config.Config) {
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

// recordWitnessLatency records the one-way latency and the minimum lease for the round-trip time
// rtt. It warns if the configured lease is shorter.
func (r *Result) recordWitnessLatency(cfg *config.Config, rtt time.Duration) {
	w := &r.Witness
	oneWay := rtt / 2
	w.OneWayMS = election.Millis(oneWay)
	w.MinLeaseMS = math.Ceil(election.Millis(oneWay*doctor.MinOneWayTripsPerLease)*10) / 10
	if w.MinLeaseMS > election.Millis(cfg.Lease) {
		r.warnProblems(finding.Witness, cfg, config.Problem{
			Path:  "lease",
			Value: cfg.Lease.String(),
			Text: fmt.Sprintf("is too short for the witness: the one-way latency is %s, "+
				"and the lease must be at least %d times that",
				humanize.PreciseDuration(w.OneWayMS), doctor.MinOneWayTripsPerLease),
			Hint: fmt.Sprintf("write %.0fms or more, or use a closer witness", math.Ceil(w.MinLeaseMS/10)*10),
		})
	}
}
