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
type Survey struct {
	Request doctor.Request
	Self    fsm.InstanceID
	Devices []doctor.Device
}

// Results are what a survey has found on the devices.
type Results struct {
	Heard   []doctor.Heard
	Learnt  []doctor.Learnt
	Claims  []doctor.Claim
	Unknown []doctor.Unlooked
}

// These are the times of a survey. All nodes get the question within Settle. So all of them listen before the first one sends.
const (
	Settle = 300 * time.Millisecond
	tail   = 250 * time.Millisecond // the time for the last packets to arrive
	Rounds = 5                      // how often each test packet is sent
)

// Round returns when round i of a survey begins, counted from its start.
func Round(measure time.Duration, i int) time.Duration {
	return Settle + time.Duration(i)*(measure-Settle-tail)/Rounds
}

// Run sends and listens for as long as the request says.
func (s Survey) Run(ctx context.Context) Results {
	ctx, cancel := context.WithTimeout(ctx, s.Request.Measure)
	defer cancel()
	r := &results{heard: map[doctor.Heard]int{}, claims: map[doctor.Claim]bool{}}
	var work sync.WaitGroup
	for _, d := range s.Devices {
		mac, ok := ethernet(d)
		if !ok {
			r.unlooked("lan", d.Name, "it has no Ethernet, or is down")
			continue
		}
		one := &deviceSurvey{Survey: s, device: d, mac: mac, out: r, begun: time.Now()}
		work.Go(func() { one.run(ctx) })
	}
	work.Wait()
	for h, n := range r.heard {
		h.Count = n
		r.Heard = append(r.Heard, h)
	}
	r.Claims = slices.Collect(maps.Keys(r.claims))
	return r.Results
}

// number returns the place of this node in the request, or -1 if it is not in it.
func (s Survey) number() int {
	return slices.IndexFunc(s.Request.Nodes, func(p doctor.Peer) bool { return p.Instance == s.Self.String() })
}

// maxNoted bounds how much of what it hears a survey remembers.
const maxNoted = 4096

// results collects what several goroutines find.
type results struct {
	mu      sync.Mutex
	Results                      // Heard and Claims are filled at the end, from the maps
	heard   map[doctor.Heard]int // without their counts
	claims  map[doctor.Claim]bool
}

func (r *results) hear(device string, t doctor.Tag) {
	r.mu.Lock()
	defer r.mu.Unlock()
	key := doctor.Heard{Device: device, From: t.From.String(), Index: int(t.Index), Kind: t.Kind.String()}
	if _, known := r.heard[key]; known || len(r.heard) < maxNoted {
		r.heard[key]++
	}
}

func (r *results) claim(device string, addr netip.Addr, mac net.HardwareAddr) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.claims) < maxNoted {
		r.claims[doctor.Claim{Device: device, Address: addr.String(), MAC: mac.String()}] = true
	}
}

func (r *results) learn(l doctor.Learnt) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.Learnt = append(r.Learnt, l)
}

func (r *results) unlooked(id, device, why string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if u := (doctor.Unlooked{ID: id, Device: device, Why: why}); !slices.Contains(r.Unknown, u) {
		r.Unknown = append(r.Unknown, u)
	}
}
