package lab

import (
	"errors"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/vishvananda/netlink"

	"github.com/quorate/quorate/tests/testutil/eventually"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/tier"
)

var testVIP = netip.MustParsePrefix("10.0.0.200/24")

func TestFaults_atPort(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	l := NewForTest(t)
	a := addHost(t, l, "a", 1)
	judge := addHost(t, l, "judge", 12)
	user := addHost(t, l, "user", 13)
	must.Do(t, a.ServeEcho())
	p4 := must.Get(judge.StartProbe(a.IPv4, DefaultPeriod, 0))(t)
	p6 := must.Get(judge.StartProbe(a.IPv6, DefaultPeriod, 1))(t)
	c4 := must.Get(user.StartClient(a.IPv4, DefaultPeriod))(t)
	c6 := must.Get(user.StartClient(a.IPv6, DefaultPeriod))(t)

	observers := map[string]func() Trace{
		"the ARP probe":   p4.Trace,
		"the NDP probe":   p6.Trace,
		"the IPv4 client": c4.Trace,
		"the IPv6 client": c6.Trace,
	}
	expectReplies := func(when string) {
		t.Helper()
		since := Now()
		for name, tr := range observers {
			waitUntil(t, name+" gets a reply "+when, 10*time.Second, func() bool { return tr().HasReplySince(since) })
		}
	}
	expectNoReplies := func(when string) {
		t.Helper()
		for name, tr := range observers {
			checkNoReplies(t, name+" "+when, tr)
		}
	}
	expectReplies("before any fault")

	must.Do(t, a.Isolate())
	expectNoReplies("after Isolate")
	if !hasCarrier(t, a) {
		t.Error("the host has no carrier after Isolate, want the carrier to stay up")
	}
	must.Do(t, a.ClearLoss())
	expectReplies("after ClearLoss")

	must.Do(t, a.IsolateOneWay(Inbound))
	expectNoReplies("after IsolateOneWay(Inbound)")
	must.Do(t, a.IsolateOneWay(Outbound))
	expectNoReplies("after IsolateOneWay(Outbound)")
	must.Do(t, a.ClearLoss())
	must.Do(t, a.ClearLoss())
	expectReplies("after two calls of ClearLoss")

	must.Do(t, a.SetLoss(50))
	since := Now()
	waitUntil(t, "the ARP probe has sent 200 requests", 10*time.Second, func() bool {
		return len(p4.Trace().Between(since, Now()).Requests) >= 200
	})
	// Requests and replies each get through half the time, so about 50 of 200 are answered.
	last := p4.TraceBetween(since, Now()).Requests[199]
	if got := len(p4.TraceBetween(since, last).Replies); got < 10 || got > 120 {
		t.Errorf("after SetLoss(50), %d of 200 requests got a reply, want 10 to 120", got)
	}
	if err := a.SetLoss(101); err == nil {
		t.Error("SetLoss(101) = nil, want an error")
	}
	must.Do(t, a.ClearLoss())
	expectReplies("after the packet loss has ended")

	must.Do(t, a.Unplug())
	waitUntil(t, "the host has no carrier after Unplug", 5*time.Second, func() bool { return !hasCarrier(t, a) })
	expectNoReplies("after Unplug")
	must.Do(t, a.Replug())
	waitUntil(t, "the host has carrier after Replug", 5*time.Second, func() bool { return hasCarrier(t, a) })
	expectReplies("after Replug")

	must.Do(t, l.Partition(a, judge))
	checkNoReplies(t, "the client outside the partition", c4.Trace)
	since = Now()
	waitUntil(t, "the probe inside the partition gets a reply", 5*time.Second, func() bool {
		return p4.Trace().HasReplySince(since)
	})
	must.Do(t, l.Heal())
	expectReplies("after Heal")

	must.Do(t, l.Block(a, user))
	must.Do(t, l.Block(a, user))
	checkNoReplies(t, "the blocked client", c4.Trace)
	since = Now()
	waitUntil(t, "the probe gets a reply while the client is blocked", 5*time.Second, func() bool {
		return p4.Trace().HasReplySince(since)
	})
	must.Do(t, l.Unblock(a, user))
	checkNoReplies(t, "the client that was blocked twice and unblocked once", c4.Trace)
	must.Do(t, l.Unblock(a, user))
	if err := l.Unblock(a, user); err == nil {
		t.Error("Unblock of a pair that is not blocked = nil, want an error")
	}
	expectReplies("after Unblock")

	for _, reply := range p4.Trace().Replies {
		if reply.MAC != a.MAC || reply.Host != "a" || reply.Seq < 0 {
			t.Fatalf("the probe recorded the reply %+v, want host a, MAC %v and a matching request", reply, a.MAC)
		}
	}
	for _, p := range []*Probe{p4, p6} {
		must.Do(t, p.Err())
	}
}

func hasCarrier(t *testing.T, h *Host) (up bool) {
	t.Helper()
	must.Do(t, h.Do(func() error {
		ifi, err := net.InterfaceByName("eth0")
		if err == nil {
			up = ifi.Flags&net.FlagRunning != 0
		}
		return err
	}))
	return up
}

// TestJudge_seesDuplicateAddress checks the simplest case of two owners: two hosts configured with
// the same address.
func TestJudge_seesDuplicateAddress(t *testing.T) {
	tier.Long(t)
	l := NewForTest(t)
	a := addHost(t, l, "a", 1)
	b := addHost(t, l, "b", 2)
	judge := addHost(t, l, "judge", 12)
	vip6 := netip.MustParsePrefix("2001:db8::200/64")
	p4 := must.Get(judge.StartProbe(testVIP.Addr(), DefaultPeriod, 0))(t)
	p6 := must.Get(judge.StartProbe(vip6.Addr(), DefaultPeriod, 0))(t)
	changeVIPs := func(h *Host, verb string) {
		t.Helper()
		must.Do(t, run("ip", "-n", h.Namespace(), "addr", verb, testVIP.String(), "dev", "eth0"))
		must.Do(t, run("ip", "-n", h.Namespace(), "addr", verb, vip6.String(), "dev", "eth0", "nodad"))
	}
	changeVIPs(a, "replace")
	waitUntil(t, "both probes have more than 20 replies from host a", 5*time.Second, func() bool {
		return len(p4.Trace().Replies) > 20 && len(p6.Trace().Replies) > 20
	})
	if got := Overlaps([]Trace{p4.Trace()}); len(got) != 0 {
		t.Errorf("with one owner, Overlaps() = %v, want none", got)
	}
	changeVIPs(b, "replace")
	waitUntil(t, "both probes have seen two owners for 150 ms", 5*time.Second, func() bool {
		overlap4 := TotalLength(Overlaps([]Trace{p4.Trace()}))
		overlap6 := TotalLength(Overlaps([]Trace{p6.Trace()}))
		return min(overlap4, overlap6) >= 150*time.Millisecond
	})
	changeVIPs(a, "del")
	for name, p := range map[string]*Probe{"ARP": p4, "NDP": p6} {
		since := Now()
		waitUntil(t, "host b replies to the "+name+" probe", 5*time.Second, func() bool {
			return p.Trace().HasReplySince(since)
		})
		tr := p.Trace()
		if got := TotalLength(Overlaps([]Trace{tr})); got < 150*time.Millisecond {
			t.Errorf("the %s probe saw two owners for %v, want at least 150ms; owners: %v",
				name, got, Owners(tr.Replies, 0, Now()))
		}
		must.Do(t, p.Err())
	}
}

// TestJudge_seesHandOvers checks that handovers made by two consecutive system calls are never
// reported as two owners.
func TestJudge_seesHandOvers(t *testing.T) {
	tier.Long(t)
	l := NewForTest(t)
	hosts := [2]*Host{addHost(t, l, "a", 1), addHost(t, l, "b", 2)}
	judge := addHost(t, l, "judge", 12)
	p := must.Get(judge.StartProbe(testVIP.Addr(), DefaultPeriod, 0))(t)
	addr := must.Get(netlink.ParseAddr(testVIP.String()))(t)
	link := func(h *Host) netlink.Link {
		return &netlink.Device{LinkAttrs: netlink.LinkAttrs{Name: "eth0", Index: h.ifi.Index}}
	}
	must.Do(t, hosts[0].nl.AddrAdd(link(hosts[0]), addr))
	for n := range 50 {
		old := hosts[n%2]
		next := hosts[(n+1)%2]
		since := Now()
		waitUntil(t, "host "+old.Name+" replies to the probe", 5*time.Second, func() bool {
			return p.Trace().HasReplySince(since)
		})
		time.Sleep(20*time.Millisecond + time.Duration(n)*100*time.Microsecond)
		must.Do(t, old.nl.AddrDel(link(old), addr))
		must.Do(t, next.nl.AddrAdd(link(next), addr))
	}
	must.Do(t, p.Err())
	tr := p.Trace()
	if got := Overlaps([]Trace{tr}); len(got) != 0 {
		t.Errorf("after 50 clean handovers, Overlaps() = %v, want none", got)
	}
	if got := Owners(tr.Replies, 0, Now()); len(got) < 50 {
		t.Errorf("after 50 handovers, Owners() has %d entries, want at least 50", len(got))
	}
}

// TestStepWallClock steps the wall clock of one process forward and back. The boot clock of that
// process, and the clocks of other processes, must be unaffected.
func TestStepWallClock(t *testing.T) {
	tier.Long(t)
	l := NewForTest(t)
	self := must.Get(os.Executable())(t)
	p := must.Get(addHost(t, l, "a", 1).Start(Command{
		Name: "time",
		Args: []string{self},
		Env:  []string{printTimeEnv + "=1"},
	}))(t)
	lastPrinted := func() (wall time.Time, monotonic Instant) {
		lines := strings.Fields(readLog(t, p))
		if len(lines) < 2 {
			return wall, 0
		}
		unix, err1 := strconv.ParseInt(lines[len(lines)/2*2-2], 10, 64)
		boot, err2 := strconv.ParseInt(lines[len(lines)/2*2-1], 10, 64)
		must.Do(t, errors.Join(err1, err2))
		return time.Unix(unix, 0), Instant(boot)
	}
	for _, by := range []time.Duration{0, 40 * time.Hour, 10 * time.Hour, -50 * time.Hour} {
		err := p.StepWallClock(by)
		if errors.Is(err, ErrNoClockStep) {
			t.Skip(err)
		}
		must.Do(t, err)
		want := map[time.Duration]time.Duration{
			0:               0,
			40 * time.Hour:  40 * time.Hour,
			10 * time.Hour:  50 * time.Hour,
			-50 * time.Hour: 0,
		}[by]
		waitUntil(t, "the wall clock of the process is "+want.String()+" ahead", 5*time.Second, func() bool {
			wall, boot := lastPrinted()
			ahead := time.Until(wall)
			return ahead > want-time.Minute && ahead < want+time.Minute && Now().Sub(boot) < time.Minute
		})
	}
	must.Do(t, p.Kill())
	must.Do(t, p.StepWallClock(time.Hour))
}

func TestProcess(t *testing.T) {
	tier.Long(t)
	l := NewForTest(t)
	a := addHost(t, l, "a", 1)
	runAndRead := func(c Command) string {
		t.Helper()
		p := must.Get(a.Start(c))(t)
		must.Do(t, p.Wait(10*time.Second))
		out := must.Get(os.ReadFile(p.Log))(t)
		return strings.TrimSpace(string(out))
	}
	link := []string{"readlink", "/proc/self/ns/net", "/proc/self/ns/mnt"}
	mine := must.Get(exec.Command(link[0], link[1:]...).Output())(t)
	own := strings.Fields(string(mine))
	plain := strings.Fields(runAndRead(Command{Name: "plain", Args: link}))
	apart := strings.Fields(runAndRead(Command{Name: "apart", Args: link, PrivateMounts: true}))
	if plain[0] == own[0] || plain[1] != own[1] {
		t.Errorf("a process has the namespaces %v and the test has %v, want different net and equal mnt", plain, own)
	}
	if apart[0] != plain[0] || apart[1] == own[1] {
		t.Errorf("a process with PrivateMounts has the namespaces %v, want %s and a mount namespace other than %s",
			apart, plain[0], own[1])
	}

	// One of the shell's children leaves the process group. Signals must still reach it.
	const script = "setsid sleep 1000 & sleep 1000 & wait"
	p := must.Get(a.Start(Command{Name: "family", Args: []string{"sh", "-c", script}}))(t)
	waitUntil(t, "the shell has two children, one of them outside its process group", 5*time.Second, func() bool {
		return len(descendants(p.Pid())) == 2 && len(p.escapedDescendants()) == 1
	})
	family := append(descendants(p.Pid()), p.Pid())
	states := func() string {
		var s strings.Builder
		for _, pid := range family {
			s.WriteString(processState(pid))
		}
		return s.String()
	}
	must.Do(t, p.Freeze())
	waitUntil(t, "all three processes are stopped after Freeze", 5*time.Second, func() bool {
		return states() == "TTT"
	})
	must.Do(t, p.Thaw())
	waitUntil(t, "no process is stopped after Thaw", 5*time.Second, func() bool {
		return !strings.Contains(states(), "T")
	})
	must.Do(t, p.Freeze())
	must.Do(t, p.Kill())
	waitUntil(t, "all processes have exited after Kill", 5*time.Second, func() bool {
		return strings.Trim(states(), "-Z") == ""
	})
	must.Do(t, p.Kill())
	must.Do(t, p.Stop(time.Second))
}

// processState returns the state letter from /proc/PID/stat, or "-" if there is no such process.
func processState(pid int) string {
	data, err := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/stat")
	if err != nil {
		return "-"
	}
	_, rest, _ := strings.Cut(string(data), ") ")
	return rest[:1]
}

var waitUntil = eventually.True

func addHost(t *testing.T, l *Lab, name string, n int) *Host {
	t.Helper()
	return must.Get(l.AddHost(name, n))(t)
}

// checkNoReplies waits until an observer has sent 30 more requests, and checks that none got a
// reply.
func checkNoReplies(t *testing.T, observer string, tr func() Trace) {
	t.Helper()
	since := Now().Add(50 * time.Millisecond) // frames in flight may still arrive
	waitUntil(t, observer+" has sent 30 requests", 10*time.Second, func() bool {
		sent := tr().Requests
		return len(sent) > 30 && sent[len(sent)-30] > since
	})
	if tr().HasReplySince(since) {
		t.Errorf("%s got a reply, want none", observer)
	}
}

// readLog returns everything that a process has logged so far, including its earlier runs.
func readLog(t *testing.T, p *Process) string {
	t.Helper()
	b := must.Get(os.ReadFile(p.Log))(t)
	return string(b)
}
