package lab

import (
	"net/netip"
	"os/exec"
	"slices"
	"testing"
	"time"

	"github.com/quorate/quorate/tests/testutil/eventually"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/tier"
)

// keepalivedPair is two keepalived of the machine's version, 150 and 100, as the
// daemons under test.
type keepalivedPair struct {
	lab     *Lab
	hosts   [2]*Host
	procs   [2]*Process
	watches [2]*VRRPWatch
	probe   *Probe
	client  *Client
}

func startPair(t *testing.T, interval time.Duration) *keepalivedPair {
	t.Helper()
	if _, err := exec.LookPath("keepalived"); err != nil {
		t.Skip("keepalived is not installed (apt-get install keepalived)")
	}
	l := NewForTest(t)
	k := &keepalivedPair{lab: l}
	judge := addHost(t, l, "judge", 12)
	user := addHost(t, l, "user", 13)
	var err error
	k.probe, err = judge.StartProbe(testVIP.Addr(), DefaultPeriod, 0)
	must.Do(t, err)
	k.client, err = user.StartClient(testVIP.Addr(), DefaultPeriod)
	must.Do(t, err)
	for i, name := range []string{"k1", "k2"} {
		h := addHost(t, l, name, i+1)
		must.Do(t, h.ServeEcho())
		k.watches[i], err = h.StartVRRPWatch(testVIP.Addr())
		must.Do(t, err)
		k.procs[i], err = h.StartKeepalived(KeepalivedOptions{
			Priority: 150 - 50*i, VRID: 51, Interval: interval, VIPs: []netip.Prefix{testVIP},
		})
		must.Do(t, err)
		k.hosts[i] = h
		// The second comes when the first is master: it has no reason to act then.
		until(t, "k1 answers", 15*time.Second, func() bool { return k.latest() == "k1" })
	}
	// A stall of k1 makes k2 take over for a moment.
	until(t, "k2 stays in the Backup state for a second", time.Second, func() bool {
		from := Now()
		time.Sleep(time.Second)
		return !k.watches[1].WasActive(from, Now())
	})
	if !k.watches[0].WasActive(0, Now()) {
		t.Error("the watch saw nothing of the master")
	}
	return k
}

// latest names the host of the latest answer.
func (k *keepalivedPair) latest() string {
	if a := k.probe.Trace().Replies; len(a) > 0 {
		return a[len(a)-1].Host
	}
	return ""
}

// split waits until the judge has seen two owners for two seconds since an instant.
func (k *keepalivedPair) split(t *testing.T, why string, from Instant) {
	t.Helper()
	until(t, "two hosts answer: "+why, 3*time.Second, func() bool {
		time.Sleep(100 * time.Millisecond)
		return TotalLength(Overlaps([]Trace{k.probe.TraceBetween(from, Now())})) > 2*time.Second
	})
}

// verdict judges from an instant till now, and logs a row.
func (k *keepalivedPair) verdict(t *testing.T, row string, from Instant) (two, outage time.Duration) {
	t.Helper()
	must.Do(t, k.probe.Err())
	to := Now()
	tr := k.probe.Trace().Between(from, to)
	two = TotalLength(Overlaps([]Trace{tr}))
	outage = Outage(tr.Replies, from, to).Length()
	t.Logf("keepalived, %s: outage %v, client outage %v, two owners %v, %d announcements, longest time without a question %v",
		row, outage, Outage(k.client.Trace().Replies, from, to).Length(), two, len(tr.Announcements),
		LongestProbeGap(tr, from, to).Length())
	return two, outage
}

// TestJudge_seesKeepalivedSplitBrain validates the lab itself. The three faults that are known to
// leave keepalived with two owners (design.md, section 1) must show an overlap, and a clean stop
// must not. The result of replugging a pulled cable is only logged.
func TestJudge_seesKeepalivedSplitBrain(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	t.Run("kill -9", func(t *testing.T) {
		t.Parallel() // they wait most of the time
		k := startPair(t, 100*time.Millisecond)
		from := Now()
		must.Do(t, k.procs[0].Kill())
		k.split(t, "the dead one's address stays", from)
		k.verdict(t, "kill -9", from)
	})
	t.Run("freeze", func(t *testing.T) {
		t.Parallel() // they wait most of the time
		k := startPair(t, 100*time.Millisecond)
		from := Now()
		must.Do(t, k.procs[0].Freeze())
		k.split(t, "the kernel answers for the frozen one", from)
		must.Do(t, k.procs[0].Thaw())
		thawed := Now()
		until(t, "k1 alone answers in the end", 5*time.Second, func() bool {
			now := Now()
			return now.Sub(thawed) > time.Second &&
				slices.Equal(Owners(k.probe.TraceBetween(now.Add(-time.Second), now).Replies, 0, now), []string{"k1"})
		})
		k.verdict(t, "frozen and thawed", from)
	})
	t.Run("cut and mend", func(t *testing.T) {
		t.Parallel() // they wait most of the time
		k := startPair(t, time.Second)
		// Both own the VIP until one receives an advert from the other. By chance, that can be too
		// soon for the probe to notice.
		until(t, "an outage of 1 s is followed by two owners", eventually.Slack, func() bool {
			from := Now()
			must.Do(t, k.hosts[0].Isolate())
			until(t, "k2 takes over", 5*time.Second, func() bool { return k.latest() == "k2" })
			must.Do(t, k.hosts[0].ClearLoss())
			time.Sleep(2500 * time.Millisecond)
			two, outage := k.verdict(t, "cut and mended", from)
			if two == 0 || outage < time.Second {
				eventually.RecordRetry(t, "an outage of %v was followed by %v with two owners", outage, two)
				return false
			}
			return true
		})
	})
	t.Run("pull, clean stop", func(t *testing.T) {
		t.Parallel() // they wait most of the time
		eventually.Passes(t, pullAndStopKeepalived)
	})
}

func pullAndStopKeepalived(t *testing.T, retry eventually.RetryFunc) {
	k := startPair(t, 100*time.Millisecond)
	from := Now()
	must.Do(t, k.hosts[0].Unplug())
	time.Sleep(2 * time.Second)
	must.Do(t, k.hosts[0].Replug())
	time.Sleep(3 * time.Second)
	k.verdict(t, "cable out 2 s and in again", from)
	until(t, "k1 is back", 5*time.Second, func() bool { return k.latest() == "k1" })
	from = Now()
	must.Do(t, k.procs[0].Stop(eventually.Slack))
	until(t, "k2 answers after the clean stop", 5*time.Second, func() bool { return k.latest() == "k2" })
	time.Sleep(time.Second)
	// keepalived has no fence, so a stall while it stops does cause two owners.
	if two, _ := k.verdict(t, "clean stop", from); two != 0 {
		retry("clean stop of keepalived: %v with two owners, want none", two)
	}
}
