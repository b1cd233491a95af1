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

// A leaf is a routing daemon to which the nodes announce their VIPs.
type leaf struct {
	t     *testing.T
	names map[netip.Addr]string // host names by next-hop address

	socket     string // BIRD's control socket
	frr        *lab.FRR
	listRoutes func(names map[netip.Addr]string) ([]string, error)
}

// routes returns the sorted routes in the form "PREFIX HOST AS_PATH_LENGTH".
func (l *leaf) routes() []string {
	out, err := l.listRoutes(l.names)
	if err != nil {
		return []string{err.Error()}
	}
	slices.Sort(out)
	return out
}

// writeExample copies a file from deploy/examples to a temporary file, and applies the replacements
// in oldnew.
func writeExample(t *testing.T, name string, oldnew ...string) (path string) {
	t.Helper()
	text := must.Get(os.ReadFile("../../../deploy/examples/" + name))(t)
	path = filepath.Join(t.TempDir(), "conf")
	must.Do(t, os.WriteFile(path, []byte(strings.NewReplacer(oldnew...).Replace(string(text))), 0o644))
	return path
}

// startBIRD starts BIRD with an example configuration.
func startBIRD(t *testing.T, h *lab.Host, name string, oldnew ...string) *leaf {
	t.Helper()
	daemon := requireProgram(t, "bird", "bird2")
	requireProgram(t, "birdc", "bird2")
	conf := writeExample(t, name, oldnew...)
	must.Get(h.Start(lab.Command{
		Name: "bird",
		Args: []string{daemon, "-f", "-c", conf, "-s", conf + ".ctl", "-P", conf + ".pid"},
	}))(t)
	return &leaf{
		t:          t,
		socket:     conf + ".ctl",
		names:      map[netip.Addr]string{},
		listRoutes: func(names map[netip.Addr]string) ([]string, error) { return birdRoutes(conf+".ctl", names) },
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

// startFRRBGP starts FRR's BGP daemon with an example configuration.
func startFRRBGP(t *testing.T, h *lab.Host, name string, oldnew ...string) *leaf {
	t.Helper()
	requireProgram(t, "vtysh", "frr")
	f, err := h.NewBGP("")
	if errors.Is(err, fs.ErrNotExist) {
		t.Skip(err)
	}
	must.Do(t, err)
	must.Do(t, f.Start())
	out := must.Get(f.Vtysh("-f", writeExample(t, name, oldnew...)))(t)
	if strings.Contains(out, "%") {
		t.Errorf("vtysh reports errors in the example %s: %s", name, out)
	}
	return &leaf{
		t:          t,
		frr:        f,
		names:      map[netip.Addr]string{},
		listRoutes: func(names map[netip.Addr]string) ([]string, error) { return frrRoutes(f, names) },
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

// await waits until the leaf has exactly the given routes.
func (l *leaf) await(what string, want ...string) {
	l.t.Helper()
	var got []string
	defer func() {
		if l.t.Failed() {
			l.t.Logf("waiting until %s: the leaf's routes = %q, want %q", what, got, want)
		}
	}()
	until(l.t, what, eventually.Slack, func() bool { got = l.routes(); return slices.Equal(got, want) })
}

// TestLeaf runs BIRD or FRR as the leaf router of three nodes and checks its routes in both address
// families. The nodes peer with the leaf either directly or through a routing daemon on their own
// host. All configurations are the examples from the manual.
func TestLeaf(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	for _, tt := range []struct {
		daemon, via string
		start       func(t *testing.T, h *lab.Host, name string, oldnew ...string) *leaf
	}{
		{"bird", "leaf", startBIRD},
		{"bird", "host", startBIRD},
		{"frr", "leaf", startFRRBGP},
		{"frr", "host", startFRRBGP},
	} {
		t.Run(tt.daemon+" "+tt.via, func(t *testing.T) {
			t.Parallel()
			l := lab.NewForTest(t)
			leafHost := addHost(t, l, "leaf", 9)
			addrReplacements := []string{"10.0.1.0/24", "10.0.0.0/24", "2001:db8:1::/64", "2001:db8::/64", "10.0.1.254",
				leafHost.IPv4.String(), "2001:db8:1::254", leafHost.IPv6.String()}
			bgpSection := fmt.Sprintf("{as: 64512, neighbors: [%s, %q], password: lab}", leafHost.IPv4, leafHost.IPv6)
			extraHops := 0
			passwordReplacements := []string{"as 65001;", `as 65001; password "lab";`, "neighbor HOSTS passive\n",
				"neighbor HOSTS passive\n neighbor HOSTS password lab\n"}
			if tt.via == "host" {
				bgpSection = `{as: 64512, neighbors: [127.0.0.1, "::1"]}`
				extraHops = 1
				passwordReplacements = nil
			}
			var hosts []*lab.Host
			for i := range 3 {
				hosts = append(hosts, addHost(t, l, fmt.Sprintf("n%d", i+1), i+1))
			}
			replacements := slices.Concat(passwordReplacements, frrNeighbors(hosts), addrReplacements)
			router := tt.start(t, leafHost, "fabric-leaf-"+tt.daemon+".conf", replacements...)
			for _, h := range hosts {
				router.names[h.IPv4] = h.Name
				router.names[h.IPv6] = h.Name
				if tt.via == "host" {
					tt.start(t, h, "fabric-host-"+tt.daemon+".conf",
						append(addrReplacements, "10.0.1.1", h.IPv4.String())...)
				}
			}
			router.checkRoutesFollow(startBGPCluster(t, l, hosts, bgpSection), fsm.MaxASPathLength+extraHops)
		})
	}
}

// frrNeighbors returns the replacements that make FRR's leaf example list these hosts as
// neighbours.
func frrNeighbors(hosts []*lab.Host) []string {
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

// startBGPCluster starts a cluster with the group of the example fabric.yaml, plus any extra VIPs.
func startBGPCluster(t *testing.T, l *lab.Lab, hosts []*lab.Host, bgpSection string, extraVIPs ...string) *fleet {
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
		text := fmt.Appendf(nil, "cluster: fabric\nlease: %v\nnode: %s\naddress: %s:7950\npeers: [%s]\nkey_file: %s\n"+
			"data_dir: %s.data\nsocket: %s\nbgp: %s\nvips:\n  web: {addresses: [%s], announce: bgp}\n",
			routedLease, h.Name, h.IPv4, strings.Join(peerAddresses(hosts), ", "), key, base, n.socket, bgpSection,
			strings.Join(append(extraVIPs, "10.99.0.1/32", `"2001:db8:99::1/128"`), ", "))
		must.Do(t, os.WriteFile(n.config, text, 0o644))
		f.nodes = append(f.nodes, n)
	}
	must.Do(t, f.start(t.Context()))
	t.Cleanup(func() {
		for _, n := range f.nodes {
			checkNoPanic(t, n.proc)
		}
	})
	return f
}

// pathStep is the amount by which a new owner shortens its AS path.
const pathStep = 5

// checkRoutesFollow moves the group, kills its owner and stops the other nodes, and checks that the
// routes follow. fullLength is the length of the AS path in the steady state.
func (l *leaf) checkRoutesFollow(f *fleet, fullLength int) {
	l.t.Helper()
	routesVia := func(host string, pathLength int) []string {
		return []string{fmt.Sprintf("10.99.0.1/32 %s %d", host, pathLength),
			fmt.Sprintf("2001:db8:99::1/128 %s %d", host, pathLength)}
	}
	// The first node to be ready owns the group. It has no predecessor, so its path has the full
	// length.
	first := 0
	until(l.t, "the leaf has routes to both VIPs from one node", eventually.Slack, func() bool {
		routes := l.routes()
		first = slices.IndexFunc([]string{"n1", "n2", "n3"}, func(name string) bool {
			return slices.Equal(routes, routesVia(name, fullLength))
		})
		return first >= 0
	})
	next := (first + 1) % 3
	third := f.nodes[(first+2)%3]
	name := fmt.Sprintf("n%d", next+1)
	moved := time.Now()
	until(l.t, "the group moves to "+name, eventually.Slack, func() bool {
		out, err := exec.Command(third.binary, "move", "web", name, "--socket", third.socket).CombinedOutput()
		return err == nil || strings.Contains(string(out), "is on "+name+" already")
	})
	l.await("the new owner announces a shorter AS path", routesVia(name, fullLength-pathStep)...)
	l.await("the new owner's AS path returns to its full length", routesVia(name, fullLength)...)
	must.Do(l.t, f.nodes[next].proc.Kill())
	until(l.t, "the leaf has the killed owner's routes and its successor's shorter ones", eventually.Slack,
		func() bool {
			got := strings.Join(l.routes(), ", ")
			shorterBy := func(steps int) bool {
				return strings.Count(got, fmt.Sprintf(" %d", fullLength-steps*pathStep)) == 2
			}
			// A failover within 20 s of the move must shorten the path further. On a busy machine
			// it can come later.
			late := time.Since(moved) > 2*fsm.StaleRouteTime
			return strings.Count(got, " "+name+" ") == 2 && (shorterBy(2) || late && shorterBy(1))
		})
	until(l.t, "the killed owner's routes expire after the graceful restart time", eventually.Slack, func() bool {
		return !strings.Contains(strings.Join(l.routes(), ", "), " "+name+" ")
	})
	must.Do(l.t, f.nodes[first].proc.Stop(20*time.Second))
	must.Do(l.t, third.proc.Stop(20*time.Second))
	l.await("all routes are withdrawn after the nodes have stopped")
}
