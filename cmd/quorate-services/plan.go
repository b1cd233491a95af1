package main

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/quorate/quorate/internal/config"
)

// A situation is all that a plan depends on.
type situation struct {
	pools    pools
	device   string                // where addresses go if no L2Advertisement says more
	groups   []group               // those of our part of the document
	taken    map[netip.Addr]string // addresses that no Service can have, and why
	refused  map[any]refusal       // what is not tried again for now, and why: addresses, Services by their UID, and spots
	members  []string              // the nodes that may hold addresses
	away     map[string]bool       // those that get none, because they are cordoned or excluded
	room     int                   // how many addresses the cluster can have
	preempt  time.Duration         // after so long a node takes its share again; 0: never
	level    uint8                 // of the formats that all nodes understand
	services []*corev1.Service
}

type refusal struct {
	why   string
	until time.Time
}

// A spot is where a node said that it cannot have an address. One without a node is everywhere.
type spot struct {
	addr         netip.Addr
	device, node string
}

// A group is an address in the document. Its name begins with the mark of the Service that it was made for. So the document says
// whose an address is before the Service does, and whoever writes next does not give it to another one.
type group struct {
	name   string
	addr   netip.Addr
	users  []*corev1.Service
	device string
	not    []string      // the nodes that never get it
	keep   time.Duration // for how long open connections go on at the node that it leaves
}

// A claim is a Service with the addresses that it gets, and why it lacks one.
type claim struct {
	svc             *corev1.Service
	mark            string
	addrs           []netip.Addr
	reason, message string
	owner           string // the node that answers
}

type plan struct {
	situation
	noted  map[string][]netip.Addr // what the document has, by the marks of Services
	users  map[netip.Addr][]*claim
	claims []*claim
}

// newPlan gives addresses to Services. Who has one keeps it, until it wants another one and gets that.
func newPlan(s situation) *plan {
	pl := &plan{situation: s, users: map[netip.Addr][]*claim{}, noted: map[string][]netip.Addr{}}
	for _, g := range s.groups {
		mark := g.name[:max(0, strings.LastIndex(g.name, "-"))]
		pl.noted[mark] = append(pl.noted[mark], g.addr)
	}
	for _, svc := range s.services {
		pl.claims = append(pl.claims, &claim{svc: svc, mark: mark(svc)})
	}
	slices.SortFunc(pl.claims, func(a, b *claim) int {
		return cmp.Or(a.svc.CreationTimestamp.Compare(b.svc.CreationTimestamp.Time), cmp.Compare(key(a.svc), key(b.svc)))
	})
	for _, give := range []func(*claim, bool){pl.kept, pl.wished, pl.any} {
		for _, c := range pl.claims {
			for _, v4 := range families(c.svc) {
				give(c, v4)
			}
		}
	}
	return pl
}

// kept lets a Service keep what the document has for it, or else what its status says, which may come from another controller.
func (pl *plan) kept(c *claim, v4 bool) {
	has := given(c.svc)
	for _, a := range append(pl.noted[c.mark], has...) {
		known := pl.pools.with(c.svc, a) != nil || slices.ContainsFunc(pl.groups, func(g group) bool { return g.addr == a })
		if a.Is4() == v4 && !c.has(v4).IsValid() && known && pl.taken[a] == "" && (pl.refused[a].why == "" || slices.Contains(has, a)) && pl.fits(c, a) == "" {
			pl.take(c, a)
		}
	}
}

// wished gives a Service the address that it names, if that is to be had.
func (pl *plan) wished(c *claim, v4 bool) {
	want := ofFamily(wishes(c.svc), v4)
	if !want.IsValid() || want == c.has(v4) {
		return
	}
	why := cmp.Or(pl.taken[want], pl.refused[want].why, pl.full(), pl.fits(c, want))
	if pl.pools.with(c.svc, want) == nil {
		why = "is in no pool that this Service may use"
	}
	if why != "" {
		c.lacks("AddressRefused", "%s %s", want, why)
		return
	}
	pl.leave(c, v4)
	pl.take(c, want)
}

// any gives a Service that names no address one that is free, or that it may share. Who has an address leaves it only for a pool that it
// names.
func (pl *plan) any(c *claim, v4 bool) {
	has, pool := c.has(v4), poolOf(c.svc)
	if text := wishText(c.svc); text != "" && len(wishes(c.svc)) == 0 {
		c.lacks("AddressRefused", "%q is no address: write one such as 10.0.0.210, and several with commas between them", text)
		return
	}
	if ofFamily(wishes(c.svc), v4).IsValid() || has.IsValid() && (pool == "" || pl.pools.with(c.svc, has) != nil) {
		return
	}
	if why := cmp.Or(pl.refused[c.svc.UID].why, pl.full()); why != "" {
		c.lacks("AddressRefused", "%s", why)
		return
	}
	for _, p := range pl.pools.of(c.svc) {
		if p.asked && pool == "" {
			continue
		}
		a := p.free(v4, func(a netip.Addr) bool {
			return (pl.users[a] == nil || sharing(c.svc) != "" && pl.fits(c, a) == "") && pl.taken[a] == "" && pl.refused[a].why == ""
		})
		if a.IsValid() {
			pl.leave(c, v4)
			pl.take(c, a)
			return
		}
	}
	if p := c.svc.Spec.IPFamilyPolicy; p != nil && *p == corev1.IPFamilyPolicyPreferDualStack && v4 != families(c.svc)[0] {
		return // the first family will do
	}
	c.lacks("PoolEmpty", "no pool has a free IPv%d address for this Service: make one larger, remove a Service, or name another pool by the annotation quorate/pool",
		map[bool]int{true: 4, false: 6}[v4])
}

// full says that no address can be added.
func (pl *plan) full() string {
	if len(pl.users) < pl.room {
		return ""
	}
	return fmt.Sprintf("is refused: a cluster has at most %d groups", config.MostGroups)
}

// fits says why a Service cannot have an address beside those that have it. They share it if no port is used twice, and if both have the
// same key for sharing, or both name the address in one namespace. Who shares one goes on.
func (pl *plan) fits(c *claim, a netip.Addr) string {
	for _, o := range pl.users[a] {
		other := "is that of Service " + key(o.svc)
		both := func(of func(*corev1.Service) []netip.Addr) bool {
			return slices.Contains(of(c.svc), a) && slices.Contains(of(o.svc), a)
		}
		mine := sharing(c.svc)
		if !both(given) && (mine != sharing(o.svc) || mine == "" && (c.svc.Namespace != o.svc.Namespace || !both(wishes))) {
			return other + ": to share it both must have the same annotation quorate/share"
		}
		for _, p := range c.svc.Spec.Ports {
			if slices.ContainsFunc(o.svc.Spec.Ports, func(q corev1.ServicePort) bool { return q.Port == p.Port && q.Protocol == p.Protocol }) {
				return fmt.Sprintf("%s, which has port %d too", other, p.Port)
			}
		}
		if backends(c.svc) != backends(o.svc) {
			return other + ": with externalTrafficPolicy Local both must have it, and the same pods"
		}
	}
	return ""
}

func (pl *plan) take(c *claim, a netip.Addr) {
	c.addrs = append(c.addrs, a)
	pl.users[a] = append(pl.users[a], c)
}

func (pl *plan) leave(c *claim, v4 bool) {
	a := c.has(v4)
	c.addrs = slices.DeleteFunc(c.addrs, func(b netip.Addr) bool { return b == a })
	if pl.users[a] = slices.DeleteFunc(pl.users[a], func(o *claim) bool { return o == c }); len(pl.users[a]) == 0 {
		delete(pl.users, a)
	}
}

// document writes the part of the document that has these groups.
func (pl *plan) document(all []group) string {
	var groups, checks strings.Builder
	ports := map[int32]bool{}
	for _, g := range all {
		fmt.Fprintf(&groups, "  %s: {addresses: [\"%s/%d\"], placement: spread", g.name, g.addr, g.addr.BitLen())
		if pl.preempt > 0 {
			fmt.Fprintf(&groups, ", preempt: %s", pl.preempt)
		}
		if g.keep > 0 {
			fmt.Fprintf(&groups, ", keep_connections: %s", g.keep)
		}
		if g.device != "" {
			fmt.Fprintf(&groups, ", interface: %q", g.device)
		}
		if len(g.not) > 0 {
			fmt.Fprintf(&groups, ", priority: {\"%s\": 0}", strings.Join(g.not, `": 0, "`))
		}
		var names []string
		for _, s := range g.users {
			port := s.Spec.HealthCheckNodePort
			if backends(s) == "" || port == 0 {
				continue
			}
			name := fmt.Sprintf("pods-%d", port)
			names = append(names, name)
			if !ports[port] { // it has a weight, since a node without pods is nothing to warn of
				fmt.Fprintf(&checks, "  %s: {http: \"http://:%d/healthz\", interval: 500ms, timeout: 400ms, rise: 1, fall: 2, weight: -99},\n", name, port)
			}
			ports[port] = true
		}
		if names != nil {
			fmt.Fprintf(&groups, ", checks: [%s]", strings.Join(names, ", "))
		}
		groups.WriteString("},\n")
	}
	return "vips: {\n" + groups.String() + "}\nchecks: {\n" + checks.String() + "}\n"
}

// wanted returns the groups of all addresses that Services have and that are announced, by name. An address that somebody keeps has the
// name of its group as before, so that it is not touched. For others it gets a new name, so that the document says whose it is.
func (pl *plan) wanted() (out []group) {
	names, stays := map[string]bool{}, map[netip.Addr]string{}
	for _, g := range pl.groups {
		names[g.name] = true
		if slices.ContainsFunc(pl.users[g.addr], func(c *claim) bool {
			return slices.Contains(pl.noted[c.mark], g.addr) || slices.Contains(given(c.svc), g.addr)
		}) {
			stays[g.addr] = g.name
		}
	}
	for _, c := range pl.claims {
		for _, a := range c.addrs {
			if pl.users[a][0] != c {
				continue // it is written with the first of those that share it
			}
			g := group{name: stays[a], addr: a, keep: pl.keepFor(a)}
			if !pl.place(&g) {
				continue
			}
			for i := 1; g.name == ""; i++ {
				if name := fmt.Sprintf("%s-%d", c.mark, i); !names[name] {
					g.name, names[name] = name, true
				}
			}
			out = append(out, g)
		}
	}
	slices.SortFunc(out, func(a, b group) int { return cmp.Compare(a.name, b.name) })
	return out
}

// keepFor returns for how long the open connections of an address go on at the node that it leaves. Two nodes serve clients meanwhile, so
// all Services that share the address have to ask for that, and the shortest time counts.
func (pl *plan) keepFor(a netip.Addr) time.Duration {
	const annotation, level, longest = "quorate/keep-connections", 6, 24 * time.Hour
	keep := longest
	for _, c := range pl.users[a] {
		text := c.svc.Annotations[annotation]
		d, _ := time.ParseDuration(text)
		if text != "" && (d < time.Second || d > longest) {
			c.lacks("BadAnnotation", "%s is %q, and connections are reset: write a time from 1s to 24h, such as 10m", annotation, text)
			d = 0
		}
		keep = min(keep, d)
	}
	if pl.level < level { // during an upgrade the cluster would refuse the whole document
		return 0
	}
	return keep
}

// place says by which device an address is announced, and which nodes never have it. If it is announced nowhere, its Services are told so.
func (pl *plan) place(g *group) bool {
	var devices, on []string
	for _, c := range pl.users[g.addr] {
		g.users = append(g.users, c.svc)
		ways := []*way{{nodes: pl.members, interfaces: []string{pl.device}}}
		if p := pl.pools.with(c.svc, g.addr); p != nil && !p.ours { // one that is gone takes no address away
			ways = p.ways
		}
		for _, w := range ways {
			if w.services.match(c.svc.Labels, true) {
				on, devices = append(on, w.nodes...), append(devices, w.interfaces...)
			}
		}
	}
	slices.Sort(devices)
	for i, d := range devices {
		unable := slices.DeleteFunc(slices.Clone(pl.members), func(n string) bool { return slices.Contains(on, n) && pl.refused[spot{g.addr, d, n}].why == "" })
		if i == 0 || len(unable) < len(g.not) { // the device that most nodes have
			g.device, g.not = d, unable
		}
	}
	for _, n := range pl.members {
		if pl.away[n] && !slices.Contains(g.not, n) {
			g.not = append(g.not, n)
		}
	}
	why := pl.refused[spot{addr: g.addr}].why
	for _, c := range pl.users[g.addr] {
		if why != "" {
			c.lacks("AddressRefused", "%s is refused: %s", g.addr, why)
		} else if len(on) == 0 {
			c.lacks("NotAnnounced", "no L2Advertisement has a node announce %s for this Service", g.addr)
		}
	}
	return why == "" && len(on) > 0
}

// mark returns how the names of a Service's groups begin. They have at most 63 characters, and those of namespace and Service can be
// longer together.
func mark(s *corev1.Service) string {
	sum := sha256.Sum256([]byte(key(s)))
	return fmt.Sprintf("%.40s-%x", s.Name, sum[:4])
}

func (c *claim) has(v4 bool) netip.Addr { return ofFamily(c.addrs, v4) }

func (c *claim) lacks(reason, format string, args ...any) {
	c.reason, c.message = reason, fmt.Sprintf(format, args...)
}

func key(s *corev1.Service) string { return s.Namespace + "/" + s.Name }

// backends returns which pods a node must have to answer for a Service. It is empty if any node can.
func backends(s *corev1.Service) string {
	if s.Spec.ExternalTrafficPolicy != corev1.ServiceExternalTrafficPolicyLocal {
		return ""
	}
	return fmt.Sprint(s.Spec.Selector)
}

// said returns what a Service says by an annotation of ours, or by that of MetalLB, which has two prefixes.
func said(s *corev1.Service, ours, theirs string) string {
	return cmp.Or(s.Annotations["quorate/"+ours], s.Annotations["metallb.io/"+theirs], s.Annotations["metallb.universe.tf/"+theirs])
}

func poolOf(s *corev1.Service) string { return said(s, "pool", "address-pool") }

func sharing(s *corev1.Service) string { return said(s, "share", "allow-shared-ip") }

func families(s *corev1.Service) (v4 []bool) {
	for _, f := range s.Spec.IPFamilies {
		v4 = append(v4, f == corev1.IPv4Protocol)
	}
	return v4
}

// given returns the addresses in a Service's status.
func given(s *corev1.Service) (out []netip.Addr) {
	for _, in := range s.Status.LoadBalancer.Ingress {
		if a, err := netip.ParseAddr(in.IP); err == nil {
			out = append(out, a)
		}
	}
	return out
}

func wishText(s *corev1.Service) string {
	return cmp.Or(said(s, "address", "loadBalancerIPs"), s.Spec.LoadBalancerIP)
}

func wishes(s *corev1.Service) (out []netip.Addr) {
	for _, text := range strings.Split(wishText(s), ",") {
		if a, err := netip.ParseAddr(strings.TrimSpace(text)); err == nil {
			out = append(out, a)
		}
	}
	return out
}

// ofFamily returns the first address of a family, or none.
func ofFamily(addrs []netip.Addr, v4 bool) netip.Addr {
	for _, a := range addrs {
		if a.Is4() == v4 {
			return a
		}
	}
	return netip.Addr{}
}
