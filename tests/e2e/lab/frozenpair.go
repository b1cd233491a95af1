package lab

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/tests/testutil/eventually"
)

// PairAdvertInterval is the advert interval in [Cluster.RunFrozenKeepalived]. At this interval
// keepalived fails over about as fast as quorate.
const PairAdvertInterval = 100 * time.Millisecond

// PairHosts names the hosts of [Cluster.RunFrozenKeepalived]. The first is the master.
var PairHosts = []string{"k1", "k2"}

// RunFrozenKeepalived serves the cluster's VIPs from a pair of keepalived hosts, and freezes the
// master's VRRP process for the given duration. It must be called before any node is started. The
// result holds what the cluster's observers recorded. On success, both keepalived instances are
// stopped and the VIPs are free again.
func (c *Cluster) RunFrozenKeepalived(ctx context.Context, duration time.Duration) (res FaultResult, err error) {
	frozen := Fault{Description: "keepalived alone: VRRP process frozen %v, thawed", Duration: duration}
	res = FaultResult{Fault: frozen.Title(), Node: PairHosts[0], Owner: PairHosts[0]}
	var procs []*Process
	for i, name := range PairHosts {
		h, err := c.Lab.AddHost(name, 105+i)
		if err != nil {
			return res, err
		}
		if err := errors.Join(h.ServeEcho(), c.startWatch(h)); err != nil {
			return res, err
		}
		p, err := h.StartKeepalived(KeepalivedOptions{
			Priority: 150 - 50*i,
			VRID:     VRID,
			Interval: PairAdvertInterval,
			VIPs:     c.VIPs(),
		})
		if err != nil {
			return res, err
		}
		procs = append(procs, p)
		// Start the backup only once the master is serving.
		if err := c.waitForResponders(ctx, PairHosts[:1]); err != nil {
			return res, err
		}
	}
	res.Injected = Now()
	signal := func(s unix.Signal) (err error) {
		for _, pid := range descendants(procs[0].Pid()) {
			err = errors.Join(err, kill(pid, s))
		}
		return err
	}
	if err := errors.Join(signal(unix.SIGSTOP), Sleep(ctx, duration), signal(unix.SIGCONT)); err != nil {
		return res, err
	}
	res.Restored = Now()
	if err := c.waitForResponders(ctx, PairHosts[:1]); err != nil {
		return res, err
	}
	if res.Verdict, err = c.Judge(res.Injected.Add(-4*DefaultPeriod), Now()); err != nil {
		return res, err
	}
	res.FinalOwner = PairHosts[0]
	for _, p := range procs {
		if err := p.Stop(stopTimeout); err != nil {
			return res, err
		}
	}
	return res, c.waitForResponders(ctx, nil)
}

// waitForResponders waits until exactly the given hosts have replied to the first probe in the last
// half second.
func (c *Cluster) waitForResponders(ctx context.Context, hosts []string) error {
	const settled = 500 * time.Millisecond
	for deadline := Now().Add(eventually.Slack); ; {
		now := Now()
		got := Owners(c.Probes4[0].TraceBetween(now.Add(-settled), now).Replies, 0, now)
		if slices.Equal(got, hosts) {
			return nil
		}
		if now > deadline {
			return fmt.Errorf("the hosts that reply for %s are %v, want %v; the logs are in %s",
				VIP4.Addr(), got, hosts, c.Lab.dir)
		}
		if err := Sleep(ctx, pollInterval); err != nil {
			return err
		}
	}
}
