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

	observers := map[string]func() Trace{"ARP": p4.Trace, "NDP": p6.Trace, "UDP4": c4.Trace, "UDP6": c6.Trace}
	allAnswer := func(when string) {
		t.Helper()
		since := Now()
		for name, tr := range observers {
			until(t, name+" is answered "+when, 10*time.Second, func() bool { return tr().HasReplySince(since) })
		}
	}
	noneAnswers := func(when string) {
		t.Helper()
		for name, tr := range observers {
			silent(t, name+" "+when, tr)
		}
	}
	allAnswer("at first")

	must.Do(t, a.Isolate())
	noneAnswers("in a cut")
	if !carrier(t, a) {
		t.Error("a silent cut took the carrier away")
	}
	must.Do(t, a.ClearLoss())
	allAnswer("after mending")

	must.Do(t, a.IsolateOneWay(Inbound))
	noneAnswers("with frames to the host lost")
	must.Do(t, a.IsolateOneWay(Outbound))
	noneAnswers("with frames from the host lost")
	must.Do(t, a.ClearLoss())
	must.Do(t, a.ClearLoss())
	allAnswer("after mending twice")

	must.Do(t, a.SetLoss(50))
	since := Now()
	until(t, "200 questions", 10*time.Second, func() bool {
		return len(p4.Trace().Between(since, Now()).Requests) >= 200
	})
	// Requests and replies each get through half the time, so about 50 of 200 are answered.
	last := p4.TraceBetween(since, Now()).Requests[199]
	if got := len(p4.TraceBetween(since, last).Replies); got < 10 || got > 120 {
		t.Errorf("with half of the frames lost each way, %d of 200 questions were answered", got)
	}
	if err := a.SetLoss(101); err == nil {
		t.Error("a loss of 101 percent was accepted")
	}
	must.Do(t, a.ClearLoss())
	allAnswer("after a lossy time")

	must.Do(t, a.Unplug())
	until(t, "carrier gone", 5*time.Second, func() bool { return !carrier(t, a) })
	noneAnswers("with the cable out")
	must.Do(t, a.Replug())
	until(t, "carrier back", 5*time.Second, func() bool { return carrier(t, a) })
	allAnswer("after plugging in")

	must.Do(t, l.Partition(a, judge))
	silent(t, "user across a partition", c4.Trace)
	since = Now()
	until(t, "judge inside the partition is answered", 5*time.Second, func() bool { return p4.Trace().HasReplySince(since) })
	must.Do(t, l.Heal())
	allAnswer("after healing")

	must.Do(t, l.Block(a, user))
	must.Do(t, l.Block(a, user))
	silent(t, "user, to whom a's frames are lost", c4.Trace)
	since = Now()
	until(t, "judge is answered beside that", 5*time.Second, func() bool { return p4.Trace().HasReplySince(since) })
	must.Do(t, l.Unblock(a, user))
	silent(t, "user, with one of two blocks undone", c4.Trace)
	must.Do(t, l.Unblock(a, user))
	if err := l.Unblock(a, user); err == nil {
		t.Error("what is not blocked was unblocked")
	}
	allAnswer("after unblocking")

	for _, ans := range p4.Trace().Replies {
		if ans.MAC != a.MAC || ans.Host != "a" || ans.Seq < 0 {
			t.Fatalf("ARP answer %+v: want one of host a (%v) with its question", ans, a.MAC)
		}
	}
	for _, p := range []*Probe{p4, p6} {
		must.Do(t, p.Err())
	}
}

func carrier(t *testing.T, h *Host) (up bool) {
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
	give := func(h *Host, verb string) {
		t.Helper()
		must.Do(t, run("ip", "-n", h.Namespace(), "addr", verb, testVIP.String(), "dev", "eth0"))
		must.Do(t, run("ip", "-n", h.Namespace(), "addr", verb, vip6.String(), "dev", "eth0", "nodad"))
	}
	give(a, "replace")
	until(t, "a answers", 5*time.Second, func() bool {
		return len(p4.Trace().Replies) > 20 && len(p6.Trace().Replies) > 20
	})
	if got := Overlaps([]Trace{p4.Trace()}); len(got) != 0 {
		t.Errorf("one owner: Overlaps = %v", got)
	}
	give(b, "replace")
	until(t, "both probes have seen two owners for 150 ms", 5*time.Second, func() bool {
		return min(TotalLength(Overlaps([]Trace{p4.Trace()})),
			TotalLength(Overlaps([]Trace{p6.Trace()}))) >= 150*time.Millisecond
	})
	give(a, "del")
	for name, p := range map[string]*Probe{"ARP": p4, "NDP": p6} {
		since := Now()
		until(t, name+": b answers", 5*time.Second, func() bool { return p.Trace().HasReplySince(since) })
		tr := p.Trace()
		if got := TotalLength(Overlaps([]Trace{tr})); got < 150*time.Millisecond {
			t.Errorf("%s: %v with two owners, want at least 150ms; owners %v", name, got, Owners(tr.Replies, 0, Now()))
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
		until(t, old.Name+" answers", 5*time.Second, func() bool { return p.Trace().HasReplySince(since) })
		time.Sleep(20*time.Millisecond + time.Duration(n)*100*time.Microsecond)
		must.Do(t, old.nl.AddrDel(link(old), addr))
		must.Do(t, next.nl.AddrAdd(link(next), addr))
	}
	must.Do(t, p.Err())
	tr := p.Trace()
	if got := Overlaps([]Trace{tr}); len(got) != 0 {
		t.Errorf("Overlaps = %v, want none", got)
	}
	if got := Owners(tr.Replies, 0, Now()); len(got) < 50 {
		t.Errorf("%d owners one after the other, want at least 50", len(got))
	}
}

// TestStepWallClock steps the time of day of a process that tells it, ahead and back, while its
// other clock and everybody else's go on as they were.
func TestStepWallClock(t *testing.T) {
	tier.Long(t)
	l := NewForTest(t)
	self := must.Get(os.Executable())(t)
	p := must.Get(addHost(t, l, "a", 1).Start(Command{
		Name: "time",
		Args: []string{self},
		Env:  []string{tellTime + "=1"},
	}))(t)
	told := func() (wall time.Time, monotonic Instant) {
		lines := strings.Fields(output(t, p))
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
		until(t, "the process is "+want.String()+" ahead", 5*time.Second, func() bool {
			wall, boot := told()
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
	inode := func(c Command) string {
		t.Helper()
		p := must.Get(a.Start(c))(t)
		must.Do(t, p.Wait(10*time.Second))
		out := must.Get(os.ReadFile(p.Log))(t)
		return strings.TrimSpace(string(out))
	}
	link := []string{"readlink", "/proc/self/ns/net", "/proc/self/ns/mnt"}
	mine := must.Get(exec.Command(link[0], link[1:]...).Output())(t)
	own := strings.Fields(string(mine))
	plain := strings.Fields(inode(Command{Name: "plain", Args: link}))
	apart := strings.Fields(inode(Command{Name: "apart", Args: link, PrivateMounts: true}))
	if plain[0] == own[0] || plain[1] != own[1] {
		t.Errorf("plain start: namespaces %v, the test's own %v; want another net and the same mnt", plain, own)
	}
	if apart[0] != plain[0] || apart[1] == own[1] {
		t.Errorf("start with own mounts: namespaces %v; want net %s and another mnt than %s", apart, plain[0], own[1])
	}

	// A family: the shell's child leaves the group, and is to be reached all the same.
	p := must.Get(a.Start(Command{Name: "family", Args: []string{"sh", "-c", "setsid sleep 1000 & sleep 1000 & wait"}}))(t)
	until(t, "the family is complete", 5*time.Second, func() bool {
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
	until(t, "all frozen", 5*time.Second, func() bool { return states() == "TTT" })
	must.Do(t, p.Thaw())
	until(t, "all thawed", 5*time.Second, func() bool { return !strings.Contains(states(), "T") })
	must.Do(t, p.Freeze())
	must.Do(t, p.Kill())
	until(t, "all gone", 5*time.Second, func() bool { return strings.Trim(states(), "-Z") == "" })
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

var until = eventually.True

func addHost(t *testing.T, l *Lab, name string, n int) *Host {
	t.Helper()
	return must.Get(l.AddHost(name, n))(t)
}

// silent waits for a stretch in which questions were asked and none was answered.
func silent(t *testing.T, what string, tr func() Trace) {
	t.Helper()
	since := Now().Add(50 * time.Millisecond) // what is on its way may arrive
	until(t, what+": 30 questions", 10*time.Second, func() bool {
		asked := tr().Requests
		return len(asked) > 30 && asked[len(asked)-30] > since
	})
	if tr().HasReplySince(since) {
		t.Errorf("%s: answered all the same", what)
	}
}

// output is what a process has printed so far, in all its lives.
func output(t *testing.T, p *Process) string {
	t.Helper()
	b := must.Get(os.ReadFile(p.Log))(t)
	return string(b)
}
