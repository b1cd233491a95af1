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

// PairInterval is the time between two adverts of [Cluster.FrozenPair]. With it a keepalived takes over about as soon as quorate does.
const PairAdvertInterval = 100 * time.Millisecond

// PairHosts are the hosts of [Cluster.FrozenPair]. The first one is master.
var PairHosts = []string{"k1", "k2"}

// FrozenPair has two keepalived serve the cluster's addresses, before any of its nodes is started, and freezes the VRRP process of the
// master for a while. The row says what the cluster's own observers saw. In the end the addresses are free again.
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
		p, err := h.StartKeepalived(KeepalivedOptions{Priority: 150 - 50*i, VRID: VRID, Interval: PairAdvertInterval, VIPs: c.vips()})
		if err != nil {
			return res, err
		}
		procs = append(procs, p)
		if err := c.waitForResponders(ctx, PairHosts[:1]); err != nil { // the second one comes when there is a master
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

// answeredBy waits until these hosts, and no others, have answered the first probe for half a second.
func (c *Cluster) waitForResponders(ctx context.Context, hosts []string) error {
	const settled = 500 * time.Millisecond
	for deadline := Now().Add(eventually.Slack); ; {
		now := Now()
		got := Owners(c.Probes4[0].TraceBetween(now.Add(-settled), now).Replies, 0, now)
		if slices.Equal(got, hosts) {
			return nil
		}
		if now > deadline {
			return fmt.Errorf("%v answer for %s, want %v; the logs are in %s", got, VIP4.Addr(), hosts, c.Lab.dir)
		}
		if err := Sleep(ctx, pollInterval); err != nil {
			return err
		}
	}
}
