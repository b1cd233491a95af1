package diagnose

import (
	"cmp"
	"fmt"
	"net"
	"strings"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/doctor"
	"github.com/quorate/quorate/internal/finding"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/util/humanize"
)

// filterBytesPerAddr is the socket memory that the kernel needs per VIP for the socket filter that
// detects other hosts claiming a VIP. It counts against net.core.optmem_max.
const filterBytesPerAddr = 32

// allowedQueueDelayMS is how long a frame can safely wait in a transmit queue after its sender's
// lease has ended. The voters always allow for this much delay (election.GraceWithBPFFence).
const allowedQueueDelayMS = 5

// holdTimeMS is the BGP hold time that a node proposes (internal/announce/bgp). The negotiated
// value is never higher.
const holdTimeMS = 9000

// A hostEvaluator evaluates the facts of one node.
type hostEvaluator struct {
	*evaluator
	*doctor.Facts
	iface string // the interface that findings apply to; empty for the whole node
}

// forInterface returns a copy of the evaluator whose findings apply to the given interface.
func (e hostEvaluator) forInterface(iface string) hostEvaluator {
	e.iface = iface
	return e
}

// addHostFinding adds a finding about the node, or about its interface if one is selected.
func (e hostEvaluator) addHostFinding(s finding.Severity, id finding.ID, format string, args ...any) {
	e.addFinding(s, id, nodestatus.Subject{Node: e.Name, Interface: e.iface}, format, args...)
}

// checkHost evaluates the facts that a node reports about itself.
func (e hostEvaluator) checkHost() {
	e.checkWitness()
	e.checkRoutes()
	e.checkBGPSessions()
	h := e.Host
	for _, p := range e.Facts.ProblemDetails {
		// Skip the coordinating node, whose problems are already reported from its status.
		if e.in.Status == nil || e.Name != e.in.Node {
			e.findings = append(e.findings, problemFinding(e.Name, e.witness, p))
		}
	}
	if len(h.MissingCaps) > 0 {
		e.addHostFinding(finding.Broken, finding.Capabilities, "the process lacks %s", humanize.Join(h.MissingCaps))
	} else {
		e.addHostFinding(finding.OK, finding.Capabilities, "the process has all required capabilities")
	}
	if h.TimeNamespaceProblem != "" {
		e.addHostFinding(finding.Broken, finding.TimeNamespace, "%s", h.TimeNamespaceProblem)
	}
	e.checkKernel()
	e.checkFence()
	e.checkFormerVIPs()
	e.checkDisk()
	e.checkMemory()
	for _, d := range e.Interfaces {
		e.forInterface(d.Name).checkInterface(d)
	}
	if h.NonlocalBind == 0 {
		e.addHostFinding(finding.OK, finding.NonlocalBind,
			"ip_nonlocal_bind is 0: a service that starts on a node without "+
				"the VIP must listen on all addresses, unless you set this sysctl to 1")
	}
	if h.Cloud != "" {
		e.addHostFinding(finding.Note, finding.Fabric, "the machine's firmware identifies it as %s", h.Cloud)
	}
	for _, u := range e.Skipped {
		e.forInterface(u.Interface).addHostFinding(finding.Note, finding.Unknown, "%s: %s", u.ID, u.Reason)
	}
}

func (e hostEvaluator) checkKernel() {
	h := e.Host
	e.addHostFinding(finding.OK, finding.Kernel, "Linux %s", h.Kernel)
	if !h.AddressProto {
		e.addHostFinding(finding.Note, finding.AddressProto,
			"this kernel does not support address protocol tags (IFA_PROTO)")
	}
	if h.SockDestroy == doctor.Unsupported {
		e.addHostFinding(finding.Note, finding.SockDestroy, "this kernel does not support SOCK_DESTROY")
	}
}

// checkFormerVIPs lists the former VIPs that the node still blocks. That is only a note, because
// every removal of a VIP leaves one.
func (e hostEvaluator) checkFormerVIPs() {
	former := e.FormerVIPs
	if former == nil {
		return
	}
	list := humanize.Join(former.Addresses)
	if more := former.Count - len(former.Addresses); more > 0 {
		list += fmt.Sprintf(" and %d more", more)
	}
	e.addHostFinding(finding.Note, finding.FormerVIP, "the fence still blocks %s: %s",
		humanize.Count(former.Count, "former VIP"), list)
}

func (e hostEvaluator) checkFence() {
	fence := e.Host.Fence
	switch {
	case fence.Mode == "":
		return
	case fence.Mode == nodestatus.FenceLifetime:
		e.addHostFinding(finding.Warning, finding.Fence,
			"fence: lifetime has a resolution of one second, and a process that "+
				"freezes at the wrong moment can cause two owners")
		return
	case fence.Problem != "":
		severity := finding.Broken
		if !e.Host.Privileged {
			severity = finding.Note // the daemon may have privileges that this process lacks
		}
		e.addHostFinding(severity, finding.Fence, "%s", fence.Problem)
		return
	}
	e.addHostFinding(finding.OK, finding.Fence, "%s", fence.Kind)
	if fence.NewInterfaceProblem != "" {
		e.addHostFinding(finding.Note, finding.NewDevices,
			"an interface created while the daemon is down may answer ARP for a VIP for up to 10 s: %s",
			fence.NewInterfaceProblem)
	}
	if len(fence.PriorityChains) > 0 {
		e.addHostFinding(finding.Warning, finding.PacketPriority,
			"nftables sets the priority of packets after quorate has marked them, in chain %s",
			strings.Join(fence.PriorityChains, ", "))
	}
}

// checkMemory checks that memory pressure cannot make the daemon wait for a disk. An unlocked heap
// matters only on a host with swap.
func (e hostEvaluator) checkMemory() {
	e.expectChecks(finding.MemoryLock)
	m := e.Host.Memory
	if m == nil {
		return
	}
	e.countCheck(finding.MemoryLock)
	switch {
	case m.ProgramProblem != "":
		e.addHostFinding(finding.Warning, finding.MemoryLock, "the daemon's executable is not locked in memory: %s",
			m.ProgramProblem)
	case m.HeapProblem != "" && m.Swap:
		e.addHostFinding(finding.Warning, finding.MemoryLock,
			"the host has swap, and the daemon's heap is not locked in memory: %s", m.HeapProblem)
	}
}

// checkWitness checks that the shared witness is reachable, and close enough for the lease
// duration.
func (e hostEvaluator) checkWitness() {
	w := e.Witness
	if w != nil || e.Role != fsm.Witness.String() {
		e.expectChecks(finding.Witness)
	}
	if w == nil {
		return
	}
	e.countCheck(finding.Witness)
	if w.Problem != "" {
		f := newFinding(finding.Witness, finding.Broken, w.Problem, "").about(e.Name)
		f.scope.paths = []nodePair{{e.Name, e.witness}}
		f.connError = w.Problem
		e.findings = append(e.findings, f)
	} else if e.LeaseMS > 0 && e.LeaseMS < w.RoundTripMS/2*doctor.MinOneWayTripsPerLease {
		e.addHostFinding(finding.Warning, finding.Witness,
			"the round-trip time to the witness is %s and the lease is %s: the lease should be at least %s",
			humanize.FixedMillis(w.RoundTripMS), humanize.FixedMillis(e.LeaseMS),
			humanize.FixedMillis(w.RoundTripMS/2*doctor.MinOneWayTripsPerLease))
	}
}

// checkRoutes checks that the routers have accepted the routes of groups with announce: bgp, and
// have not shortened their AS paths.
func (e hostEvaluator) checkRoutes() {
	for _, r := range e.Routes {
		e.expectChecks(finding.Route, finding.Path)
		e.countCheck(finding.Route)
		if r.Problem != "" {
			e.addHostFinding(finding.Broken, finding.Route,
				"%s of group %q is unreachable: %s", r.Address, r.Group, r.Problem)
		}
		if r.ASPathLen > 0 {
			e.countCheck(finding.Path)
		}
		// The owner announces an AS path of length fsm.MaxASPathLength, and each router on the way
		// should add its own AS. The path seen here should therefore be longer, unless something
		// has shortened it.
		if r.ASPathLen > 0 && r.ASPathLen <= fsm.MaxASPathLength {
			e.addHostFinding(finding.Warning, finding.Path,
				"the AS path to %s of group %q has length %d, but its owner announces length %d",
				r.Address, r.Group, r.ASPathLen, fsm.MaxASPathLength)
		}
	}
}

// checkBGPSessions checks the hold time negotiated with each BGP neighbour.
func (e hostEvaluator) checkBGPSessions() {
	for _, s := range e.Sessions {
		e.expectChecks(finding.HoldTime)
		e.countCheck(finding.HoldTime)
		switch {
		case s.Local:
			e.addHostFinding(finding.Note, finding.HoldTime,
				"%s is on this host, so the hold time that it negotiated with the leaf switch is unknown", s.Neighbor)
		case s.HoldTimeMS < holdTimeMS:
			e.addHostFinding(finding.Note, finding.HoldTime, "the hold time negotiated with %s is only %g s",
				s.Neighbor, s.HoldTimeMS/1000)
		}
	}
}

// BlockingSettings returns the host settings that keep clients from reaching the VIPs on interfaces
// that are otherwise healthy.
func BlockingSettings(f *doctor.Facts) []nodestatus.SettingStatus {
	e := hostEvaluator{evaluator: newEvaluator(doctor.ProbeResult{}), Facts: f}
	for _, d := range f.Interfaces {
		e.forInterface(d.Name).checkInterface(d)
	}
	return e.settings
}

// addBlockingSetting records a host setting that keeps clients from reaching the given addresses,
// and adds a finding for it. If addresses is empty, the setting instead keeps clients from learning
// the VIPs' new location after a failover.
func (e hostEvaluator) addBlockingSetting(id finding.ID, addresses []string, format string, args ...any) {
	e.addSetting(nodestatus.SettingStatus{ID: id, Addresses: addresses, Description: fmt.Sprintf(format, args...)})
}

// addSetting is like addBlockingSetting for a setting that may have a hint of its own.
func (e hostEvaluator) addSetting(s nodestatus.SettingStatus) {
	e.addAdvisedFinding(finding.Broken, s.ID, nodestatus.Subject{Node: e.Name, Interface: e.iface}, s.Description, s.Hint)
	for _, a := range s.Addresses {
		e.blocked[nodeVIP{e.Name, a}] = true
	}
	s.Hint = cmp.Or(s.Hint, catalog[s.ID].advice)
	e.settings = append(e.settings, s)
}

// checkInterface checks the state, queues and sysctls of a VIP interface.
func (e hostEvaluator) checkInterface(d doctor.Interface) {
	if e.Role != fsm.Member.String() && e.Role != "" {
		return // a witness holds no VIPs
	}
	state := ""
	switch {
	case d.Index == 0:
		state = "the interface does not exist"
	case !d.Up:
		state = "the interface is down"
	case !d.Carrier:
		state = "the interface has no carrier"
	case d.NoARP && len(d.VIPs) > 0:
		state = "ARP is disabled (flag NOARP)"
	}
	if state != "" {
		e.addHostFinding(finding.Broken, finding.Device,
			"%s, needed for %s: %s", d.Name, cmp.Or(humanize.JoinTruncated(d.VIPs), "VRRP adverts"), state)
		return
	}
	e.addHostFinding(finding.OK, finding.Device, "%s is up, MTU %d", d.Name, d.MTU)
	if len(d.VIPs) == 0 {
		return // the interface only carries adverts
	}
	if mac, err := net.ParseMAC(d.MAC); err == nil && len(mac) != 6 {
		e.addBlockingSetting(finding.InfiniBand, []string{},
			"%s is not an Ethernet interface, so takeovers of %s are not announced on it",
			d.Name, humanize.JoinTruncated(d.VIPs))
	}
	e.checkMisplacedVIPs(d)
	v4, v6 := splitByFamily(d.VIPs)
	if v4 != nil {
		e.checkIPv4Sysctls(d, v4)
	}
	if len(d.Misrouted) > 0 {
		e.addBlockingSetting(finding.ReturnPath, d.Misrouted, "%s instead of being sent on %s, which affects %s",
			d.ReturnPath, d.Name, humanize.JoinTruncated(d.Misrouted))
	}
	e.checkFirewall(d)
	e.checkRelay(d)
	if e.Host.Fence.Mode != "" && d.QueueDelayMS > allowedQueueDelayMS {
		e.addHostFinding(finding.Warning, finding.Queue,
			"%s can delay frames for %s", d.Queue, humanize.FixedMillis(d.QueueDelayMS))
	}
	if optmemMax := e.Host.OptmemMax; optmemMax > 0 && len(d.VIPs)*filterBytesPerAddr > optmemMax {
		e.addHostFinding(finding.Note, finding.ClaimsFilter,
			"net.core.optmem_max is %d, which is too small for %d addresses", optmemMax, len(d.VIPs))
	}
	if v6 != nil && d.Sysctls["disable_ipv6"] != 0 {
		e.addBlockingSetting(finding.IPv6Disabled, v6, "IPv6 is disabled on %s, which needs it for IPv6 VIPs", d.Name)
	}
}

// checkMisplacedVIPs reports VIPs that are in the subnet of another interface than their own.
func (e hostEvaluator) checkMisplacedVIPs(d doctor.Interface) {
	if m := d.Misplaced; m != nil {
		e.addBlockingSetting(finding.WrongInterface, []string{},
			"takeovers of %s are announced on %s, but the subnet %s is on %s",
			humanize.JoinTruncated(m.VIPs), d.Name, m.Subnet, m.Interface)
	}
}

// checkFirewall reports a reverse path filter in the firewall that blocks VIPs with a virtual MAC address.
func (e hostEvaluator) checkFirewall(d doctor.Interface) {
	if len(d.Firewalled) == 0 {
		return
	}
	e.addSetting(nodestatus.SettingStatus{
		ID:        finding.RPFilter,
		Addresses: d.Firewalled,
		Description: fmt.Sprintf("a strict reverse path filter in the nftables chain %s, such as firewalld's IPv6_rpfilter, "+
			"drops the packets for %s, which arrive on a virtual MAC interface instead of %s",
			d.FirewallChain, humanize.JoinTruncated(d.Firewalled), d.Name),
		Hint: "set IPv6_rpfilter=loose (older versions have only no) in /etc/firewalld/firewalld.conf and restart firewalld, " +
			"or remove `iif` from the fib rule, or set vmac: false",
	})
}

// checkRelay checks whether connections through a VIP interface can be kept when a group moves.
func (e hostEvaluator) checkRelay(d doctor.Interface) {
	if d.KeepsConnections && e.Host.Fence.CannotRelay {
		e.addHostFinding(finding.Warning, finding.KeepConnections,
			"this kernel cannot relay connections, so they are reset when a group moves to %s on this node",
			d.Name)
	}
	for _, nic := range d.CoalescingNICs {
		e.addHostFinding(finding.Warning, finding.KeepConnections,
			"large receive offload on %s prevents relaying connections, so they are reset when a group moves to "+
				"this node; run `ethtool -K %[1]s lro off`", nic)
	}
	if d.DefaultRouteVia != "" {
		e.addHostFinding(finding.Note, finding.KeepConnections,
			"the default route uses %s instead of %s, so connections of remote clients are reset when a group leaves this node",
			d.DefaultRouteVia, d.Name)
	}
}

func (e hostEvaluator) checkIPv4Sysctls(d doctor.Interface, vips []string) {
	switch v, known := d.Sysctls["arp_ignore"]; {
	case !known:
		e.addHostFinding(finding.Note, finding.Unknown, "arp-ignore: cannot read the sysctls of %s", d.Name)
	case v == 8:
		e.addBlockingSetting(finding.ARPIgnore, vips,
			"arp_ignore is 8 on %s: the kernel answers no ARP requests", d.Name)
	case len(d.OtherResponders) > 0:
		other := d.OtherResponders[0]
		e.addAdvisedFinding(finding.Warning, finding.ARPIgnore, nodestatus.Subject{Node: e.Name, Interface: d.Name},
			fmt.Sprintf("%s is on the same LAN as %s, and answers ARP for the VIPs with its own MAC address instead "+
				"of the virtual one", humanize.JoinTruncated(d.OtherResponders), d.Name),
			"run `sysctl -w net/ipv4/conf/"+other+"/arp_ignore=1`, and persist it in /etc/sysctl.d")
	case v == 2 && len(d.OffSubnet) > 0:
		e.addBlockingSetting(finding.ARPIgnore, d.OffSubnet,
			"arp_ignore is 2 on %s: the kernel answers no ARP requests "+
				"for %s, which is outside the interface's subnets",
			d.Name, humanize.JoinTruncated(d.OffSubnet))
	default:
		e.addHostFinding(finding.OK, finding.ARPIgnore, "arp_ignore is %d", v)
	}
	if v, ok := d.Sysctls["arp_announce"]; ok {
		e.addHostFinding(finding.OK, finding.ARPAnnounce, "arp_announce is %d", v)
	}
	if len(d.RPFiltered) > 0 {
		e.addBlockingSetting(finding.RPFilter, d.RPFiltered, "rp_filter is 1 (strict) on %s: the kernel drops packets "+
			"that arrive there for %s, because the return route uses another interface",
			d.Name, humanize.JoinTruncated(d.RPFiltered))
	}
	if v, ok := d.Sysctls["promote_secondaries"]; ok && v == 0 {
		e.addHostFinding(finding.Note, finding.PromoteSecondaries, "promote_secondaries is 0 on %s", d.Name)
	}
}

func splitByFamily(addresses []string) (v4, v6 []string) {
	for _, a := range addresses {
		if strings.Contains(a, ":") {
			v6 = append(v6, a)
		} else {
			v4 = append(v4, a)
		}
	}
	return v4, v6
}
