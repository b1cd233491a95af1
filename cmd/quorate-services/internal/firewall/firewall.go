// Package firewall ensures that a VIP on this host exposes only its Services.
//
// [Tables] closes all other ports, enforces source ranges and confines ARP. An [IdleGuard] refuses
// the ports of Services without endpoints, and a [ConflictDetector] finds the ports that a hostPort
// has taken. Each of the three may run in its own goroutine, but none is safe for concurrent use.
package firewall

import (
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"maps"
	"net/netip"
	"reflect"
	"slices"

	"github.com/google/nftables"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
	corev1 "k8s.io/api/core/v1"

	"github.com/quorate/quorate/cmd/quorate-services/internal/service"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/util/nftable"
	"github.com/quorate/quorate/internal/util/slicesx"
	"github.com/quorate/quorate/vipctl/rtnetlink"
)

// tableName is the name of this program's nftables tables in the inet and arp families.
const tableName = "quorate-services"

var protocolNumbers = map[corev1.Protocol]byte{
	corev1.ProtocolTCP:  unix.IPPROTO_TCP,
	corev1.ProtocolUDP:  unix.IPPROTO_UDP,
	corev1.ProtocolSCTP: unix.IPPROTO_SCTP,
}

// A Port is a port of one IP protocol at one VIP.
type Port struct {
	vip      netip.Addr
	protocol byte
	port     uint16
}

// NewPort returns the Port at which a VIP receives the connections for a port of a Service.
func NewPort(vip netip.Addr, p corev1.ServicePort) Port {
	return Port{vip, protocolNumbers[p.Protocol], uint16(p.Port)}
}

// portRules is the content of the nftables table in the inet family.
type portRules struct {
	vips    []netip.Addr // sorted
	open    map[Port]bool
	sources sourceRules
	// Only the host's own ports are closed, as in releases up to 9e9ceb67. A table from such a
	// release stays that way until the Services are known, because it does not list their ports.
	hostPortsOnly bool
}

func (r portRules) equal(other portRules) bool {
	samePorts := slices.Equal(r.vips, other.vips) && maps.Equal(r.open, other.open)
	return samePorts && r.hostPortsOnly == other.hostPortsOnly && reflect.DeepEqual(r.sources, other.sources)
}

// A CloseRequest asks every instance to close the ports of VIPs that are about to be configured. An
// instance that learned of a VIP only from its daemon would close them after the VIP is up.
type CloseRequest struct {
	ID   string       `json:"id"`
	VIPs []netip.Addr `json:"vips,omitempty"`
	// The revision of the cluster configuration to which the VIPs are being added. Any later
	// revision supersedes the request.
	Revision uint64 `json:"revision"`
}

// asGroup returns the VIPs of r as a group that no node serves yet.
func (r CloseRequest) asGroup() (v nodestatus.VIPStatus) {
	for _, a := range r.VIPs {
		v.Addresses = append(v.Addresses, netip.PrefixFrom(a, a.BitLen()).String())
	}
	return v
}

// Input is what an instance knows about the VIPs and their Services.
type Input struct {
	Status        nodestatus.Status
	Part          string // the part of the cluster configuration that has the Services' groups
	Request       CloseRequest
	Services      []*corev1.Service
	ServicesKnown bool // Services is complete
	// The only interfaces on which ARP is answered for each VIP; an empty list means all. If the
	// map is nil, the ARP rules stay as they were.
	ARPInterfaces map[netip.Addr][]string
}

// nextRules returns the rules that replace previous. Whatever is unknown stays as it was.
func (in Input) nextRules(
	previous portRules, listLocal func() (map[netip.Addr]bool, error),
) (portRules, error) {
	own := slicesx.Filter(in.Status.VIPs, func(v nodestatus.VIPStatus) bool { return v.Part == in.Part })
	if in.Status.Revision <= in.Request.Revision {
		own = append(own, in.Request.asGroup())
	}
	selected, err := selectProtected(own, previous.vips, listLocal)
	if err != nil {
		return portRules{}, fmt.Errorf("list the addresses of this host: %w", err)
	}
	if !in.Status.Quorum || in.Status.Revision < in.Request.Revision {
		// The daemon may not have the current configuration yet.
		selected = append(selected, previous.vips...)
	}
	vips := slicesx.Set(selected)
	for _, v := range in.Status.VIPs {
		if v.Part == in.Part {
			continue
		}
		for _, a := range v.Addrs() {
			delete(vips, a)
		}
	}
	next := portRules{vips: slices.SortedFunc(maps.Keys(vips), netip.Addr.Compare)}
	if in.ServicesKnown {
		next.open = servicePorts(in.Services, vips)
		next.sources = newSourceRules(sourceRestrictions(in.Services, vips))
		return next, nil
	}
	next.hostPortsOnly = previous.hostPortsOnly
	next.sources = previous.sources
	next.open = maps.Clone(previous.open)
	maps.DeleteFunc(next.open, func(p Port, _ bool) bool { return !vips[p.vip] })
	return next, nil
}

// servicePorts returns the ports that kube-proxy forwards for the given VIPs.
func servicePorts(services []*corev1.Service, vips map[netip.Addr]bool) map[Port]bool {
	open := map[Port]bool{}
	for _, s := range services {
		for p := range portsAtVIPs(s, vips) {
			open[p] = true
		}
	}
	return open
}

// portsAtVIPs yields the ports of a Service, of any class, at each of the VIPs that it has in its
// status or in spec.externalIPs. The second value is the name of the port.
func portsAtVIPs(s *corev1.Service, vips map[netip.Addr]bool) iter.Seq2[Port, string] {
	return func(yield func(Port, string) bool) {
		for _, a := range append(service.PublishedAddrs(s), service.ExternalAddrs(s)...) {
			for _, p := range s.Spec.Ports {
				if vips[a] && !yield(NewPort(a, p), p.Name) {
					return
				}
			}
		}
	}
}

// Tables maintains this host's nftables rules for the Services' VIPs. The rules stay in place
// when this program exits, for example during an upgrade.
type Tables struct {
	portTable, arpTable *nftable.Table

	// The current rules. Those for the ports are first read from the kernel, and confined is nil
	// until the interfaces are known.
	rules     portRules
	rulesRead bool
	confined  map[netip.Addr][]string
	basic     bool // the kernel accepted only the basic rules; see portRules.content
}

// NewTables returns Tables whose first Sync starts from the rules that are in the kernel.
func NewTables() *Tables {
	return &Tables{
		portTable: nftable.New(nftables.TableFamilyINet, tableName),
		arpTable:  nftable.New(nftables.TableFamilyARP, tableName),
	}
}

// Sync closes all ports at the VIPs but those of their Services, and confines ARP for the VIPs to
// the interfaces that their advertisements name. It also undoes any change that another program has
// made to the tables, as a reload of the host's firewall does.
func (t *Tables) Sync(in Input) error {
	if err := t.syncPorts(in); err != nil {
		return fmt.Errorf("cannot filter the ports at the VIPs with nftables table inet %s: %w", tableName, err)
	}
	return t.syncARP(in.ARPInterfaces)
}

func (t *Tables) syncPorts(in Input) (err error) {
	if !t.rulesRead {
		if t.rules, err = readPortRules(t.portTable); err != nil {
			return fmt.Errorf("read the table: %w", err)
		}
		t.rulesRead = true
	}
	next, err := in.nextRules(t.rules, hostAddrs)
	if err != nil {
		return err
	}
	basic := t.basic && next.equal(t.rules) // try the full rules again with every change
	err = t.portTable.Sync(next.content(basic))
	if errors.Is(err, unix.EOPNOTSUPP) || errors.Is(err, unix.ENOENT) {
		basic = true
		err = t.portTable.Set(next.content(basic))
	}
	if err != nil {
		return fmt.Errorf("write the table: %w", err)
	}
	if basic && !t.basic {
		slog.Warn("the kernel lacks nft_fib_inet or cannot reject packets before routing; " +
			"connections to closed ports at the VIPs will time out instead of being refused")
	}
	t.basic = basic
	t.rules = next
	return nil
}

func (t *Tables) syncARP(interfaces map[netip.Addr][]string) error {
	if interfaces != nil {
		t.confined = map[netip.Addr][]string{}
		for _, a := range t.rules.vips {
			if allowed := interfaces[a]; a.Is4() && len(allowed) > 0 {
				t.confined[a] = allowed
			}
		}
	}
	if t.confined == nil {
		return nil
	}
	if err := t.arpTable.Sync(arpContent(t.confined)); err != nil {
		return fmt.Errorf("cannot confine the VIPs to their interfaces: write nftables table arp %s: %w",
			tableName, err)
	}
	return nil
}

// selectProtected returns the VIPs of groups that get firewall rules. It omits a VIP that no node
// serves and that this host has for another reason, such as the control plane's VIP. The daemon is
// about to refuse such a VIP, and rules for it would cut off its real user in the meantime.
func selectProtected(
	groups []nodestatus.VIPStatus, previous []netip.Addr, listLocal func() (map[netip.Addr]bool, error),
) (out []netip.Addr, err error) {
	known := slicesx.Set(previous)
	var local map[netip.Addr]bool
	for _, v := range groups {
		for _, a := range v.Addrs() {
			proven := known[a] || v.Open
			if !proven && local == nil {
				if local, err = listLocal(); err != nil {
					return nil, err
				}
			}
			if proven || !local[a] {
				out = append(out, a)
			}
		}
	}
	return out, nil
}

// hostAddrs returns the addresses on all interfaces of this host.
func hostAddrs() (map[netip.Addr]bool, error) { return InterfaceAddrs(0) }

// InterfaceAddrs returns the addresses of an interface, or of all interfaces if index is 0.
func InterfaceAddrs(index int) (map[netip.Addr]bool, error) {
	found := map[netip.Addr]bool{}
	err := rtnetlink.With(func(c *rtnetlink.Conn) error {
		return c.Addresses(index, func(a rtnetlink.Address) { found[a.Prefix.Addr()] = true })
	})
	if errors.Is(err, netlink.ErrDumpInterrupted) {
		err = nil // pods come and go all the time, which must not hold up the firewall
	}
	return found, err
}
