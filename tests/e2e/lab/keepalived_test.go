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

// A keepalivedPair is two instances of the system's keepalived, with priorities 150 and 100.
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
		// Start k2 only once k1 is the master, so that k2 has no reason to take over.
		waitUntil(t, "k1 holds the VIP", 15*time.Second, func() bool { return k.latestOwner() == "k1" })
	}
	// A stall of k1 makes k2 take over for a moment.
	waitUntil(t, "k2 stays in the Backup state for a second", time.Second, func() bool {
		from := Now()
		time.Sleep(time.Second)
		return !k.watches[1].WasActive(from, Now())
	})
	if !k.watches[0].WasActive(0, Now()) {
		t.Error("WasActive() for the keepalived master = false, want true")
	}
	return k
}

// latestOwner returns the name of the host that sent the latest reply.
func (k *keepalivedPair) latestOwner() string {
	if a := k.probe.Trace().Replies; len(a) > 0 {
		return a[len(a)-1].Host
	}
	return ""
}

// waitForSplitBrain waits until the probe has seen two owners for two seconds since from.
func (k *keepalivedPair) waitForSplitBrain(t *testing.T, why string, from Instant) {
	t.Helper()
	waitUntil(t, "the probe has seen two owners for 2 s because "+why, 3*time.Second, func() bool {
		time.Sleep(100 * time.Millisecond)
		return TotalLength(Overlaps([]Trace{k.probe.TraceBetween(from, Now())})) > 2*time.Second
	})
}

// verdict logs and returns the time with two owners and the outage since from.
func (k *keepalivedPair) verdict(t *testing.T, row string, from Instant) (two, outage time.Duration) {
	t.Helper()
	must.Do(t, k.probe.Err())
	to := Now()
	tr := k.probe.Trace().Between(from, to)
	two = TotalLength(Overlaps([]Trace{tr}))
	outage = Outage(tr.Replies, from, to).Length()
	t.Logf("keepalived, %s: outage %v, client outage %v, two owners %v, %d announcements, longest probe gap %v",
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
		t.Parallel()
		k := startPair(t, 100*time.Millisecond)
		from := Now()
		must.Do(t, k.procs[0].Kill())
		k.waitForSplitBrain(t, "the killed master's VIP remains", from)
		k.verdict(t, "kill -9", from)
	})
	t.Run("freeze", func(t *testing.T) {
		t.Parallel()
		k := startPair(t, 100*time.Millisecond)
		from := Now()
		must.Do(t, k.procs[0].Freeze())
		k.waitForSplitBrain(t, "the frozen master's kernel keeps replying", from)
		must.Do(t, k.procs[0].Thaw())
		thawed := Now()
		waitUntil(t, "only k1 has replied for a second after the thaw", 5*time.Second, func() bool {
			now := Now()
			return now.Sub(thawed) > time.Second &&
				slices.Equal(Owners(k.probe.TraceBetween(now.Add(-time.Second), now).Replies, 0, now), []string{"k1"})
		})
		k.verdict(t, "frozen and thawed", from)
	})
	t.Run("partition and heal", func(t *testing.T) {
		t.Parallel()
		k := startPair(t, time.Second)
		// Both own the VIP until one receives an advert from the other. By chance, that can be too
		// soon for the probe to notice.
		waitUntil(t, "an outage of 1 s is followed by two owners", eventually.Slack, func() bool {
			from := Now()
			must.Do(t, k.hosts[0].Isolate())
			waitUntil(t, "k2 takes over", 5*time.Second, func() bool { return k.latestOwner() == "k2" })
			must.Do(t, k.hosts[0].ClearLoss())
			time.Sleep(2500 * time.Millisecond)
			two, outage := k.verdict(t, "partitioned and healed", from)
			if two == 0 || outage < time.Second {
				eventually.RecordRetry(t, "an outage of %v was followed by %v with two owners", outage, two)
				return false
			}
			return true
		})
	})
	t.Run("pull, clean stop", func(t *testing.T) {
		t.Parallel()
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
	k.verdict(t, "unplugged for 2 s", from)
	waitUntil(t, "k1 holds the VIP after it was replugged", 5*time.Second, func() bool {
		return k.latestOwner() == "k1"
	})
	from = Now()
	must.Do(t, k.procs[0].Stop(eventually.Slack))
	waitUntil(t, "k2 holds the VIP after the clean stop of k1", 5*time.Second, func() bool {
		return k.latestOwner() == "k2"
	})
	time.Sleep(time.Second)
	// keepalived has no fence, so a stall while it stops does cause two owners.
	if two, _ := k.verdict(t, "clean stop", from); two != 0 {
		retry("after a clean stop of keepalived, the VIP had two owners for %v, want never", two)
	}
}
