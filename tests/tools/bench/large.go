package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/quorate/quorate/tests/e2e/lab"
)

const (
	largeTitle = "large"

	nameEmptyHost = "empty host"
	nameLargeHost = "large host"

	routerGroupKeys = `routes:
  - {to: 192.0.2.0/24, via: 10.0.0.254, source: 10.0.0.200}
  - {to: default, via: 10.0.0.254, interface: eth0, table: 100}
rules:
  - {from: 10.0.0.200/32, table: 100, priority: 1000}`
)

// A hostSize is what other programs have created on a host.
type hostSize struct {
	Routes     int `json:"routes"`
	Interfaces int `json:"interfaces"`
}

// largeResults holds the series of nameEmptyHost and nameLargeHost, and the size of the latter.
type largeResults struct {
	Size   hostSize `json:"size"`
	Series []Series `json:"series"`
}

// large makes the same measurements on empty and on large hosts.
func (b *benchmark) large(ctx context.Context, _ time.Time) error {
	var results report
	defer func() { b.Large = largeResults{b.largeSize, results.Series} }()
	for _, host := range []struct {
		name string
		hostSize
	}{{nameEmptyHost, hostSize{}}, {nameLargeHost, b.largeSize}} {
		key := Series{Who: host.name, HeartbeatMS: millis(baseHeartbeat), Size: 1}
		if err := b.measureRouters(ctx, &results, key, host.Routes); err != nil {
			return fmt.Errorf("%d routes: %w", host.Routes, err)
		}
		b.logf("  %d routes done", host.Routes)
		if err := b.measureContainerHost(ctx, &results, key, host.Interfaces); err != nil {
			return fmt.Errorf("%d interfaces: %w", host.Interfaces, err)
		}
		b.logf("  %d interfaces done", host.Interfaces)
	}
	return nil
}

// measureRouters measures the resource usage and the failover time of nodes with foreign routes.
func (b *benchmark) measureRouters(ctx context.Context, results *report, key Series, routes int) (err error) {
	makeRouter := func(h *lab.Host) error {
		return errors.Join(setSysctl(h, "net/ipv4/conf/all/rp_filter", "1"),
			setSysctl(h, "net/ipv4/conf/eth0/rp_filter", "1"), addForeignRoutes(h, routes))
	}
	q, err := b.startPreparedCluster(ctx, lab.ClusterOptions{IPv6: true, ExtraGroupKeys: routerGroupKeys}, makeRouter)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, q.close()) }()
	if err := q.ArrangeOwner(ctx, true); err != nil {
		return err
	}
	owner, err := q.Owner(ctx)
	if err != nil {
		return err
	}
	// One long sample includes the periodic work that the median of short ones would hide.
	const sampleInterval = 20 * time.Second
	standby := q.OtherNode(owner)
	if err := results.sampleUsage(ctx, key, sampleInterval, owner.Process(), standby.Process()); err != nil {
		return err
	}
	routers := namedContender{name: key.Who, contender: q}
	for range b.minRuns {
		if err := results.measureFault(ctx, routers, "cut", baseHeartbeat); err != nil {
			return err
		}
	}
	return nil
}

func (r *report) largeTable() string {
	if len(r.Large.Series) == 0 {
		return ""
	}
	results := report{Series: r.Large.Series}
	usageRow := func(title, what string) []string {
		cell := func(who string) string { return results.idleCell(who, what, baseHeartbeat, 1) }
		return []string{title, cell(nameEmptyHost), cell(nameLargeHost)}
	}
	timeRow := func(title, what string) []string {
		cell := func(who string) string {
			s := results.find(who, what, millis(baseHeartbeat), 1)
			if s != nil && len(s.Values) == 1 && s.twoOwners() == 0 {
				return formatValue(s.Values[0], "ms")
			}
			return results.cell(s)
		}
		return []string{title, cell(nameEmptyHost), cell(nameLargeHost)}
	}
	routers := [][]string{
		{"Foreign routes", "0", formatCount(r.Large.Size.Routes)},
		usageRow("Idle owner", "idle owner"),
		usageRow("Idle standby", "idle others"),
		timeRow("Downtime when "+faultNames["cut"], "cut"),
	}
	containerHost := [][]string{
		{"Container interfaces", "0", formatCount(r.Large.Size.Interfaces)},
		timeRow("First start, until the node holds a group", firstStart),
		timeRow("Restart after a crash, until the node's vote restores the quorum", restartToVote),
		timeRow("Restart after a crash, until the node holds a group", restartToGroup),
		timeRow("Clean stop of the owner, downtime", stopDowntime),
		timeRow("Clean stop of the owner, until the daemon exits", stopToExit),
	}
	return markdownTable(routers) + "\n" + markdownTable(containerHost)
}

func (r *report) largeRuns() string {
	runs := 0
	for _, s := range r.Large.Series {
		runs = max(runs, len(s.Values))
	}
	return pluralize(runs, "run")
}
