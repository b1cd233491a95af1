package main

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os/exec"
	"time"

	"github.com/quorate/quorate/tests/e2e/lab"
)

// nameKeepConnections names quorate with keep_connections_on_failover in tables.
const nameKeepConnections = "quorate, `keep_connections_on_failover: 5s`"

// A pauseContender is a column of the table of pauses.
type pauseContender struct {
	name      string
	advert    time.Duration // keepalived's advert interval; zero for quorate
	groupKeys string        // additional keys of quorate's group
}

var pauseContenders = []pauseContender{
	{name: "keepalived, default", advert: defaultAdvert},
	{name: "keepalived, 80 ms adverts", advert: baseHeartbeat},
	{name: nameQuorate},
	{name: nameKeepConnections, groupKeys: "keep_connections_on_failover: 5s"},
}

// A site is a LAN on which one contender serves the VIP. Its daemons run from a slow disk.
type site struct {
	name    string
	lab     *lab.Lab
	disk    *lab.SlowDisk
	members []member
	client  *lab.Host
	probe   *lab.Probe
	settle  func(context.Context) error // waits until one host has served the VIP for a while
	// awaitDrained waits until no previous owner has connections. It is nil for keepalived.
	awaitDrained func(context.Context) error
}

// A member is a host that can hold the VIP.
type member struct {
	host   *lab.Host
	daemon *lab.Process
}

// startSite starts a contender and waits until it serves the VIP.
func (b *benchmark) startSite(ctx context.Context, c pauseContender) (*site, error) {
	s := &site{name: c.name}
	start := s.startQuorate
	if c.advert > 0 {
		start = s.startKeepalived
	}
	err := start(ctx, b, c)
	if err == nil {
		s.client, err = s.lab.AddHost("talker", 107)
	}
	if err != nil && s.lab != nil {
		err = errors.Join(err, s.lab.Close())
	}
	return s, err
}

func (s *site) startQuorate(ctx context.Context, b *benchmark, c pauseContender) (err error) {
	if s.lab, err = b.newLab(); err != nil {
		return err
	}
	if s.disk, err = s.lab.NewSlowDisk(); err != nil {
		return err
	}
	cluster, err := lab.NewCluster(ctx, s.lab, lab.ClusterOptions{
		Binary:         b.binary,
		Nice:           lab.PackagedNice,
		TimerSlack:     lab.PackagedTimerSlack,
		StablePeriod:   stablePeriod,
		ExtraGroupKeys: c.groupKeys,
		ClientInterval: time.Second, // the lab's UDP client is not evaluated here
	})
	if err != nil {
		return err
	}
	for _, n := range cluster.Nodes {
		if err := s.disk.InstallNode(n); err != nil {
			return err
		}
	}
	if err := cluster.Form(ctx); err != nil {
		return err
	}
	for _, n := range cluster.Nodes {
		s.members = append(s.members, member{n.Host, n.Process()})
	}
	s.probe = cluster.Probes4[0]
	s.awaitDrained = func(ctx context.Context) error { return awaitDrained(ctx, cluster) }
	s.settle = func(ctx context.Context) error { return cluster.WaitHealthy(ctx, settleTimeout) }
	return lab.Sleep(ctx, helloPeriod)
}

func (s *site) startKeepalived(ctx context.Context, b *benchmark, c pauseContender) error {
	installed, err := exec.LookPath("keepalived")
	if err != nil {
		return err
	}
	newRouter := func(l *lab.Lab, h *lab.Host, priority int) (_ router, err error) {
		if s.disk == nil {
			if s.disk, err = l.NewSlowDisk(); err != nil {
				return nil, err
			}
		}
		k := &keepalived{host: h, config: []lab.KeepalivedOptions{
			{Priority: priority, VRID: 1, Interval: c.advert, VIPs: []netip.Prefix{lab.VIP4}},
		}}
		k.program, err = s.disk.Install(installed, h)
		return k, errors.Join(err, h.ServeTCP())
	}
	p, err := b.startPair(ctx, priorities[nameKeepalived], newRouter)
	if err != nil {
		return err
	}
	p.fineProbe.Close() // not needed here, and its thousand requests per second would load the other sites
	s.lab = p.lab
	s.probe = p.probe
	s.settle = p.settle
	for i, h := range p.hosts {
		s.members = append(s.members, member{h, p.routers[i].processes()[0]})
	}
	return nil
}

// owner returns the member that last answered for the VIP, and reports whether one has recently.
func (s *site) owner() (member, bool) {
	now := lab.Now()
	replies := s.probe.TraceBetween(now.Add(-stablePeriod), now).Replies
	for _, m := range s.members {
		if len(replies) > 0 && replies[len(replies)-1].Host == m.host.Name {
			return m, true
		}
	}
	return member{}, false
}

// awaitDrained waits until no node keeps connections from an earlier failover. The new owner relays
// for only one host, so these would make the next trial depend on the previous one.
func awaitDrained(ctx context.Context, cluster *lab.Cluster) error {
	ctx, cancel := context.WithTimeout(ctx, settleTimeout)
	defer cancel()
	for _, n := range cluster.Nodes {
		for {
			status, err := n.APIStatus(ctx)
			if err != nil {
				return err
			}
			if g, _ := status.Group(); g.OldConnections == nil {
				break
			}
			if err := lab.Sleep(ctx, 100*time.Millisecond); err != nil {
				return fmt.Errorf("%s still has connections of an earlier trial: %w", n.Name, err)
			}
		}
	}
	return nil
}
