package diagnose

import (
	"math"
	"net/netip"
	"slices"

	"github.com/quorate/quorate/internal/doctor"
	"github.com/quorate/quorate/internal/util/humanize"
	"github.com/quorate/quorate/internal/util/slicesx"
)

// These are the bounds for what two nodes measure of each other.
const (
	noteRatePPM   = 1000 // a smaller difference between the rates of two clocks is not reported
	brokenRatePPM = 8000 // each clock alone may be off by 4,000 (election.MaxClockDeviation)
	noteWallMS    = 1000
)

// pairs judges what each node received from each other one.
func (j *judge) pairs() {
	for _, from := range j.facts {
		for _, to := range j.facts {
			if from != to {
				j.ports(from, to)
				j.segments(from, to)
			}
		}
		for _, p := range from.Paths {
			if j.byID[p.To] == nil && j.reachedBySome(p.To) { // if nobody reaches it, the finding node-silent is enough
				j.tcp(from, j.nameOf(p.To), p)
			}
		}
	}
}

// reachedBySome reports whether a node that did not answer is up, because another node can connect to it.
func (j *judge) reachedBySome(instance string) bool {
	return slices.ContainsFunc(j.facts, func(f *doctor.Facts) bool {
		p, ok := pathFrom(f, instance)
		return ok && p.TCPProblem == ""
	})
}

func (j *judge) nameOf(instance string) string {
	for _, a := range j.in.Answers {
		if a.Instance == instance {
			return a.Name
		}
	}
	return instance
}

// heard returns how many packets of a kind came from a node. They came from the device with this index, or from the nodes' own
// port if the index is 0.
func heard(f *doctor.Facts, from string, index int, device string, kind doctor.Kind) int {
	for _, h := range f.Heard {
		if h.From == from && h.Index == index && h.Device == device && h.Kind == kind.String() {
			return h.Count
		}
	}
	return 0
}

func pathFrom(f *doctor.Facts, to string) (doctor.PathTo, bool) {
	return slicesx.Find(f.Paths, func(p doctor.PathTo) bool { return p.To == to })
}

// ports judges the nodes' own port, which leases and Raft use.
func (j *judge) ports(from, to *doctor.Facts) {
	path, measured := pathFrom(from, to.Instance)
	if !measured {
		return
	}
	j.tcp(from, to.Name, path)
	j.look("udp")
	if heard(to, from.Instance, 0, "", doctor.Small) == 0 {
		j.between(from, to, Broken, "udp", "no datagram of %s arrives at %s", from.Name, to.Name)
		return // the other checks of this way would fail for the same reason
	}
	j.look("mtu")
	switch {
	case heard(to, from.Instance, 0, "", doctor.Large) == 0:
		j.between(from, to, Broken, "mtu", "short datagrams of %s arrive at %s, and those of %d bytes do not", from.Name, to.Name, from.Datagram)
	case path.PathMTU > 0 && path.PathMTU < from.Datagram:
		j.between(from, to, Warning, "fragments", "the path has an MTU of %d, and a datagram of leases up to %d bytes", path.PathMTU, from.Datagram)
	}
	j.trips(from, to, path)
}

func (j *judge) tcp(from *doctor.Facts, to string, path doctor.PathTo) {
	j.look("tcp")
	if path.TCPProblem != "" {
		j.find(Broken, "tcp", place{node: from.Name, to: to}, "%s cannot connect to %s: %s", from.Name, to, path.TCPProblem)
	}
}

// trips judges round trips and clocks. Where no answer came at all, that is the finding
// udp of one of the two ways.
func (j *judge) trips(from, to *doctor.Facts, p doctor.PathTo) {
	if p.Answered == 0 {
		return
	}
	j.look("rtt")
	lost := 1 - float64(p.Answered)/float64(max(p.Sent, 1))
	switch {
	case from.RenewMS > 0 && p.MedianMS > from.RenewMS:
		j.between(from, to, Broken, "rtt", "an answer takes %s, and leases are renewed every %s", humanize.Tenths(p.MedianMS), humanize.Tenths(from.RenewMS))
	case lost > 0.3:
		j.between(from, to, Broken, "rtt", "of %d questions %d were answered", p.Sent, p.Answered)
	case from.LeaseMS > 0 && p.HighMS > from.LeaseMS/2:
		j.between(from, to, Warning, "rtt", "one answer of ten takes %s or longer, at worst %s, and a lease lasts %s", humanize.Tenths(p.HighMS), humanize.Tenths(p.WorstMS), humanize.Tenths(from.LeaseMS))
	case lost > 0.1:
		j.between(from, to, Warning, "rtt", "of %d questions %d were answered", p.Sent, p.Answered)
	}
	if from.Instance > to.Instance {
		return // one of the two nodes is enough to compare their clocks
	}
	if p.RateErrPPM > 0 {
		j.look("clock-rate")
		if off := math.Abs(p.RatePPM) - p.RateErrPPM; off > noteRatePPM {
			grade := Warning
			if off > brokenRatePPM {
				grade = Broken
			}
			j.between(from, to, grade, "clock-rate", "the clock of %s runs %.0f ppm differently, ±%.0f, from that of %s", to.Name, p.RatePPM, p.RateErrPPM, from.Name)
		}
	}
	j.look("clock-wall")
	if math.Abs(p.WallMS) > noteWallMS+p.MedianMS {
		j.between(from, to, Note, "clock-wall", "the time of day of %s is %.1f s ahead of that of %s", to.Name, p.WallMS/1000, from.Name)
	}
}

// segments judges each LAN that the two nodes should share.
func (j *judge) segments(from, to *doctor.Facts) {
	for _, out := range from.Devices {
		for _, in := range to.Devices {
			if out.Index != 0 && in.Index != 0 && out.Up && in.Up && out.Carrier && in.Carrier && out.Shares(in) {
				j.segment(from, to, out, in)
			}
		}
	}
}

func (j *judge) segment(from, to *doctor.Facts, out, in doctor.Device) {
	came := func(k doctor.Kind) bool { return heard(to, from.Instance, out.Index, in.Name, k) > 0 }
	ask := func(id, format string, well bool, args ...any) {
		j.look(id)
		if !well {
			j.find(Broken, id, place{from.Name, to.Name, in.Name}, format, args...)
		}
	}
	if from.Instance < to.Instance && out.MTU != in.MTU {
		j.find(Warning, "mtu-differs", place{from.Name, to.Name, in.Name}, "%s of %s has an MTU of %d, and %s of %s one of %d", out.Name, from.Name, out.MTU, in.Name, to.Name, in.MTU)
	}
	ask("lan", "broadcasts of %s do not arrive at %s", came(doctor.Broadcast), from.Name, to.Name)
	if !came(doctor.Broadcast) {
		return // the other checks would fail for the same reason
	}
	if out.MTU <= in.MTU {
		ask("mtu", "frames of %s with %d bytes do not arrive at %s, and short ones do", came(doctor.Full), from.Name, out.MTU, to.Name)
	}
	adverts := func(multicast, vrrp doctor.Kind, group netip.Addr) {
		arrives := came(vrrp) || came(multicast)
		ask("multicast", "multicast to %s from %s does not arrive at %s", arrives, group, from.Name, to.Name)
		if arrives {
			ask("protocol-112", "protocol 112 to %s from %s does not arrive at %s, and UDP does", came(vrrp), group, from.Name, to.Name)
		}
	}
	if out.Adverts4 && in.Adverts4 {
		adverts(doctor.Multicast4, doctor.Protocol4, doctor.Group4)
	}
	if out.Adverts6 && in.Adverts6 {
		adverts(doctor.Multicast6, doctor.Protocol6, doctor.Group6)
	}
	if out.VMAC {
		ask("forged-mac", "frames of %s from a hardware address that is not its own do not arrive at %s", came(doctor.Forged), from.Name, to.Name)
	}
	j.learnt(from, to, in)
}

// learnt judges whether the neighbour table of one node changed as the other node announced.
func (j *judge) learnt(from, to *doctor.Facts, in doctor.Device) {
	for _, l := range to.Learnt {
		if l.From != from.Instance || l.Device != in.Name {
			continue
		}
		id, what := "garp", "a gratuitous ARP"
		if l.IPv6 {
			id, what = "na", "a Neighbor Advertisement"
		}
		j.look(id)
		if !l.Changed {
			because := ""
			if !l.IPv6 && in.Sysctls["drop_gratuitous_arp"] == 1 {
				because = ": drop_gratuitous_arp is 1 there"
			}
			j.find(Broken, id, place{from.Name, to.Name, in.Name}, "%s of %s does not change the neighbour entry of %s%s", what, from.Name, to.Name, because)
		}
	}
}
