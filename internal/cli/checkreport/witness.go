package checkreport

import (
	"fmt"
	"math"
	"net/netip"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/doctor"
	"github.com/quorate/quorate/internal/preflight"
	"github.com/quorate/quorate/internal/util/humanize"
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

func newWitnessPlan(cfg *config.Config, measured preflight.WitnessLatency) *witnessPlan {
	if cfg.Witness.IsZero() {
		return nil
	}
	return &witnessPlan{
		Address:      cfg.Witness.Addr,
		MaxLatencyMS: math.Floor(election.Millis(cfg.Lease)*10/doctor.MinOneWayTripsPerLease) / 10,
		LatencyMS:    measured.OneWayMS,
		MinLeaseMS:   measured.MinLeaseMS,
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
