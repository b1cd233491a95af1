package sim

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
)

// numVoters is the size of the clusters whose availability is judged. A witness is the last voter.
const numVoters = 3

// A faultSet is the real state of the simulated world: every fault that is active.
type faultSet struct {
	cut   [numVoters][numVoters]bool    // indexed [from][to]
	loss  [numVoters][numVoters]float64 // the fraction of lost datagrams, indexed [from][to]
	hosts [numVoters]hostFaults
	// networks holds the faults that affect only one network or client LAN.
	networks [numSegments]networkFault
}

// hostFaults are the faults of one host.
type hostFaults struct {
	dead, hungDisk, failingCheck, drained bool
	noCarrier                             bool // on the interface device
	graceful                              bool // a dead daemon was stopped instead of killed
}

// numCutPatterns is the number of ways to cut the six one-way paths between three voters.
const numCutPatterns = 1 << (numVoters * (numVoters - 1))

// cutPattern returns the one-way cuts that the bits of n select.
func cutPattern(n int) (cut [numVoters][numVoters]bool) {
	for from := range numVoters {
		for to := range numVoters {
			if from != to {
				cut[from][to] = n&1 != 0
				n >>= 1
			}
		}
	}
	return cut
}

// isConnected reports whether packets pass in both directions between two running hosts.
func (f *faultSet) isConnected(a, b int) bool {
	return !f.hosts[a].dead && !f.hosts[b].dead && !f.cut[a][b] && !f.cut[b][a]
}

// isLossFree reports whether two hosts are connected, and no packet between them is lost.
func (f *faultSet) isLossFree(a, b int) bool {
	return f.isConnected(a, b) && f.loss[a][b] == 0 && f.loss[b][a] == 0
}

// passesTCP reports whether a connection between two hosts makes progress. It needs both directions,
// and its retransmissions back off for minutes under extreme loss.
func (f *faultSet) passesTCP(a, b int) bool {
	return !f.cut[a][b] && !f.cut[b][a] && max(f.loss[a][b], f.loss[b][a]) < stallingLoss
}

// hasLossFreePath reports whether host a has a loss-free two-way path to any other host.
func (f *faultSet) hasLossFreePath(a int) bool {
	return f.isLossFree(a, (a+1)%numVoters) || f.isLossFree(a, (a+2)%numVoters)
}

func (f *faultSet) hasLoss() bool { return f.loss != [numVoters][numVoters]float64{} }

// isSingleFault reports whether f has at most one fault besides packet loss: a fault of one host,
// a link that is cut in one or both directions, or a host that cannot send, receive, or do either.
func (f *faultSet) isSingleFault() bool {
	singles := []faultSet{{}}
	for a := range numVoters {
		var in, out, both faultSet
		for b := range numVoters {
			if a == b {
				continue
			}
			var link faultSet
			link.cut[a][b] = true
			singles = append(singles, link)
			link.cut[b][a] = true
			singles = append(singles, link)
			in.cut[b][a] = true
			out.cut[a][b] = true
			both.cut[b][a] = true
			both.cut[a][b] = true
		}
		singles = append(singles, in, out, both)
		for _, h := range []hostFaults{{dead: true}, {hungDisk: true}, {failingCheck: true}, {noCarrier: true}, {drained: true}} {
			var one faultSet
			one.hosts[a] = h
			singles = append(singles, one)
		}
	}
	return slices.Contains(singles, faultSet{cut: f.cut, hosts: f.hosts})
}

func (f *faultSet) String() string {
	var out []string
	addIf := func(ok bool, format string, args ...any) {
		if ok {
			out = append(out, fmt.Sprintf(format, args...))
		}
	}
	for a, h := range f.hosts {
		for b := range numVoters {
			addIf(f.cut[a][b], "n%d→n%d cut", a+1, b+1)
			addIf(f.loss[a][b] > 0, "n%d→n%d loses %.0f%%", a+1, b+1, 100*f.loss[a][b])
		}
		addIf(h.dead, "n%d is dead", a+1)
		addIf(h.hungDisk, "n%d's disk hangs", a+1)
		addIf(h.failingCheck, "n%d's check fails", a+1)
		addIf(h.noCarrier, "n%d has no carrier", a+1)
		addIf(h.drained, "n%d is drained", a+1)
	}
	for s, n := range f.networks {
		addIf(n != networkFault{}, "%v is %v", segment(s), n)
	}
	addIf(len(out) == 0, "no faults")
	return strings.Join(out, ", ")
}

// changeRandomly adds one fault to f, or ends all faults of one kind. Only the first members hosts can
// hold a group.
func (f *faultSet) changeRandomly(r *rand.Rand, members int) {
	a := r.IntN(numVoters)
	b := (a + 1 + r.IntN(numVoters-1)) % numVoters
	member := &f.hosts[r.IntN(members)]
	rate := []float64{0.2, 0.5, 0.7, 0.9, 0.97}[r.IntN(5)]
	switch r.IntN(16) {
	case 0, 1:
		f.cut[a][b] = true
	case 2:
		f.cut[a][b] = true
		f.cut[b][a] = true
	case 3:
		f.cut = cutPattern(r.IntN(numCutPatterns))
	case 4:
		f.loss[a][b] = rate
	case 5:
		f.setLoss(a, rate*float64(r.IntN(2)), rate)
	case 6:
		f.setLoss(a, rate, 0)
	case 7, 8:
		f.hosts[a].hungDisk = true
	case 9, 10:
		member.failingCheck = !member.failingCheck
	case 11:
		member.drained = !member.drained
	case 12:
		member.noCarrier = !member.noCarrier
	case 13:
		f.hosts[a].dead = !f.hosts[a].dead
	case 14:
		*f = faultSet{hosts: f.hosts}
	default:
		f.hosts = [numVoters]hostFaults{}
	}
}

// setLoss sets the packet loss on all paths to host i, and on all paths from it.
func (f *faultSet) setLoss(i int, in, out float64) {
	for o := range numVoters {
		if o != i {
			f.loss[o][i] = in
			f.loss[i][o] = out
		}
	}
}

// inject makes f the state of the world.
func (c *checkedCluster) inject(f *faultSet) {
	c.tracef("FAULTS %v", f)
	for s := range numSegments {
		c.setSegmentFault(s, f.networks[s])
	}
	for a, h := range c.hosts {
		for b := range c.hosts {
			c.net.datagramsBlocked[a][b] = f.cut[a][b]
			c.net.streamsBlocked[a][b] = !f.passesTCP(a, b)
			c.net.loss[a][b] = f.loss[a][b]
		}
		own := f.hosts[a]
		own.noCarrier = own.noCarrier || c.lanFault(device).unplugs(a)
		c.injectHostFaults(h, own)
	}
}

func (c *checkedCluster) injectHostFaults(h *host, f hostFaults) {
	switch {
	case f.dead && f.graceful:
		h.post(core.Stop{})
		h.stopping = true
	case f.dead:
		h.kill()
	case !h.alive || h.stopping:
		h.kill()
		h.repairDisk() // a daemon cannot start on a hung disk, so the disk hangs again afterwards
		h.start()
	}
	if f.hungDisk {
		h.hangDisk()
	} else {
		h.repairDisk()
	}
	if f.noCarrier == h.hasCarrier(device) {
		h.setCarrier(!f.noCarrier)
	}
	h.checkFails = f.failingCheck
	c.set(serviceCheck, nil, h)
	if f.failingCheck {
		c.set(serviceCheck, failsFast, h)
	}
	c.requestDrain(h, f.drained, c.now+2*time.Second)
}

// requestDrain drains or undrains h. Like an operator's command, it retries for a while and may fail.
func (w *World) requestDrain(h *host, drained bool, until time.Duration) {
	if w.newestState().Drained[h.node.ID] == drained || w.now > until {
		return
	}
	w.submitCommand(fsm.Command{Drain: &fsm.Drain{Node: h.node.ID, Drained: drained}})
	w.after(250*time.Millisecond, func() { w.requestDrain(h, drained, until) })
}

// newestState returns the most recent state that any host has applied.
func (w *World) newestState() *fsm.State {
	newest := w.state(w.hosts[0])
	for _, h := range w.hosts[1:] {
		if st := w.state(h); st.Index > newest.Index {
			newest = st
		}
	}
	return newest
}
