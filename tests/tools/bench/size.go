package main

import (
	"context"
	"errors"
	"fmt"
	"math"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/tests/e2e/lab"
)

// numbered returns n addresses of the LAN that no host has.
func numbered(n int) (out []netip.Prefix) {
	for i := range n {
		out = append(out, netip.PrefixFrom(netip.AddrFrom4([4]byte{10, 1, byte(i / 250), byte(1 + i%250)}), 32))
	}
	return out
}

// sampled is the first and the last of the addresses and nine between: each is asked for every
// millisecond or so.
func sampled(all []netip.Prefix) (out []netip.Addr) {
	const parts = 10
	for i := range parts + 1 {
		out = append(out, all[i*(len(all)-1)/parts].Addr())
	}
	return out
}

const bulk = "bulk" // the group of many, or the first of many groups

// grouped is a group as the configuration file has it.
func grouped(name string, addrs []netip.Prefix) string {
	var list []string
	for _, a := range addrs {
		list = append(list, a.String())
	}
	return fmt.Sprintf("%s:\n  addresses: [%s]\n  interface: eth0\n", name, strings.Join(list, ", "))
}

// A size is how many addresses one owner has.
type size struct {
	addresses int
	apart     bool // each in a group of its own
}

var (
	sizes      = []size{{addresses: 100}, {addresses: 1000}, {addresses: 250, apart: true}}
	idleGroups = []int{1, 250}
	// seldom is keepalived's usual heartbeat. With hundreds of groups hardly anybody has a shorter
	// one.
	seldom = time.Second
)

func (s size) String() string {
	if s.apart {
		return fmt.Sprintf("%d groups of one address", s.addresses)
	}
	return fmt.Sprintf("%d addresses in a group", s.addresses)
}

// groups are those of quorate's document, and keepalived's instances.
func (s size) groups() (ours string, theirs [][]netip.Prefix) {
	addrs := numbered(s.addresses)
	if !s.apart {
		return grouped(bulk, addrs), [][]netip.Prefix{append([]netip.Prefix{lab.VIP4}, addrs...)}
	}
	theirs = [][]netip.Prefix{{lab.VIP4}}
	for i, a := range addrs {
		name := bulk
		if i > 0 {
			name = fmt.Sprintf("g%d", i)
		}
		ours += grouped(name, []netip.Prefix{a})
		theirs = append(theirs, []netip.Prefix{a})
	}
	return ours, theirs
}

// takeOvers has many addresses taken over, by quorate and by keepalived in turn.
func (b *run) takeOvers(ctx context.Context, until time.Time) error {
	for i, s := range sizes {
		left := time.Until(until) / time.Duration(len(sizes)-i)
		if err := b.size(ctx, s, time.Now().Add(left)); err != nil {
			return fmt.Errorf("%s: %w", s, err)
		}
	}
	return nil
}

func (b *run) size(ctx context.Context, s size, until time.Time) (err error) {
	addrs := numbered(s.addresses)
	document, instances := s.groups()
	q, err := b.startQuorate(ctx, slow, document)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, q.close()) }()
	k, err := b.startKeepalived(ctx, slow, priorities[theirs], instances)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, k.close()) }()
	ourJudge, err := q.Lab.AddHost("crier", 105)
	if err != nil {
		return err
	}
	theirJudge, err := k.lab.AddHost("crier", 105)
	if err != nil {
		return err
	}
	for i := 1; i <= b.fewest || time.Now().Before(until); i++ {
		owner, err := q.holder(ctx, bulk)
		if err == nil {
			err = b.takeOver(ctx, ours, ourJudge, owner.Host, []*lab.Process{owner.Process()}, addrs)
		}
		if err == nil {
			err = q.WaitHealthy(ctx, settled)
		}
		if err != nil {
			return fmt.Errorf("%s: %w", ours, err)
		}
		if err := errors.Join(b.takeOver(ctx, theirs, theirJudge, k.hosts[0], k.routers[0].processes(), addrs),
			k.settle(ctx)); err != nil {
			return fmt.Errorf("%s: %w", theirs, err)
		}
	}
	b.say("  %s done", s)
	return nil
}

// takeOver has the host die until another has answered for all of the addresses: it is cut off, and
// its processes stand still. All hosts of the lab share one kernel, and one that only was cut off
// would take a thousand addresses off in the same moment as the other puts them on.
func (b *run) takeOver(
	ctx context.Context, who string, judge, owner *lab.Host, alive []*lab.Process, addrs []netip.Prefix,
) error {
	ctx, cancel := context.WithTimeout(ctx, settled)
	defer cancel()
	// All of them are there, and the announcements of the last take-over are over.
	if _, err := judge.ScanARP(ctx, sampled(addrs), lab.MAC{}); err != nil {
		return err
	}
	if err := lab.Sleep(ctx, 4*time.Second); err != nil {
		return err
	}
	client, err := judge.NewARPCache(addrs, owner.MAC)
	if err != nil {
		return err
	}
	var learned lab.Instant
	learning := make(chan error, 1)
	go func() {
		last, err := client.WaitForAnnouncements(ctx)
		learned = last
		learning <- err
	}()
	at := lab.Now()
	err = owner.Isolate()
	for _, p := range alive {
		err = errors.Join(err, p.Freeze())
	}
	if err != nil {
		return err
	}
	roll, err := judge.ScanARP(ctx, sampled(addrs), owner.MAC)
	err = errors.Join(err, <-learning)
	for _, p := range alive {
		err = errors.Join(err, p.Thaw())
	}
	if err := errors.Join(err, owner.ClearLoss()); err != nil {
		return err
	}
	first, last := roll.Span()
	of := Series{Who: who, HeartbeatMS: millis(slow), Size: len(addrs), What: "first to last"}
	b.add(of, millis(last.Sub(first)))
	of.What = "first to announced"
	b.add(of, millis(max(learned, first).Sub(first)))
	of.What = "cut to last"
	b.add(of, millis(last.Sub(at)))
	return nil
}

// holder waits until a group is open, and returns the node that has it.
func (q *quorate) holder(ctx context.Context, group string) (*lab.Node, error) {
	for deadline := lab.Now().Add(settled); ; {
		s, err := q.Nodes[0].APIStatus(ctx)
		if err != nil {
			return nil, err
		}
		i := slices.IndexFunc(s.VIPs, func(v lab.StatusVIP) bool { return v.Name == group && v.Open })
		if i >= 0 && q.Node(s.VIPs[i].Owner) != nil {
			return q.Node(s.VIPs[i].Owner), nil
		}
		if lab.Now() > deadline {
			return nil, fmt.Errorf("group %s is still not open after %v", group, settled)
		}
		if err := lab.Sleep(ctx, steady/10); err != nil {
			return nil, err
		}
	}
}

// idle measures what the daemons take when nothing happens, with one group and with 250.
func (b *run) idle(ctx context.Context, until time.Time) error {
	for _, groups := range idleGroups {
		if err := b.idleQuorate(ctx, groups); err != nil {
			return fmt.Errorf("%s, %d groups: %w", ours, groups, err)
		}
		for _, heartbeat := range []time.Duration{usual, seldom} {
			if err := b.idleKeepalived(ctx, groups, heartbeat); err != nil {
				return fmt.Errorf("%s, %d groups: %w", theirs, groups, err)
			}
		}
	}
	return nil
}

func (b *run) idleQuorate(ctx context.Context, groups int) (err error) {
	var more strings.Builder
	for i, a := range numbered(groups - 1) {
		more.WriteString(grouped(fmt.Sprintf("g%d", i), []netip.Prefix{a}))
	}
	q, err := b.startQuorate(ctx, 250*time.Millisecond/3, more.String())
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, q.close()) }()
	if err := q.ArrangeOwner(ctx, true); err != nil { // the owner leads: that costs most
		return err
	}
	owner, err := q.Owner(ctx)
	if err != nil {
		return err
	}
	for i := range groups - 1 {
		if _, err := q.holder(ctx, fmt.Sprintf("g%d", i)); err != nil {
			return err
		}
	}
	var others []*lab.Process
	for _, n := range q.Nodes {
		if n != owner {
			others = append(others, n.Process())
		}
	}
	return b.usage(ctx, Series{Who: ours, HeartbeatMS: millis(usual), Size: groups}, owner.Process(), others)
}

func (b *run) idleKeepalived(ctx context.Context, groups int, heartbeat time.Duration) (err error) {
	all := [][]netip.Prefix{{lab.VIP4}}
	for _, a := range numbered(groups - 1) {
		all = append(all, []netip.Prefix{a})
	}
	k, err := b.startKeepalived(ctx, heartbeat, priorities[theirs], all)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, k.close()) }()
	return b.usage(ctx, Series{Who: theirs, HeartbeatMS: millis(heartbeat), Size: groups}, k.routers[0].processes()[0],
		k.routers[1].processes())
}

// What ends the names of the series of megabytes, and of wake-ups a second.
const (
	inMemory = ", MB"
	inWakes  = ", wake-ups"
)

// usage measures some stretches, once what came with the start is over.
func (b *run) usage(ctx context.Context, of Series, owner *lab.Process, others []*lab.Process) error {
	const stretches, stretch = 5, 3 * time.Second
	// A node that was late stays awake for ten.
	if err := lab.Sleep(ctx, 12*time.Second); err != nil {
		return err
	}
	for range stretches {
		var before []lab.Usage
		all := append([]*lab.Process{owner}, others...)
		for _, p := range all {
			u, err := p.Usage()
			if err != nil {
				return err
			}
			before = append(before, u)
		}
		if err := lab.Sleep(ctx, stretch); err != nil {
			return err
		}
		for i, p := range all {
			u, err := p.Usage()
			if err != nil {
				return err
			}
			if of.What = "idle owner"; i > 0 {
				of.What = "idle others"
			}
			what := of.What
			b.add(of, percent(u.CPUPercent(before[i])))
			of.What = what + inMemory
			b.add(of, float64(u.Memory>>20))
			of.What = what + inWakes
			b.add(of, math.Round(u.WakeupsPerSecond(before[i])))
		}
	}
	b.say("  %s: %s done", of.Who, counted(of.Size, "group"))
	return nil
}
