package diagnose

import (
	"fmt"
	"net"
	"strings"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/doctor"
	"github.com/quorate/quorate/internal/util/humanize"
)

// These are the bounds for a disk, in milliseconds. Raft's timeouts are 500 ms (election/raftnode).
const (
	slowDiskMS   = 100
	brokenDiskMS = 500
)

// perFiltered is how much of a socket's memory the kernel needs for each address in a filter, in bytes.
const perFiltered = 32

// coveredMS is the delay by queues that the voters always allow for (election.GraceBPF).
const coveredMS = 5

// holdTimeMS is what a node asks routers for, in milliseconds (internal/announce/bgp). It never agrees on more.
const holdTimeMS = 9000

// A hostJudge judges the facts of one node.
type hostJudge struct {
	*judge
	*doctor.Facts
	about string // the device that its findings are about; empty if they are about the whole node
}

// on returns the judge for one device of the node.
func (j hostJudge) on(device string) hostJudge {
	j.about = device
	return j
}

// here adds a finding about the node, or about its device.
func (j hostJudge) here(g Grade, id, format string, args ...any) {
	j.find(g, id, place{node: j.Name, device: j.about}, format, args...)
}

// host judges what a node says about itself.
func (j hostJudge) host() {
	j.witness()
	j.routes()
	j.sessions()
	h := j.Host
	for _, p := range j.Problems {
		if j.in.Status == nil || j.Name != j.in.Node { // otherwise the status says the same
			j.here(Warning, "problem", "%s", p)
		}
	}
	if len(h.Missing) > 0 {
		j.here(Broken, "capabilities", "the process lacks %s", humanize.All(h.Missing))
	} else {
		j.here(Fine, "capabilities", "all that are needed are there")
	}
	if h.TimeShifted != "" {
		j.here(Broken, "time-namespace", "%s", h.TimeShifted)
	}
	j.kernel()
	j.fence()
	j.disk()
	for _, d := range j.Devices {
		j.on(d.Name).device(d)
	}
	if h.NonlocalBind == 0 {
		j.here(Fine, "nonlocal-bind", "ip_nonlocal_bind is 0: a service that is to start on a node without the VIP "+
			"must listen on all addresses, or the sysctl be 1")
	}
	if h.Fabric != "" {
		j.here(Note, "fabric", "the machine's firmware names %s", h.Fabric)
	}
	for _, u := range j.Unknown {
		j.on(u.Device).here(Note, "unknown", "%s: %s", u.ID, u.Why)
	}
}

func (j hostJudge) kernel() {
	h := j.Host
	j.here(Fine, "kernel", "Linux %s", h.Kernel)
	if !h.AddressProto {
		j.here(Note, "address-proto", "this kernel keeps no protocol number with an address (IFA_PROTO)")
	}
	if h.SockDestroy == doctor.No {
		j.here(Note, "sock-destroy", "this kernel has no SOCK_DESTROY")
	}
}

func (j hostJudge) fence() {
	n := j.Host.Fence
	switch {
	case n.Want == "":
		return
	case n.Want == core.FenceLifetime:
		j.here(Warning, "fence", "fence: lifetime: whole seconds, and a process frozen at the wrong moment can show two owners")
		return
	case n.Problem != "":
		severity := Broken
		if !j.Host.Root {
			severity = Note // an ordinary user may not ask the kernel, but the daemon perhaps can
		}
		j.here(severity, "fence", "%s", n.Problem)
		return
	}
	j.here(Fine, "fence", "%s", n.Kind)
	if n.NewDevices != "" {
		j.here(Note, "new-devices", "a device that appears when the daemon is dead may answer for 10 s: %s", n.NewDevices)
	}
}

func (j hostJudge) disk() {
	d := j.Host.Disk
	switch {
	case d.Path == "":
	case d.Problem != "":
		j.here(Broken, "disk", "%s: %s", d.Path, d.Problem)
	case d.PendingMS >= brokenDiskMS || d.Writes > 0 && d.MedianMS >= brokenDiskMS:
		j.here(Broken, "disk", "%s: a write takes %s to be on the disk, or longer", d.Path, humanize.Tenths(max(d.MedianMS, d.PendingMS)))
	case d.MedianMS >= slowDiskMS:
		j.here(Warning, "disk", "%s: a write takes %s to be on the disk, at worst %s, which each failover waits for", d.Path, humanize.Tenths(d.MedianMS), humanize.Tenths(d.WorstMS))
	case d.WorstMS >= brokenDiskMS:
		j.here(Note, "disk", "%s: one write of %d took %s to be on the disk, the median is %s", d.Path, d.Writes, humanize.Tenths(d.WorstMS), humanize.Tenths(d.MedianMS))
	default:
		j.here(Fine, "disk", "a write takes %s to be on the disk, at worst %s", humanize.Tenths(d.MedianMS), humanize.Tenths(d.WorstMS))
	}
}

// witness judges the way to a witness of many clusters.
func (j hostJudge) witness() {
	w := j.Witness
	if w == nil {
		return
	}
	j.look("witness")
	if w.Problem != "" {
		j.here(Broken, "witness", "%s", w.Problem)
	} else if j.LeaseMS > 0 && j.LeaseMS < w.TripMS/2*doctor.WaysInLease {
		j.here(Warning, "witness", "the way to the witness and back takes %s, and a lease lasts %s: it should last %s at least",
			humanize.Tenths(w.TripMS), humanize.Tenths(j.LeaseMS), humanize.Tenths(w.TripMS/2*doctor.WaysInLease))
	}
}

// routes judges whether routers have taken the routes of groups with announce: bgp.
func (j hostJudge) routes() {
	for _, r := range j.Routes {
		j.look("route")
		if r.Problem != "" {
			j.here(Broken, "route", "%s of group %q is not reached: %s", r.Address, r.Group, r.Problem)
		}
		if r.Path > 0 {
			j.look("path")
		}
		if r.Path > 0 && r.Path <= fsm.LongestPath { // each router on the way adds its own AS
			j.here(Warning, "path", "the path to %s of group %q has a length of %d, and its owner announces one of %d",
				r.Address, r.Group, r.Path, fsm.LongestPath)
		}
	}
}

// sessions judges what was agreed on with the routers of a fabric.
func (j hostJudge) sessions() {
	for _, s := range j.Sessions {
		j.look("hold-time")
		switch {
		case s.Here:
			j.here(Note, "hold-time", "%s is on this host, and what it has agreed on with the leaf is not seen from here", s.Neighbor)
		case s.HoldMS < holdTimeMS:
			j.here(Note, "hold-time", "%s takes this host for dead after %g s without a word", s.Neighbor, s.HoldMS/1000)
		}
	}
}

// Settings returns the settings of a host by which clients get no answer from it, on devices that are well otherwise.
func Settings(f *doctor.Facts) []core.SettingStatus {
	j := hostJudge{judge: &judge{}, Facts: f}
	for _, d := range f.Devices {
		j.on(d.Name).device(d)
	}
	return j.settings
}

// mute adds a finding about a setting of a host by which clients get no answer for these addresses, or would not find them after a takeover if
// there are none.
func (j hostJudge) mute(id string, addresses []string, format string, args ...any) {
	j.here(Broken, id, format, args...)
	j.settings = append(j.settings, core.SettingStatus{ID: id, Addresses: addresses, What: fmt.Sprintf(format, args...), Do: catalogue[id].mend})
}

// device judges a device for virtual addresses, and its sysctls.
func (j hostJudge) device(d doctor.Device) {
	if j.Role != fsm.Member.String() && j.Role != "" {
		return // a witness holds nothing
	}
	state := ""
	switch {
	case d.Index == 0:
		state = "there is no such device"
	case !d.Up:
		state = "it is down"
	case !d.Carrier:
		state = "it has no carrier"
	case d.NoARP:
		state = "it does not answer ARP (flag NOARP)"
	}
	if state != "" {
		j.here(Broken, "device", "%s, which %s need: %s", d.Name, humanize.List(d.Serves), state)
		return
	}
	j.here(Fine, "device", "%s is up, MTU %d", d.Name, d.MTU)
	if mac, err := net.ParseMAC(d.MAC); err == nil && len(mac) != 6 {
		j.mute("infiniband", []string{}, "%s is no Ethernet device, and takeovers of %s are not announced there", d.Name, humanize.List(d.Serves))
	}
	var four, six []string
	for _, a := range d.Serves {
		if strings.Contains(a, ":") {
			six = append(six, a)
		} else {
			four = append(four, a)
		}
	}
	if four != nil {
		j.sysctls4(d, four)
	}
	if j.Host.Fence.Want != "" && d.QueueMS > coveredMS {
		j.here(Warning, "queue", "%s can hold frames back for %s", d.Queue, humanize.Tenths(d.QueueMS))
	}
	if room := j.Host.OptmemMax; room > 0 && len(d.Serves)*perFiltered > room {
		j.here(Note, "claims-filter", "net.core.optmem_max is %d, which is too little for %d addresses", room, len(d.Serves))
	}
	if six != nil && d.Sysctls["disable_ipv6"] != 0 {
		j.mute("ipv6-disabled", six, "IPv6 is disabled on %s, which is to have IPv6 addresses", d.Name)
	}
}

func (j hostJudge) sysctls4(d doctor.Device, four []string) {
	switch v := d.Sysctls["arp_ignore"]; {
	case v == 8:
		j.mute("arp-ignore", four, "arp_ignore is 8 on %s: no ARP question is answered", d.Name)
	case v == 2 && len(d.Apart) > 0:
		j.mute("arp-ignore", d.Apart, "arp_ignore is 2 on %s: nobody gets an ARP answer for %s, which is in no network there",
			d.Name, humanize.List(d.Apart))
	default:
		j.here(Fine, "arp-ignore", "arp_ignore is %d", v)
	}
	if v, ok := d.Sysctls["arp_announce"]; ok {
		j.here(Fine, "arp-announce", "arp_announce is %d", v)
	}
	if len(d.Refused) > 0 {
		j.mute("rp-filter", d.Refused, "rp_filter is 1 (strict) on %s: the kernel drops what comes in there for %s, because its way back is by another device",
			d.Name, humanize.List(d.Refused))
	}
	if v, ok := d.Sysctls["promote_secondaries"]; ok && v == 0 {
		j.here(Note, "promote-secondaries", "promote_secondaries is 0 on %s", d.Name)
	}
}
