package diagnose

import (
	"math"
	"net/netip"
	"slices"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/doctor"
	"github.com/quorate/quorate/internal/finding"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/util/humanize"
	"github.com/quorate/quorate/internal/util/slicesx"
)

// Thresholds for the clock differences between two nodes.
const (
	warnRatePPM      = 1000 // smaller differences in clock rate are not reported
	brokenRatePPM    = 8000 // each clock may deviate by 4,000 ppm (election.MaxClockDeviation)
	noteWallOffsetMS = 1000
)

// checkPairs checks the connectivity between every ordered pair of nodes.
func (e *evaluator) checkPairs() {
	for _, from := range e.facts {
		for _, to := range e.facts {
			if from != to {
				e.checkNetworks(from, to)
				e.checkSharedLANs(from, to)
			}
		}
		for _, p := range from.Paths {
			// If the target node returned no probe results, check TCP to it only if some node can
			// reach it. If none can, the "node-silent" finding is sufficient.
			if e.byID[p.To] == nil && e.isReachedByAny(p.To) {
				e.checkTCP(from, e.nodeName(p.To), p)
			}
		}
	}
}

// isReachedByAny reports whether any node can open a TCP connection to the instance, which shows
// that it is up even if it did not reply to the probe.
func (e *evaluator) isReachedByAny(instance string) bool {
	return slices.ContainsFunc(e.facts, func(f *doctor.Facts) bool {
		p, ok := findPath(f, instance)
		return ok && p.TCPProblem == ""
	})
}

func (e *evaluator) nodeName(instance string) string {
	for _, a := range e.in.Answers {
		if a.Instance == instance {
			return a.Name
		}
	}
	return instance
}

// receivedCount returns how many test packets of the given kind f's node received from the instance
// from. index is the sending interface and iface is the receiving one; 0 and "" select the cluster
// port.
func receivedCount(f *doctor.Facts, from string, index int, iface string, kind doctor.Kind) int {
	for _, c := range f.Received {
		if c.From == from && c.Index == index && c.Interface == iface && c.Kind == kind.String() {
			return c.Count
		}
	}
	return 0
}

func findPath(f *doctor.Facts, to string) (doctor.PathStats, bool) {
	return slicesx.Find(f.Paths, func(p doctor.PathStats) bool { return p.To == to })
}

// checkClusterPort checks TCP and UDP on the cluster port, which carries Raft and lease traffic.
func (e *evaluator) checkClusterPort(from, to *doctor.Facts) {
	e.expectChecks(finding.TCP, finding.UDP, finding.MTU, finding.RTT)
	if from.Instance < to.Instance {
		e.expectChecks(finding.ClockRate, finding.ClockWall)
	}
	path, measured := findPath(from, to.Instance)
	if !measured {
		return
	}
	e.checkTCP(from, to.Name, path)
	e.countCheck(finding.UDP)
	if receivedCount(to, from.Instance, 0, "", doctor.Small) == 0 {
		f := newFinding(finding.UDP, finding.Broken, "UDP from "+from.Name+" does not reach "+to.Name, "")
		f.Subject = nodestatus.Subject{Node: from.Name, To: to.Name}
		e.findings = append(e.findings, f.quoting(path.TCPProblem))
		return // the remaining checks would fail for the same reason
	}
	e.countCheck(finding.MTU)
	switch {
	case receivedCount(to, from.Instance, 0, "", doctor.Large) == 0:
		e.addPairFinding(from, to, finding.Broken, finding.MTU,
			"small UDP datagrams from %s reach %s, but those of %d bytes do not",
			from.Name, to.Name, from.MaxDatagramSize)
	case path.PathMTU > 0 && path.PathMTU < from.MaxDatagramSize:
		e.addPairFinding(from, to, finding.Warning, finding.Fragments,
			"the path MTU is %d, but lease datagrams can be up to %d bytes", path.PathMTU, from.MaxDatagramSize)
	}
	e.checkRTTAndClocks(from, to, path)
}

func (e *evaluator) checkTCP(from *doctor.Facts, to string, path doctor.PathStats) {
	e.countCheck(finding.TCP)
	if path.TCPProblem != "" {
		f := newFinding(finding.TCP, finding.Broken, from.Name+" cannot connect to "+to+": "+path.TCPProblem, "")
		f.Subject = nodestatus.Subject{Node: from.Name, To: to}
		f.connError = path.TCPProblem
		e.findings = append(e.findings, f)
	}
}

// checkRTTAndClocks checks round-trip times, packet loss and clock differences. It does nothing if
// no ping was answered, because the udp finding for one of the two directions covers that.
func (e *evaluator) checkRTTAndClocks(from, to *doctor.Facts, p doctor.PathStats) {
	if p.Replies == 0 {
		return
	}
	e.countCheck(finding.RTT)
	lost := 1 - float64(p.Replies)/float64(max(p.Sent, 1))
	switch {
	case from.RenewMS > 0 && p.MedianMS > from.RenewMS:
		e.addPairFinding(from, to, finding.Broken, finding.RTT,
			"the round-trip time is %s, but leases are renewed every %s",
			humanize.FixedMillis(p.MedianMS), humanize.FixedMillis(from.RenewMS))
	case lost > 0.3:
		e.addPairFinding(from, to, finding.Broken, finding.RTT,
			"packet loss: %d probes sent, %d answered", p.Sent, p.Replies)
	case from.LeaseMS > 0 && p.P90MS > from.LeaseMS/2:
		e.addPairFinding(from, to, finding.Warning, finding.RTT,
			"the 90th percentile round-trip time is %s (maximum %s), and the lease is %s",
			humanize.FixedMillis(p.P90MS), humanize.FixedMillis(p.MaxMS), humanize.FixedMillis(from.LeaseMS))
	case lost > 0.1:
		e.addPairFinding(from, to, finding.Warning, finding.RTT,
			"packet loss: %d probes sent, %d answered", p.Sent, p.Replies)
	}
	if from.Instance > to.Instance {
		return // compare the clocks only once per pair
	}
	if p.RateErrPPM > 0 {
		// On a slow path, the measurement can be too imprecise to rule out an unsafe difference.
		if math.Abs(p.RatePPM)+p.RateErrPPM <= brokenRatePPM {
			e.countCheck(finding.ClockRate)
		}
		if off := math.Abs(p.RatePPM) - p.RateErrPPM; off > warnRatePPM {
			severity := finding.Warning
			if off > brokenRatePPM {
				severity = finding.Broken
			}
			e.addPairFinding(from, to, severity, finding.ClockRate,
				"the clock rate of %s differs by %.0f ppm (±%.0f) from that of %s", to.Name, p.RatePPM, p.RateErrPPM,
				from.Name)
		}
	}
	e.countCheck(finding.ClockWall)
	if math.Abs(p.WallOffsetMS) > noteWallOffsetMS+p.MedianMS {
		e.addPairFinding(from, to, finding.Note, finding.ClockWall,
			"the wall clock of %s is %.1f s ahead of %s", to.Name, p.WallOffsetMS/1000, from.Name)
	}
}

// checkSharedLANs checks each LAN that the two nodes should have in common.
func (e *evaluator) checkSharedLANs(from, to *doctor.Facts) {
	for _, out := range from.Interfaces {
		if to.Role == fsm.Member.String() && len(out.VIPs) > 0 && !slices.ContainsFunc(to.Interfaces, out.SharesLAN) {
			e.expectLANChecks(out, out) // the receiver does not know these VIPs yet
		}
		for _, in := range to.Interfaces {
			if !out.SharesLAN(in) {
				continue
			}
			e.expectLANChecks(out, in)
			if isRunning(out) && isRunning(in) {
				e.checkSharedLAN(from, to, out, in)
			}
		}
	}
}

// expectLANChecks records the checks that apply to frames from the interface out to in.
func (e *evaluator) expectLANChecks(out, in doctor.Interface) {
	e.expectChecks(finding.LAN, finding.MTU)
	if out.Adverts4 && in.Adverts4 {
		e.expectChecks(finding.Multicast, finding.Protocol112)
	}
	if out.Adverts6 && in.Adverts6 {
		e.expectChecks(finding.Multicast, finding.Protocol112)
	}
	if out.VMAC {
		e.expectChecks(finding.ForgedMAC)
	}
	v4, v6 := splitByFamily(in.VIPs)
	if len(v4) > 0 {
		e.expectChecks(finding.GARP)
	}
	if len(v6) > 0 {
		e.expectChecks(finding.NA)
	}
}

// isRunning reports whether the interface exists, is up and has a carrier.
func isRunning(d doctor.Interface) bool {
	return d.Index != 0 && d.Up && d.Carrier
}

func (e *evaluator) checkSharedLAN(from, to *doctor.Facts, out, in doctor.Interface) {
	arrived := func(k doctor.Kind) bool { return receivedCount(to, from.Instance, out.Index, in.Name, k) > 0 }
	require := func(id finding.ID, format string, passed bool, args ...any) {
		e.countCheck(id)
		if !passed {
			e.addFinding(finding.Broken, id, nodestatus.Subject{Node: from.Name, To: to.Name, Interface: in.Name},
				format, args...)
		}
	}
	if from.Instance < to.Instance && out.MTU != in.MTU {
		e.addFinding(finding.Warning, finding.MTUDiffers,
			nodestatus.Subject{Node: from.Name, To: to.Name, Interface: in.Name},
			"%s on %s has MTU %d, but %s on %s has MTU %d", out.Name, from.Name, out.MTU, in.Name, to.Name, in.MTU)
	}
	require(finding.LAN, "broadcasts from %s do not reach %s", arrived(doctor.Broadcast), from.Name, to.Name)
	if !arrived(doctor.Broadcast) {
		return // the remaining checks would fail for the same reason
	}
	if out.MTU <= in.MTU {
		require(finding.MTU, "frames from %s of %d bytes do not reach %s, but small ones do",
			arrived(doctor.FullSize), from.Name, out.MTU, to.Name)
	}
	adverts := func(multicast, vrrp doctor.Kind, group netip.Addr) {
		arrives := arrived(vrrp) || arrived(multicast)
		require(finding.Multicast, "multicast to %s from %s does not reach %s", arrives, group, from.Name, to.Name)
		if arrives {
			require(finding.Protocol112, "IP protocol 112 to %s from %s does not reach %s, but UDP does",
				arrived(vrrp), group, from.Name, to.Name)
		}
	}
	if out.Adverts4 && in.Adverts4 {
		adverts(doctor.Multicast4, doctor.Protocol4, doctor.Group4)
	}
	if out.Adverts6 && in.Adverts6 {
		adverts(doctor.Multicast6, doctor.Protocol6, doctor.Group6)
	}
	if out.VMAC {
		require(finding.ForgedMAC, "frames from %s with a different source MAC address do not reach %s",
			arrived(doctor.Forged), from.Name, to.Name)
	}
	e.checkNeighborUpdates(from, to, in)
}

// checkNeighborUpdates checks that the sender's announcements updated the receiver's neighbour
// table.
func (e *evaluator) checkNeighborUpdates(from, to *doctor.Facts, in doctor.Interface) {
	for _, update := range to.NeighborUpdates {
		if update.From != from.Instance || update.Interface != in.Name {
			continue
		}
		id := finding.GARP
		what := "a gratuitous ARP"
		if update.IPv6 {
			id = finding.NA
			what = "a Neighbor Advertisement"
		}
		e.countCheck(id)
		if !update.Changed {
			because := ""
			if !update.IPv6 && in.Sysctls["drop_gratuitous_arp"] == 1 {
				because = ": drop_gratuitous_arp is 1 on that node"
			}
			e.addFinding(finding.Broken, id, nodestatus.Subject{Node: from.Name, To: to.Name, Interface: in.Name},
				"%s from %s does not update the neighbour entry on %s%s", what, from.Name, to.Name, because)
		}
	}
}
