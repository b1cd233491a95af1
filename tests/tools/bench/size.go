package main

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/tests/e2e/lab"
)

// testAddresses returns n addresses that no lab host uses.
func testAddresses(n int) (out []netip.Prefix) {
	for i := range n {
		out = append(out, netip.PrefixFrom(netip.AddrFrom4([4]byte{10, 1, byte(i / 250), byte(1 + i%250)}), 32))
	}
	return out
}

// sampleAddresses returns 11 evenly spaced addresses, including the first and the last. The sample
// is small enough to probe each address about once per millisecond.
func sampleAddresses(all []netip.Prefix) (out []netip.Addr) {
	const parts = 10
	for i := range parts + 1 {
		out = append(out, all[i*(len(all)-1)/parts].Addr())
	}
	return out
}

const bulkGroup = "bulk" // the group with many VIPs, or the first of many groups

// groupYAML returns the configuration of a group.
func groupYAML(name string, addrs []netip.Prefix) string {
	var list []string
	for _, a := range addrs {
		list = append(list, a.String())
	}
	return fmt.Sprintf("%s:\n  addresses: [%s]\n  interface: eth0\n", name, strings.Join(list, ", "))
}

// A size is the number of VIPs that one owner holds.
type size struct {
	addresses      int
	separateGroups bool // one group per VIP
}

var (
	sizes = []size{{addresses: 100}, {addresses: 1000}, {addresses: 250, separateGroups: true}}
	// defaultAdvert is keepalived's default advert interval. Installations with hundreds of groups
	// rarely use a shorter one.
	defaultAdvert = time.Second
)

func (s size) String() string {
	if s.separateGroups {
		return fmt.Sprintf("%d groups of one address", s.addresses)
	}
	return fmt.Sprintf("%d addresses in a group", s.addresses)
}

// groups returns quorate's group configuration, and the addresses of each keepalived instance.
func (s size) groups() (config string, instances [][]netip.Prefix) {
	addrs := testAddresses(s.addresses)
	if !s.separateGroups {
		return groupYAML(bulkGroup, addrs), [][]netip.Prefix{append([]netip.Prefix{lab.VIP4}, addrs...)}
	}
	instances = [][]netip.Prefix{{lab.VIP4}}
	for i, a := range addrs {
		name := bulkGroup
		if i > 0 {
			name = fmt.Sprintf("g%d", i)
		}
		config += groupYAML(name, []netip.Prefix{a})
		instances = append(instances, []netip.Prefix{a})
	}
	return config, instances
}

// takeOvers measures the failover of many VIPs, alternating between quorate and keepalived.
func (b *benchmark) takeOvers(ctx context.Context, until time.Time) error {
	for i, s := range sizes {
		left := time.Until(until) / time.Duration(len(sizes)-i)
		if err := b.measureSize(ctx, s, time.Now().Add(left)); err != nil {
			return fmt.Errorf("%s: %w", s, err)
		}
	}
	return nil
}

func (b *benchmark) measureSize(ctx context.Context, s size, until time.Time) (err error) {
	addrs := testAddresses(s.addresses)
	config, instances := s.groups()
	q, err := b.startQuorate(ctx, slowHeartbeat, config)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, q.close()) }()
	k, err := b.startKeepalived(ctx, slowHeartbeat, priorities[nameKeepalived], instances)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, k.close()) }()
	quorateClient, err := q.Lab.AddHost("crier", 105)
	if err != nil {
		return err
	}
	keepalivedClient, err := k.lab.AddHost("crier", 105)
	if err != nil {
		return err
	}
	for i := 1; i <= b.minRuns || time.Now().Before(until); i++ {
		owner, err := q.waitForOwner(ctx, bulkGroup)
		if err == nil {
			err = b.takeOver(ctx, nameQuorate, quorateClient, owner.Host, []*lab.Process{owner.Process()}, addrs)
		}
		if err == nil {
			err = q.WaitHealthy(ctx, settleTimeout)
		}
		if err != nil {
			return fmt.Errorf("%s: %w", nameQuorate, err)
		}
		err = b.takeOver(ctx, nameKeepalived, keepalivedClient, k.hosts[0], k.routers[0].processes(), addrs)
		if err := errors.Join(err, k.settle(ctx)); err != nil {
			return fmt.Errorf("%s: %w", nameKeepalived, err)
		}
	}
	b.logf("  %s done", s)
	return nil
}

// takeOver simulates a host failure until another host serves all VIPs. It both partitions the host
// and freezes its daemons. All lab hosts share one kernel, so an owner that was only partitioned
// would slow down its successor by removing 1,000 addresses at the same time.
func (b *benchmark) takeOver(
	ctx context.Context, who string, clientHost, owner *lab.Host, daemons []*lab.Process, addrs []netip.Prefix,
) error {
	ctx, cancel := context.WithTimeout(ctx, settleTimeout)
	defer cancel()
	// Wait until all VIPs are up and the announcements of the previous takeover have ended.
	if _, err := clientHost.ScanARP(ctx, sampleAddresses(addrs), lab.MAC{}); err != nil {
		return err
	}
	if err := lab.Sleep(ctx, 4*time.Second); err != nil {
		return err
	}
	cache, err := clientHost.NewARPCache(addrs, owner.MAC)
	if err != nil {
		return err
	}
	var announced lab.Instant
	announceErr := make(chan error, 1)
	go func() {
		last, err := cache.WaitForAnnouncements(ctx)
		announced = last
		announceErr <- err
	}()
	failedAt := lab.Now()
	err = owner.Isolate()
	for _, p := range daemons {
		err = errors.Join(err, p.Freeze())
	}
	if err != nil {
		return err
	}
	scan, err := clientHost.ScanARP(ctx, sampleAddresses(addrs), owner.MAC)
	err = errors.Join(err, <-announceErr)
	for _, p := range daemons {
		err = errors.Join(err, p.Thaw())
	}
	if err := errors.Join(err, owner.ClearLoss()); err != nil {
		return err
	}
	first, last := scan.Span()
	key := Series{Who: who, HeartbeatMS: millis(slowHeartbeat), Size: len(addrs), What: "first to last"}
	b.add(key, millis(last.Sub(first)))
	key.What = "first to announced"
	b.add(key, millis(max(announced, first).Sub(first)))
	key.What = "cut to last"
	b.add(key, millis(last.Sub(failedAt)))
	return nil
}

// waitForOwner waits until the group is being served, and returns its owner.
func (q *quorate) waitForOwner(ctx context.Context, group string) (*lab.Node, error) {
	for deadline := lab.Now().Add(settleTimeout); ; {
		s, err := q.Nodes[0].APIStatus(ctx)
		if err != nil {
			return nil, err
		}
		i := slices.IndexFunc(s.VIPs, func(v lab.StatusVIP) bool { return v.Name == group && v.Open })
		if i >= 0 && q.Node(s.VIPs[i].Owner) != nil {
			return q.Node(s.VIPs[i].Owner), nil
		}
		if lab.Now() > deadline {
			return nil, fmt.Errorf("group %s is still not served after %v", group, settleTimeout)
		}
		if err := lab.Sleep(ctx, stablePeriod/10); err != nil {
			return nil, err
		}
	}
}
