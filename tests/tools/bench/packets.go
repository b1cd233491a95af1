package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"runtime"
	"time"

	"github.com/quorate/quorate/tests/e2e/lab"
)

const (
	packetsTitle = "packets"
	packetRuns   = 1000 // batches per host and kind of traffic

	namePlain    = "plain host"
	nameWithVRRP = "quorate with `vrrp`"
	nameFirewall = "stateful firewall"

	trafficToVIP     = "answers on the VIP"
	trafficToNode    = "answers on its own address"
	trafficForwarded = "forwards"
	ipv6Suffix       = ", IPv6"

	statefulFirewall = `table inet firewall {
	chain input { type filter hook input priority 0; ct state established accept; }
	chain forward { type filter hook forward priority 0; ct state established accept; }
}
`
)

var (
	// packetContenders begins with the host to which the others are compared.
	packetContenders = []string{namePlain, nameQuorate, nameWithVRRP, nameKeepalived, nameFirewall}
	trafficKinds     = []string{
		trafficToVIP, trafficToNode, trafficForwarded,
		trafficToVIP + ipv6Suffix, trafficToNode + ipv6Suffix, trafficForwarded + ipv6Suffix,
	}
	backendIPv4 = netip.MustParseAddr("10.80.0.2")
	backendIPv6 = netip.MustParseAddr("2001:db8:80::2")
)

// A packetCost compares a contender with the plain host, for one kind of traffic.
type packetCost struct {
	Who     string  `json:"who"`
	What    string  `json:"what"`
	Rate    float64 `json:"rate"`     // relative to the plain host
	AddedNS float64 `json:"added_ns"` // CPU time per packet
	Runs    int     `json:"runs"`
}

// packets measures what each contender adds to the kernel's work for a packet.
func (b *benchmark) packets(ctx context.Context, _ time.Time) (err error) {
	flows := map[string][]*udpFlow{} // by kind of traffic, in the order of packetContenders
	for _, who := range packetContenders {
		l, labErr := b.newLab()
		if labErr != nil {
			return labErr
		}
		site := &packetSite{lab: l, flows: map[string]*udpFlow{}}
		defer func() { err = errors.Join(err, site.close()) }()
		if err := site.start(ctx, who, b.binary); err != nil {
			return fmt.Errorf("%s: %w", who, err)
		}
		for kind, flow := range site.flows {
			flows[kind] = append(flows[kind], flow)
		}
	}
	for _, kind := range trafficKinds {
		times, err := timeFlows(ctx, flows[kind])
		if err != nil {
			return fmt.Errorf("the host %s: %w", kind, err)
		}
		for i, who := range packetContenders[1:] {
			b.Packets = append(b.Packets, newPacketCost(who, kind, times[0], times[i+1]))
		}
	}
	return nil
}

// timeFlows returns the nanoseconds per packet of each flow in each run. The flows take turns, so
// that a change in the machine's speed affects all of them alike.
func timeFlows(ctx context.Context, flows []*udpFlow) ([][]float64, error) {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	times := make([][]float64, len(flows))
	for run := 0; run < packetRuns && ctx.Err() == nil; run++ {
		for turn := range flows {
			i := (run + turn) % len(flows)
			perPacket, err := flows[i].timeBatch()
			if err != nil {
				return nil, fmt.Errorf("%s: %w", packetContenders[i], err)
			}
			times[i] = append(times[i], float64(perPacket))
		}
	}
	return times, ctx.Err()
}

// newPacketCost compares two hosts' nanoseconds per packet run by run, and returns the medians.
func newPacketCost(who, what string, plain, contender []float64) packetCost {
	var rates, added []float64
	for run := range plain {
		rates = append(rates, plain[run]/contender[run])
		added = append(added, contender[run]-plain[run])
	}
	return packetCost{
		Who: who, What: what, Rate: percentile(rates, 50), AddedNS: percentile(added, 50), Runs: len(plain),
	}
}

// A packetSite is a lab with a contender's host, a client, and a backend behind the host.
type packetSite struct {
	lab   *lab.Lab
	flows map[string]*udpFlow // by kind of traffic
}

func (s *packetSite) close() error {
	for _, f := range s.flows {
		f.close()
	}
	return s.lab.Close()
}

// start creates the hosts and opens the flows.
func (s *packetSite) start(ctx context.Context, who, binary string) error {
	host, err := s.startOwner(ctx, who, binary)
	if err != nil {
		return err
	}
	client, err := s.lab.AddHost("sender", 105)
	if err != nil {
		return err
	}
	backend, err := addBackend(host, client)
	if err != nil {
		return err
	}
	waitCtx, cancel := context.WithTimeout(ctx, settleTimeout)
	defer cancel()
	if _, err := client.ScanARP(waitCtx, []netip.Addr{lab.VIP4.Addr()}, lab.MAC{}); err != nil {
		return err
	}
	// The pause lets the IPv6 VIP come up too, and lets quorate attach the fence to the backend's link.
	if err := lab.Sleep(ctx, stablePeriod); err != nil {
		return err
	}
	for kind, server := range map[string]endpoint{
		trafficToVIP:                  {host, lab.VIP4.Addr()},
		trafficToNode:                 {host, host.IPv4},
		trafficForwarded:              {backend, backendIPv4},
		trafficToVIP + ipv6Suffix:     {host, lab.VIP6.Addr()},
		trafficToNode + ipv6Suffix:    {host, host.IPv6},
		trafficForwarded + ipv6Suffix: {backend, backendIPv6},
	} {
		source := endpoint{client, client.IPv4}
		if server.addr.Is6() {
			source.addr = client.IPv6
		}
		flow, err := openUDPFlow(source, server)
		if err != nil {
			return err
		}
		s.flows[kind] = flow
	}
	return nil
}

// startOwner returns the contender's host, which holds the VIPs or is about to.
func (s *packetSite) startOwner(ctx context.Context, who, binary string) (*lab.Host, error) {
	if who == nameQuorate || who == nameWithVRRP {
		return s.startQuorate(ctx, lab.ClusterOptions{Binary: binary, IPv6: true, WithoutVRRP: who == nameQuorate})
	}
	h, err := s.lab.AddHost("owner", 1)
	if err != nil {
		return nil, err
	}
	switch who {
	case nameKeepalived:
		_, err := h.StartKeepalived(lab.KeepalivedOptions{
			Priority: 150, VRID: lab.VRID, Interval: defaultAdvert, VIPs: []netip.Prefix{lab.VIP4, lab.VIP6},
		})
		return h, err
	case nameFirewall:
		if err := runScript(h, statefulFirewall, "nft", "-f", "-"); err != nil {
			return nil, err
		}
	}
	return h, runIP(h, fmt.Sprintf("addr add %s dev eth0", lab.VIP4), fmt.Sprintf("addr add %s dev eth0 nodad", lab.VIP6))
}

// startQuorate forms a cluster, and returns the owner's host.
func (s *packetSite) startQuorate(ctx context.Context, opt lab.ClusterOptions) (*lab.Host, error) {
	opt.Lease = lab.LongLease // a failover would break the flows
	opt.AdvertInterval = lab.LongAdvertInterval
	c, err := lab.StartCluster(ctx, s.lab, opt)
	if err != nil {
		return nil, err
	}
	// The work of the lab's observers must not count as quorate's. A watch sees every packet.
	for _, w := range c.Watches {
		w.Close()
	}
	c.Client.Close()
	c.Probes4[0].Close()
	c.Probes6[0].Close()
	owner, err := c.Owner(ctx)
	if err != nil {
		return nil, err
	}
	return owner.Host, nil
}

// addBackend creates a host with backendIPv4 and backendIPv6, which client reaches through router.
func addBackend(router, client *lab.Host) (*lab.Host, error) {
	backend, err := router.Lab().AddDetachedHost("backend")
	if err != nil {
		return nil, err
	}
	gateway4, gateway6 := backendIPv4.Prev().String(), backendIPv6.Prev().String()
	return backend, errors.Join(
		setSysctl(router, "net/ipv4/ip_forward", "1"),
		setSysctl(router, "net/ipv6/conf/all/forwarding", "1"),
		runIP(router, "link add eth2 up type veth peer name eth0 netns "+backend.Namespace(),
			"addr add "+gateway4+"/24 dev eth2", "addr add "+gateway6+"/64 dev eth2 nodad"),
		runIP(backend, "link set eth0 up",
			fmt.Sprintf("addr add %s/24 dev eth0", backendIPv4), "route add default via "+gateway4,
			fmt.Sprintf("addr add %s/64 dev eth0 nodad", backendIPv6), "route add ::/0 via "+gateway6),
		runIP(client, fmt.Sprintf("route add %s via %s", backendIPv4, router.IPv4),
			fmt.Sprintf("route add %s via %s", backendIPv6, router.IPv6)),
	)
}

func (r *report) packetTable() string {
	if len(r.Packets) == 0 {
		return ""
	}
	cells := map[[2]string]string{}
	for _, c := range r.Packets {
		cells[[2]string{c.What, c.Who}] = fmt.Sprintf("%.2f (%+.0f ns)", c.Rate, c.AddedNS)
	}
	rows := [][]string{append([]string{"Rate at which the host"}, packetContenders[1:]...)}
	for _, kind := range trafficKinds {
		row := []string{kind}
		for _, who := range packetContenders[1:] {
			row = append(row, cmp.Or(cells[[2]string{kind, who}], "-"))
		}
		rows = append(rows, row)
	}
	return markdownTable(rows)
}

func (r *report) packetRuns() string {
	if len(r.Packets) == 0 {
		return ""
	}
	return pluralize(r.Packets[0].Runs, "run")
}
