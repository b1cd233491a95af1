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
)

// A Survey is one node's part in a measurement between the devices of several nodes.
type Probe struct {
	Request    doctor.Request
	Self       fsm.InstanceID
	Interfaces []doctor.Interface
}

// Results are what a survey has found on the devices.
type Results struct {
	Received        []doctor.PacketCount
	NeighborUpdates []doctor.NeighborUpdate
	Claims          []doctor.Claim
	Skipped         []doctor.SkippedCheck
}

// These are the times of a survey. All nodes get the question within Settle. So all of them listen before the first one sends.
const (
	StartDelay = 300 * time.Millisecond
	drainTime  = 250 * time.Millisecond // the time for the last packets to arrive
	Rounds     = 5                      // how often each test packet is sent
)

// Round returns when round i of a survey begins, counted from its start.
func RoundStart(duration time.Duration, i int) time.Duration {
	return StartDelay + time.Duration(i)*(duration-StartDelay-drainTime)/Rounds
}

// Run sends and listens for as long as the request says.
func (s Probe) Run(ctx context.Context) Results {
	ctx, cancel := context.WithTimeout(ctx, s.Request.Duration)
	defer cancel()
	r := &recorder{packetCounts: map[doctor.PacketCount]int{}, claims: map[doctor.Claim]bool{}}
	var wg sync.WaitGroup
	for _, d := range s.Interfaces {
		mac, ok := usableEthernetMAC(d)
		if !ok {
			r.addSkipped("lan", d.Name, "it has no Ethernet, or is down")
			continue
		}
		one := &interfaceProbe{Probe: s, iface: d, mac: mac, out: r, start: time.Now()}
		wg.Go(func() { one.run(ctx) })
	}
	wg.Wait()
	for h, n := range r.packetCounts {
		h.Count = n
		r.Received = append(r.Received, h)
	}
	r.Claims = slices.Collect(maps.Keys(r.claims))
	return r.Results
}

// number returns the place of this node in the request, or -1 if it is not in it.
func (s Probe) selfIndex() int {
	return slices.IndexFunc(s.Request.Nodes, func(p doctor.Peer) bool { return p.Instance == s.Self.String() })
}

// maxNoted bounds how much of what it hears a survey remembers.
const maxRecords = 4096

// results collects what several goroutines find.
type recorder struct {
	mu           sync.Mutex
	Results                                 // Heard and Claims are filled at the end, from the maps
	packetCounts map[doctor.PacketCount]int // without their counts
	claims       map[doctor.Claim]bool
}

func (r *recorder) countPacket(device string, t doctor.Tag) {
	r.mu.Lock()
	defer r.mu.Unlock()
	key := doctor.PacketCount{Interface: device, From: t.From.String(), Index: int(t.Index), Kind: t.Kind.String()}
	if _, known := r.packetCounts[key]; known || len(r.packetCounts) < maxRecords {
		r.packetCounts[key]++
	}
}

func (r *recorder) addClaim(device string, addr netip.Addr, mac net.HardwareAddr) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.claims) < maxRecords {
		r.claims[doctor.Claim{Interface: device, Address: addr.String(), MAC: mac.String()}] = true
	}
}

func (r *recorder) addNeighborUpdate(l doctor.NeighborUpdate) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.NeighborUpdates = append(r.NeighborUpdates, l)
}

func (r *recorder) addSkipped(id, device, reason string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if u := (doctor.SkippedCheck{ID: id, Interface: device, Reason: reason}); !slices.Contains(r.Skipped, u) {
		r.Skipped = append(r.Skipped, u)
	}
}
