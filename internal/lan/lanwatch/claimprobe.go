package lanwatch

import (
	"context"
	"net/netip"

	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/vipctl/hello"
)

// maxClaimAgeToProbeMS is for how long after its last claim a conflicting host is still probed. It
// is longer than the status shows the claim, so that a host that was briefly off is found again.
const maxClaimAgeToProbeMS = 10 * 60_000

// probeClaimedVIPs probes the VIPs held here that another host has claimed. Most hosts announce an
// address only once, so without the probes the conflict would disappear from the status while it
// lasts. The claim watch receives the replies and counts each as a new claim.
func (w *Watcher) probeClaimedVIPs(ctx context.Context, st nodestatus.Status) {
	probed := 0
	for _, v := range st.VIPs {
		for _, c := range v.Claims {
			addr, err := netip.ParseAddr(c.Address)
			if err != nil || c.LastAgoMS > maxClaimAgeToProbeMS {
				continue
			}
			probed++
			if probed > maxVIPProbesPerRound {
				return
			}
			_, _, _, err = w.kernel.Probe(ctx, c.Interface, []netip.Addr{addr}, 1, 0, hello.ReplyTimeout)
			if err != nil && ctx.Err() == nil {
				w.log.Debug("failed to probe a VIP that another host claimed", "address", addr, "error", err)
			}
		}
	}
}
