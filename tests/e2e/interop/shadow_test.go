package interop

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/internal/daemon/shadow"
	"github.com/quorate/quorate/tests/e2e/lab"
	"github.com/quorate/quorate/tests/testutil/eventually"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/tier"
)

var (
	// The VIPs of the keepalived pair.
	shadowVIP4 = netip.MustParsePrefix("10.0.0.200/24")
	shadowVIP6 = netip.MustParsePrefix("2001:db8::f:1/64")
)

// TestShadowBesideKeepalived runs shadow nodes on both hosts of a keepalived pair and on a third
// host, while the first keepalived stops and restarts. Only keepalived may send frames for the VIPs
// or change the hosts, and the shadow nodes must report what they observed.
func TestShadowBesideKeepalived(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	t.Run("router", func(t *testing.T) {
		t.Parallel()
		eventually.Passes(t, func(t *testing.T, retry eventually.RetryFunc) { testShadow(t, retry, standalone) })
	})
	t.Run("cluster", func(t *testing.T) {
		t.Parallel()
		eventually.Passes(t, func(t *testing.T, retry eventually.RetryFunc) { testShadow(t, retry, cluster) })
	})
}

func testShadow(t *testing.T, retry eventually.RetryFunc, m mode) {
	t.Helper()
	requireProgram(t, "keepalived", "keepalived")
	l := lab.NewForTest(t)
	hosts := []*lab.Host{addHost(t, l, "n1", 1), addHost(t, l, "n2", 2), addHost(t, l, "n3", 3)}
	prober := addHost(t, l, "judge", proberNumber)
	w := watchWire(t, prober, hosts, []netip.Addr{shadowVIP4.Addr(), shadowVIP6.Addr()})
	nodes := shadowNodes(t, l, m, hosts)
	sent := recordSent(t, hosts)

	var pair []*lab.Process
	for i, h := range hosts[:2] {
		k := must.Get(h.StartKeepalived(shadowKeepalived(i)))(t)
		pair = append(pair, k)
	}
	awaitN1 := func() lab.Instant {
		awaitOwner(t, w, shadowVIP4, hosts[0])
		awaitOwner(t, w, shadowVIP6, hosts[0])
		return lab.Now()
	}
	var times shadowTimes
	times.begun = awaitN1() // the VIPs must be up before the shadow nodes start
	before := hostState(t, hosts[2])
	takeoversBefore := takeovers(t, pair[1])
	for _, n := range nodes {
		must.Do(t, n.start())
	}
	nodes[0].awaitStatus(t, "n1", "n1 (this host, on eth0)")
	nodes[2].awaitStatus(t, "n1", "10.0.0.1")
	pause(3 * time.Second) // lets every shadow node sample at least twice with n1 as the predicted owner

	times.stopping = lab.Now()
	must.Do(t, pair[0].Stop(10*time.Second))
	times.stopped = lab.Now()
	nodes[1].awaitStatus(t, "", "n2 (this host, on eth0)")
	nodes[2].awaitStatus(t, "n1", "10.0.0.2")
	if got := hostState(t, hosts[2]); got != before {
		t.Errorf("the shadow node changed the network configuration of n3 (-before +after):\n%s", cmp.Diff(before, got))
	}
	pause(time.Second)
	times.restarted = lab.Now()
	k := must.Get(hosts[0].StartKeepalived(shadowKeepalived(0)))(t)
	nodes[0].awaitStatus(t, "n1", "n1 (this host, on eth0)")
	nodes[2].awaitStatus(t, "n1", "10.0.0.1")
	times.returned = awaitN1()
	pause(time.Second)
	times.ended = lab.Now()
	// n2 takes over once in each address family, unless a keepalived has stalled.
	if n := takeovers(t, pair[1]) - takeoversBefore; n > 2 {
		retry("the keepalived on n2 became the master %d times, want 2", n)
		times.stalled = true
	}

	reports := make([]shadow.GroupReport, len(nodes))
	for i, n := range slices.Backward(nodes) { // n1 last, because a stopping node hands over its predicted groups
		reports[i] = n.stop(t)
	}
	must.Do(t, errors.Join(k.Stop(10*time.Second), pair[1].Stop(10*time.Second)))
	if got := hostState(t, hosts[2]); got != before {
		t.Errorf("the shadow node changed the network configuration of n3 (-before +after):\n%s", cmp.Diff(before, got))
	}
	checkOnlyKeepalivedSent(t, w, sent, times)
	if m == standalone {
		sent.checkSilent(t, "n3")
	}
	checkReports(t, retry, m, reports)
}

// checkReports checks that the shadow nodes' reports describe what happened.
func checkReports(t *testing.T, retry eventually.RetryFunc, m mode, reports []shadow.GroupReport) {
	t.Helper()
	moves := []string{"n1", "n2", "n1"}
	if m == standalone { // a standalone router cannot map addresses to node names
		moves = []string{"10.0.0.1", "10.0.0.2", "10.0.0.1"}
	}
	for i, r := range reports {
		t.Logf("n%d: agreed %gs, differed %gs, no owner %gs; changes %+v; decisions %+v",
			i+1, r.AgreedMS/1000, r.DifferedMS/1000, r.NobodyMS/1000, r.Changes, r.Decisions)
		// VRRP allows an overlap until the next advert.
		tooLong := func(b shadow.Overlap) bool { return b.Until.Sub(b.At) > time.Second }
		if r.AgreedMS < 1000 || slices.ContainsFunc(r.Overlaps, tooLong) || r.Verdict != "agreed" {
			retry("report of n%d: agreed for %g ms, overlaps %v, verdict %q; want at least 1000 ms, none over 1s, \"agreed\"",
				i+1, r.AgreedMS, r.Overlaps, r.Verdict)
		}
		var seen []string
		for _, c := range r.Changes {
			// Skip the moments during a handover when both hosts hold the VIPs.
			if c.To != "" && !strings.Contains(c.To, " and n") && !strings.Contains(c.To, ") and ") {
				seen = append(seen, c.To)
			}
		}
		for i := 1; i < len(seen); { // one address family may change its owner before the other
			if host, _, _ := strings.Cut(seen[i-1], " ("); strings.Contains(seen[i], host) {
				seen = slices.Delete(seen, i-1, i)
			} else {
				i++
			}
		}
		want := slices.Clone(moves)
		switch i {
		case 0:
			want[0] = "n1 (this host"
			want[2] = "n1 (this host"
		case 1:
			want[1] = "n2 (this host"
		}
		if len(seen) != 3 || !strings.Contains(seen[0], want[0]) || !strings.Contains(seen[1], want[1]) ||
			!strings.Contains(seen[2], want[2]) {
			retry("report of n%d: the sequence of actual owners = %q, want %q", i+1, seen, want)
		}
		// Among standalone routers, only the one on n1 knows that it would have kept the VIPs.
		// Samples are a second apart, and one of them can fall between keepalived's transition and
		// the shadow node's.
		wantDifference := m == cluster || i == 0
		hasDifference := slices.ContainsFunc(r.Differences, func(d shadow.Difference) bool {
			return d.PredictedOwner == "n1" && strings.Contains(d.ActualOwner, moves[1])
		})
		if wantDifference != (r.DifferedMS > 1100) || wantDifference != hasDifference {
			retry("report of n%d: differed for over 1100 ms = %v (%g ms), predicted n1 while n2 served = %v; "+
				"want both %v; differences: %+v",
				i+1, r.DifferedMS > 1100, r.DifferedMS, hasDifference, wantDifference, r.Differences)
		}
	}
}

// takeovers returns how often the instances of a keepalived have become the master, by its own log.
func takeovers(t *testing.T, keepalived *lab.Process) int {
	t.Helper()
	return strings.Count(string(must.Get(os.ReadFile(keepalived.Log))(t)), "Entering MASTER STATE")
}

// shadowTimes records when the steps of a shadow test took place.
type shadowTimes struct {
	begun             lab.Instant // n1 alone served the VIPs
	stopping, stopped lab.Instant // before and after the keepalived on n1 was stopped
	restarted         lab.Instant // before it was started again
	returned          lab.Instant // n1 alone served the VIPs again
	ended             lab.Instant // before all processes were stopped
	stalled           bool        // the keepalived on n2 has also taken over at another time
}

// mayServe reports whether the host's keepalived may have held the VIPs at the given time.
func (s shadowTimes) mayServe(host string, at lab.Instant) bool {
	switch host {
	case "n1":
		return at < s.stopped || at > s.restarted
	case "n2":
		return s.stalled || at < s.begun || at > s.stopping && at < s.returned || at > s.ended
	}
	return false
}

// checkOnlyKeepalivedSent checks that every advert and every claim comes from a keepalived that
// holds the VIPs.
func checkOnlyKeepalivedSent(t *testing.T, w *wire, sent *sentFrames, times shadowTimes) {
	t.Helper()
	mayServe := times.mayServe
	priorities := map[string]uint8{"n1": 150, "n2": 100}
	adverts := w.advertsBetween(51, 0, lab.Now())
	if len(adverts) < 10 {
		t.Errorf("captured %d adverts, want at least 10", len(adverts))
	}
	for _, s := range adverts {
		if p := uint8(s.advert.Priority); !mayServe(s.host, s.at) || p != 0 && p != priorities[s.host] {
			t.Errorf("captured an advert that cannot be from keepalived, want none from shadow nodes: %v", s)
		}
	}
	for _, vip := range []netip.Prefix{shadowVIP4, shadowVIP6} {
		probes := w.probesBetween(vip.Addr(), 0, lab.Now())
		for _, q := range probes {
			if i := slices.IndexFunc(q.by, func(h string) bool { return !mayServe(h, q.at) }); i >= 0 {
				t.Errorf("%s replied to a probe for %s while its keepalived did not hold that VIP", q.by[i], vip)
			}
		}
	}
	sent.mu.Lock()
	defer sent.mu.Unlock()
	if len(sent.claims) == 0 {
		t.Error("captured no frame that claims a VIP, want at least those of keepalived")
	}
	for _, c := range sent.claims {
		if c.probe || !mayServe(c.host, c.at) {
			t.Errorf("%s sent a frame for a VIP that cannot be from its keepalived (probe: %t): %x",
				c.host, c.probe, c.frame)
		}
	}
}

func shadowKeepalived(i int) lab.KeepalivedOptions {
	return lab.KeepalivedOptions{
		Priority: 150 - 50*i,
		VRID:     51,
		Interval: time.Second,
		VIPs:     []netip.Prefix{shadowVIP4, shadowVIP6},
	}
}

// hostState returns a host's complete network configuration as text.
func hostState(t *testing.T, h *lab.Host) string {
	t.Helper()
	var all strings.Builder
	for _, args := range [][]string{
		{"address"},
		{"-d", "link"},
		{"route", "show", "table", "all"},
		{"-6", "route", "show", "table", "all"},
		{"rule"},
		{"-6", "rule"},
	} {
		// Ignore stderr, where ip complains about namespaces that other tests delete meanwhile.
		out, err := exec.Command("ip", append([]string{"-n", h.Namespace()}, args...)...).Output()
		if err != nil {
			t.Fatalf("ip %v: %v", args, err)
		}
		all.Write(out)
	}
	return all.String()
}

// A shadowNode is a process that runs `quorate shadow`.
type shadowNode struct {
	*node
	report string
}

func shadowNodes(t *testing.T, l *lab.Lab, m mode, hosts []*lab.Host) []*shadowNode {
	t.Helper()
	binary := must.Get(build())(t)
	key := filepath.Join(l.Dir(), "cluster.key")
	must.Do(t, exec.Command(binary, "keygen", "--out", key).Run())
	var out []*shadowNode
	for i, h := range hosts {
		base := filepath.Join(l.Dir(), h.Name)
		text := fmt.Sprintf("node: %s\nsocket: %s.sock\nlog: {level: debug}\n", h.Name, base)
		group := "vips:\n  web:\n    addresses: [" + shadowVIP4.String() + ", " + shadowVIP6.String() +
			"]\n    interface: eth0\n"
		if m == standalone {
			text += "election: vrrp\n" + group + fmt.Sprintf("    vrrp: {id: 51, priority: %d}\n", 150-50*i)
		} else {
			text += fmt.Sprintf("cluster: prod\naddress: %s:7950\npeers: [%s]\nkey_file: %s\ndata_dir: %s\nhttp: %s:7951\n",
				h.IPv4, strings.Join(peerAddresses(hosts), ", "), key, base, h.IPv4) + group +
				// With preempt, the choice returns to n1 if its shadow starts late or stalls.
				"    placement: priority\n    preempt: true\n    priority: {n1: 150, n2: 100, n3: 0}\n    vrrp: {id: 51}\n"
		}
		n := &shadowNode{&node{host: h, binary: binary, config: base + ".yaml", socket: base + ".sock.shadow"},
			base + ".report"}
		must.Do(t, os.WriteFile(n.config, []byte(text), 0o644))
		out = append(out, n)
	}
	return out
}

func (n *shadowNode) start() (err error) {
	n.proc, err = n.host.Start(lab.Command{Name: "shadow", Nice: lab.PackagedNice, Args: []string{
		"sh", "-c", fmt.Sprintf("exec %s shadow --config %s --json > %s", n.binary, n.config, n.report)}})
	return err
}

// awaitStatus waits until the shadow node reports the given predicted and actual owners. An empty
// predicted owner is not checked.
func (n *shadowNode) awaitStatus(t *testing.T, predicted, actual string) {
	t.Helper()
	until(t, fmt.Sprintf("the shadow node on %s reports the actual owner %q and the predicted owner %q",
		n.host.Name, actual, predicted),
		20*time.Second, func() bool {
			var st struct {
				Shadow  bool
				Cluster string
				VIPs    []struct{ Owner, Really string }
			}
			if err := lab.GetJSON(t.Context(), n.socket, "/v1/status", &st); err != nil || len(st.VIPs) == 0 {
				if !n.proc.Running() {
					log, _ := os.ReadFile(n.proc.Log)
					t.Fatalf("the shadow node on %s has exited unexpectedly; its log:\n%s", n.host.Name, log)
				}
				return false
			}
			if !st.Shadow || st.Cluster != "" && st.Cluster != "prod-shadow" {
				t.Fatalf("status of %s = %+v, want Shadow set, and the cluster name empty or prod-shadow",
					n.host.Name, st)
			}
			v := st.VIPs[0]
			return strings.Contains(v.Really, actual) &&
				(predicted == "" || v.Owner == predicted ||
					v.Owner == "" && st.Cluster == "" && n.host.Name != predicted)
		})
}

// stop stops the shadow node, and returns its report for the group.
func (n *shadowNode) stop(t *testing.T) shadow.GroupReport {
	t.Helper()
	must.Do(t, n.proc.Stop(15*time.Second))
	checkNoPanic(t, n.proc)
	text := must.Get(os.ReadFile(n.report))(t)
	var r shadow.Report
	must.Do(t, json.Unmarshal(text, &r))
	if len(r.Groups) != 1 || r.Node != n.host.Name {
		t.Fatalf("report of %s = %s, want that node name and exactly one group", n.host.Name, text)
	}
	return r.Groups[0]
}

// A claim is a frame that announces, uses or probes for one of the VIPs.
type claim struct {
	host  string
	at    lab.Instant
	probe bool
	frame []byte
}

// sentFrames records the frames that the hosts sent.
type sentFrames struct {
	mu     sync.Mutex
	claims []claim
	others map[string][]byte // by host: the first frame that is not ARP, IGMP, ICMPv6 or MLD
}

func recordSent(t *testing.T, hosts []*lab.Host) *sentFrames {
	t.Helper()
	s := &sentFrames{others: map[string][]byte{}}
	for _, h := range hosts {
		must.Get(h.Capture(nil, func(frame []byte, at lab.Instant) { s.record(h.Name, frame, at) }))(t)
	}
	return s
}

func (s *sentFrames) record(host string, frame []byte, at lab.Instant) {
	if len(frame) < etherLen+28 {
		return
	}
	body := frame[etherLen:]
	routine := false
	claims := false
	probe := false
	addr := func(b []byte) netip.Addr { a, _ := netip.AddrFromSlice(b); return a }
	switch binary.BigEndian.Uint16(frame[12:]) {
	case unix.ETH_P_ARP:
		claims = addr(body[14:18]) == shadowVIP4.Addr()
		probe = !claims && addr(body[24:28]) == shadowVIP4.Addr()
		routine = true // the kernel's own requests, and its replies to the probing host
	case unix.ETH_P_IP:
		claims = addr(body[12:16]) == shadowVIP4.Addr()
		routine = body[9] == unix.IPPROTO_IGMP
	case unix.ETH_P_IPV6:
		if len(body) < 64 {
			return
		}
		claims = addr(body[8:24]) == shadowVIP6.Addr()
		if body[6] == unix.IPPROTO_ICMPV6 {
			const solicitation, advertisement = 135, 136
			target := addr(body[48:64]) == shadowVIP6.Addr()
			claims = claims || target && body[40] == advertisement
			probe = target && body[40] == solicitation
		}
		routine = body[6] == unix.IPPROTO_ICMPV6 || body[6] == 0 // MLD follows a hop-by-hop options header
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if claims || probe {
		s.claims = append(s.claims, claim{host, at, probe, slices.Clone(frame)})
	}
	if !routine && s.others[host] == nil {
		s.others[host] = slices.Clone(frame)
	}
}

// checkSilent checks that the host sent nothing except ARP, ICMPv6 and multicast membership
// reports.
func (s *sentFrames) checkSilent(t *testing.T, host string) {
	t.Helper()
	s.mu.Lock()
	defer s.mu.Unlock()
	if f := s.others[host]; f != nil {
		t.Errorf("%s sent the frame %x, want only ARP, ICMPv6 and multicast membership reports", host, f)
	}
}

// awaitOwner waits until only want has served a VIP for a while.
func awaitOwner(t *testing.T, w *wire, vip netip.Prefix, want *lab.Host) {
	t.Helper()
	began := lab.Now()
	until(t, "only "+want.Name+" serves "+vip.String(), 15*time.Second, func() bool {
		probes := w.probesBetween(vip.Addr(), lab.Now().Add(-settleTime), lab.Now())
		return len(probes) > 0 && !slices.ContainsFunc(probes, func(p probe) bool {
			return !slices.Equal(p.by, []string{want.Name})
		})
	})
	t.Logf("only %s serves %s after %v", want.Name, vip, lab.Now().Sub(began).Round(time.Millisecond))
}
