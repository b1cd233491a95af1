package interop

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/tests/e2e/lab"
	"github.com/quorate/quorate/tests/testutil/eventually"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/tier"
)

// A leaf is a routing daemon that the nodes announce to.
type leaf struct {
	t     *testing.T
	names map[netip.Addr]string // of the hosts that are next hops

	socket string // of BIRD
	frr    *lab.FRR
	all    func(names map[netip.Addr]string) ([]string, error)
}

// routes returns its routes as "prefix host length of the path".
func (l *leaf) routes() []string {
	out, err := l.all(l.names)
	if err != nil {
		return []string{err.Error()}
	}
	slices.Sort(out)
	return out
}

// example writes an example into a file, in which the old and new texts are replaced.
func example(t *testing.T, name string, oldnew ...string) (path string) {
	t.Helper()
	text := must.Get(os.ReadFile("../../../deploy/examples/" + name))(t)
	path = filepath.Join(t.TempDir(), "conf")
	must.Do(t, os.WriteFile(path, []byte(strings.NewReplacer(oldnew...).Replace(string(text))), 0o644))
	return path
}

// startBIRD starts BIRD with an example.
func startBIRD(t *testing.T, h *lab.Host, name string, oldnew ...string) *leaf {
	t.Helper()
	daemon := needs(t, "bird", "bird2")
	needs(t, "birdc", "bird2")
	conf := example(t, name, oldnew...)
	must.Get(h.Start(lab.Command{
		Name: "bird",
		Args: []string{daemon, "-f", "-c", conf, "-s", conf + ".ctl", "-P", conf + ".pid"},
	}))(t)
	return &leaf{
		t:      t,
		socket: conf + ".ctl",
		names:  map[netip.Addr]string{},
		all:    func(names map[netip.Addr]string) ([]string, error) { return birdRoutes(conf+".ctl", names) },
	}
}

func birdRoutes(socket string, names map[netip.Addr]string) (out []string, err error) {
	text, err := exec.Command("birdc", "-s", socket, "show", "route", "all").CombinedOutput()
	if err != nil {
		return nil, fmt.Errorf("%w: %s", err, text)
	}
	prefix := ""
	path := 0
	for line := range strings.Lines(string(text)) {
		words := strings.Fields(line)
		switch {
		case len(words) > 2 && words[1] == "unicast":
			prefix = words[0]
		case len(words) > 0 && words[0] == "BGP.as_path:":
			path = len(words) - 1
		case len(words) > 1 && words[0] == "BGP.next_hop:":
			a, err := netip.ParseAddr(words[1])
			if err != nil {
				return nil, err
			}
			out = append(out, fmt.Sprintf("%s %s %d", prefix, names[a], path))
		}
	}
	return out, nil
}

// startFRRouting starts FRR with an example.
func startFRRouting(t *testing.T, h *lab.Host, name string, oldnew ...string) *leaf {
	t.Helper()
	needs(t, "vtysh", "frr")
	f, err := h.NewBGP("")
	if errors.Is(err, fs.ErrNotExist) {
		t.Skip(err)
	}
	must.Do(t, err)
	must.Do(t, f.Start())
	out := must.Get(f.Vtysh("-f", example(t, name, oldnew...)))(t)
	if strings.Contains(out, "%") {
		t.Errorf("FRR says to %s: %s", name, out)
	}
	return &leaf{
		t:     t,
		frr:   f,
		names: map[netip.Addr]string{},
		all:   func(names map[netip.Addr]string) ([]string, error) { return frrRoutes(f, names) },
	}
}

func frrRoutes(f *lab.FRR, names map[netip.Addr]string) (out []string, err error) {
	for _, family := range []string{"ipv4", "ipv6"} {
		text, err := f.Show("bgpd", "bgp "+family+" unicast json")
		if err != nil {
			return nil, err
		}
		var all struct {
			Routes map[string][]struct {
				Path     string
				NextHops []struct{ IP netip.Addr }
			}
		}
		if err := json.Unmarshal([]byte(text), &all); err != nil {
			return nil, fmt.Errorf("%w: %s", err, text)
		}
		for prefix, paths := range all.Routes {
			for _, p := range paths {
				out = append(out, fmt.Sprintf("%s %s %d", prefix, names[p.NextHops[0].IP], len(strings.Fields(p.Path))))
			}
		}
	}
	return out, nil
}

func (b *leaf) await(what string, want ...string) {
	b.t.Helper()
	var got []string
	defer func() {
		if b.t.Failed() {
			b.t.Logf("%s: it has %q, want %q", what, got, want)
		}
	}()
	until(b.t, what, eventually.Slack, func() bool { got = b.routes(); return slices.Equal(got, want) })
}

// TestLeaf runs BIRD or FRR as the leaf router of three nodes and checks its routes in both address
// families. The nodes peer with the leaf either directly or through a routing daemon on their own
// host. All configurations are the examples from the manual.
func TestLeaf(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	for _, tt := range []struct {
		by, way string
		start   func(t *testing.T, h *lab.Host, name string, oldnew ...string) *leaf
	}{
		{"bird", "leaf", startBIRD},
		{"bird", "host", startBIRD},
		{"frr", "leaf", startFRRouting},
		{"frr", "host", startFRRouting},
	} {
		t.Run(tt.by+" "+tt.way, func(t *testing.T) {
			t.Parallel()
			l := lab.NewForTest(t)
			leaf := addHost(t, l, "leaf", 9)
			here := []string{"10.0.1.0/24", "10.0.0.0/24", "2001:db8:1::/64", "2001:db8::/64", "10.0.1.254",
				leaf.IPv4.String(), "2001:db8:1::254", leaf.IPv6.String()}
			section := fmt.Sprintf("{as: 64512, neighbors: [%s, %q], password: lab}", leaf.IPv4, leaf.IPv6)
			more := 0
			signed := []string{"as 65001;", `as 65001; password "lab";`, "neighbor HOSTS passive\n",
				"neighbor HOSTS passive\n neighbor HOSTS password lab\n"}
			if tt.way == "host" {
				section = `{as: 64512, neighbors: [127.0.0.1, "::1"]}`
				more = 1
				signed = nil
			}
			var hosts []*lab.Host
			for i := range 3 {
				hosts = append(hosts, addHost(t, l, fmt.Sprintf("n%d", i+1), i+1))
			}
			b := tt.start(t, leaf, "fabric-leaf-"+tt.by+".conf", slices.Concat(signed, named(hosts), here)...)
			for _, h := range hosts {
				b.names[h.IPv4] = h.Name
				b.names[h.IPv6] = h.Name
				if tt.way == "host" {
					tt.start(t, h, "fabric-host-"+tt.by+".conf", append(here, "10.0.1.1", h.IPv4.String())...)
				}
			}
			b.follows(routedFleet(t, l, hosts, section), fsm.MaxASPathLength+more)
		})
	}
}

// named has the example of a leaf with FRR name these hosts.
func named(hosts []*lab.Host) []string {
	four := ""
	six := ""
	for _, h := range hosts {
		four += fmt.Sprintf(" neighbor %s peer-group HOSTS\n", h.IPv4)
		six += fmt.Sprintf(" neighbor %s peer-group HOSTS\n", h.IPv6)
	}
	return []string{" neighbor 10.0.1.1 peer-group HOSTS\n", four, " neighbor 2001:db8:1::1 peer-group HOSTS\n", six}
}

// routedLease outlasts a stall of 3 s, so that a busy machine causes no failover. It is half of the
// graceful restart time, so that a killed owner's routes coexist with its successor's for a while.
const routedLease = 4500 * time.Millisecond

// routedFleet starts a cluster with the group of the example fabric.yaml, which can have more
// addresses.
func routedFleet(t *testing.T, l *lab.Lab, hosts []*lab.Host, section string, more ...string) *fleet {
	t.Helper()
	binary := must.Get(build())(t)
	key := filepath.Join(l.Dir(), "cluster.key")
	if out, err := exec.Command(binary, "keygen", "--out", key).CombinedOutput(); err != nil {
		t.Fatalf("quorate keygen: %v: %s", err, out)
	}
	f := &fleet{mode: cluster}
	for _, h := range hosts {
		base := filepath.Join(l.Dir(), h.Name)
		n := &node{host: h, binary: binary, config: base + ".yaml", socket: base + ".sock"}
		must.Do(t, os.WriteFile(n.config,
			fmt.Appendf(nil, "cluster: fabric\nlease: %v\nnode: %s\naddress: %s:7950\npeers: [%s]\nkey_file: %s\ndata_dir: %s.data\nsocket: %s\nbgp: %s\n"+
				"vips:\n  web: {addresses: [%s], announce: bgp}\n",
				routedLease, h.Name, h.IPv4, strings.Join(portsOf(hosts), ", "), key, base, n.socket, section,
				strings.Join(append(more, "10.99.0.1/32", `"2001:db8:99::1/128"`), ", ")), 0o644))
		f.nodes = append(f.nodes, n)
	}
	must.Do(t, f.start(t.Context()))
	t.Cleanup(func() {
		for _, n := range f.nodes {
			noPanic(t, n.proc)
		}
	})
	return f
}

// shorter is by how much the path of the next owner is.
const shorter = 5

// follows moves the group, kills its owner and stops the other nodes, and checks that the routes
// follow. long is the length of the AS path in the steady state.
func (b *leaf) follows(f *fleet, long int) {
	b.t.Helper()
	at := func(host string, times int) []string {
		return []string{fmt.Sprintf("10.99.0.1/32 %s %d", host, times),
			fmt.Sprintf("2001:db8:99::1/128 %s %d", host, times)}
	}
	first := 0 // whoever was ready first has it, and no earlier owner shortens the path
	until(b.t, "somebody announces the group", eventually.Slack, func() bool {
		routes := b.routes()
		first = slices.IndexFunc([]string{"n1", "n2", "n3"}, func(name string) bool {
			return slices.Equal(routes, at(name, long))
		})
		return first >= 0
	})
	next := (first + 1) % 3
	third := f.nodes[(first+2)%3]
	name := fmt.Sprintf("n%d", next+1)
	moved := time.Now()
	until(b.t, "the group moves to "+name, eventually.Slack, func() bool {
		out, err := exec.Command(third.binary, "move", "web", name, "--socket", third.socket).CombinedOutput()
		return err == nil || strings.Contains(string(out), "is on "+name+" already")
	})
	b.await("the next owner has a shorter path", at(name, long-shorter)...)
	b.await("which gets long again", at(name, long)...)
	must.Do(b.t, f.nodes[next].proc.Kill())
	until(b.t, "a killed owner's routes are kept beside those of the next one", eventually.Slack, func() bool {
		got := strings.Join(b.routes(), ", ")
		shorterBy := func(steps int) bool { return strings.Count(got, fmt.Sprintf(" %d", long-steps*shorter)) == 2 }
		// A failover within 20 s of the move must shorten the path further. On a busy machine it can
		// come later.
		late := time.Since(moved) > 2*fsm.StaleRouteTime
		return strings.Count(got, " "+name+" ") == 2 && (shorterBy(2) || late && shorterBy(1))
	})
	until(b.t, "they are gone after the time for a restart", eventually.Slack, func() bool {
		return !strings.Contains(strings.Join(b.routes(), ", "), " "+name+" ")
	})
	must.Do(b.t, f.nodes[first].proc.Stop(20*time.Second))
	must.Do(b.t, third.proc.Stop(20*time.Second))
	b.await("all are stopped")
}
