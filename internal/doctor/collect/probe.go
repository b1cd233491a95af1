package collect

import (
	"context"
	"maps"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/doctor"
	"github.com/quorate/quorate/internal/finding"
	"github.com/quorate/quorate/internal/util/mapsx"
)

// A Probe is one node's part of a connectivity test between the VIP interfaces of several nodes.
type Probe struct {
	Request    doctor.Request
	Self       fsm.InstanceID
	Interfaces []doctor.Interface
}

// Results holds what a Probe observed on the interfaces.
type Results struct {
	Received        []doctor.PacketCount
	NeighborUpdates []doctor.NeighborUpdate
	Claims          []doctor.Claim
	Skipped         []doctor.SkippedCheck
	// OtherResponders holds doctor.Interface.OtherResponders by interface name.
	OtherResponders map[string][]string
}

// AddTo adds the results to the facts of the node that ran the probe.
func (r Results) AddTo(f *doctor.Facts) {
	f.Received = append(f.Received, r.Received...)
	f.NeighborUpdates = r.NeighborUpdates
	f.Claims = r.Claims
	f.Skipped = append(f.Skipped, r.Skipped...)
	for i := range f.Interfaces {
		f.Interfaces[i].OtherResponders = r.OtherResponders[f.Interfaces[i].Name]
	}
}

// Timing of a probe. All nodes are expected to receive the request within StartDelay, so that every
// node is listening before the first one sends.
const (
	StartDelay = 300 * time.Millisecond
	drainTime  = 250 * time.Millisecond // time allowed for the last packets to arrive
	Rounds     = 5                      // number of times each test packet is sent
)

// RoundStart returns the start of round i, relative to the start of a probe of the given duration.
func RoundStart(duration time.Duration, i int) time.Duration {
	return StartDelay + time.Duration(i)*(duration-StartDelay-drainTime)/Rounds
}

// Run sends and receives test packets for the duration given in the request.
func (p Probe) Run(ctx context.Context) Results {
	ctx, cancel := context.WithTimeout(ctx, p.Request.Duration)
	defer cancel()
	r := &recorder{packetCounts: map[doctor.PacketCount]int{}, claims: map[doctor.Claim]bool{}}
	var wg sync.WaitGroup
	for _, d := range p.Interfaces {
		mac, ok := usableEthernetMAC(d)
		if !ok {
			r.addSkipped(finding.LAN, d.Name, "the interface is down or is not Ethernet")
			continue
		}
		one := &interfaceProbe{Probe: p, iface: d, mac: mac, out: r, start: time.Now()}
		if d.VMAC && one.hasVIP(netip.Addr.Is4) {
			one.ownAddr = hostIPv4Address(d)
		}
		wg.Go(func() { one.run(ctx) })
	}
	wg.Wait()
	for count, n := range r.packetCounts {
		count.Count = n
		r.Received = append(r.Received, count)
	}
	r.Claims = slices.Collect(maps.Keys(r.claims))
	for iface, macs := range r.responders {
		mapsx.Set(&r.OtherResponders, iface, localInterfacesWith(macs))
	}
	return r.Results
}

// selfIndex returns this node's index in Request.Nodes, or -1 if it is not listed.
func (p Probe) selfIndex() int {
	return slices.IndexFunc(p.Request.Nodes, func(peer doctor.Peer) bool { return peer.Instance == p.Self.String() })
}

// maxRecords limits how many distinct packet counters a probe stores, and how many claims (records
// of a MAC address that answered for a VIP).
const maxRecords = 4096

// A recorder collects the results of a probe from several goroutines.
type recorder struct {
	mu sync.Mutex
	// Received and Claims are filled in from the maps at the end.
	Results
	// Counts by packet; the Count field of each key is left zero.
	packetCounts map[doctor.PacketCount]int
	claims       map[doctor.Claim]bool
	responders   map[string]map[string]bool // by interface, the MAC addresses that answered for ownAddr
}

func (r *recorder) countPacket(iface string, t doctor.Tag) {
	r.mu.Lock()
	defer r.mu.Unlock()
	key := doctor.PacketCount{Interface: iface, From: t.From.String(), Index: int(t.Index), Kind: t.Kind.String()}
	if _, known := r.packetCounts[key]; known || len(r.packetCounts) < maxRecords {
		r.packetCounts[key]++
	}
}

func (r *recorder) addClaim(iface string, addr netip.Addr, mac net.HardwareAddr) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.claims) < maxRecords {
		r.claims[doctor.Claim{Interface: iface, Address: addr.String(), MAC: mac.String()}] = true
	}
}

func (r *recorder) addResponder(iface string, mac net.HardwareAddr) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if macs := r.responders[iface]; len(macs) < maxRecords {
		mapsx.Set(&macs, mac.String(), true)
		mapsx.Set(&r.responders, iface, macs)
	}
}

func (r *recorder) addNeighborUpdate(update doctor.NeighborUpdate) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.NeighborUpdates = append(r.NeighborUpdates, update)
}

func (r *recorder) addSkipped(id finding.ID, iface, reason string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if u := (doctor.SkippedCheck{ID: id, Interface: iface, Reason: reason}); !slices.Contains(r.Skipped, u) {
		r.Skipped = append(r.Skipped, u)
	}
}
