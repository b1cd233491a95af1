package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/tests/e2e/lab"
)

// A set is one of the examples. Its folder below deploy/compose has its name, and its network is
// 10.51.number.0/24.
type set struct {
	name   string
	number int
	vips   int    // from 10.51.number.200 on
	url    string // what a client asks for
	dns    string // the server that knows its name

	folder  string                             // where it is; empty: deploy/compose/name
	single  bool                               // each container is a whole host
	before  func(*show, context.Context) error // what is done to the copied folder
	prepare func(*show, context.Context) error // what makes its hosts nodes, when they run
	events  []event                            // empty: those of the examples
}

var sets = []set{
	{name: "hot-standby", number: 1, vips: 1, url: "http://10.51.1.200/"},
	{name: "dual-master", number: 2, vips: 2, url: "http://10.51.2.200/"},
	{name: "dns-round-robin", number: 3, vips: 2, url: "http://web.test/", dns: "10.51.3.53:53"},
	{name: "haproxy", number: 4, vips: 1, url: "http://10.51.4.200/"},
	{
		name:   "mixed-fleet",
		number: 5,
		vips:   1,
		url:    "http://10.51.5.200/",
		events: append(usual[:len(usual):len(usual)], event{"quorate killed everywhere", false, (*show).killAll}),
	},
	// What users wrote against a release goes on working with the image of this version.
	{
		name:   "add7414",
		folder: "tests/compat/testdata/add7414/written/compose",
		number: 1,
		vips:   1,
		url:    "http://10.51.1.200/",
	},
	hosts,
}

const (
	settleLimit = 3 * time.Minute // a start takes some ten seconds on an idle machine
	settledFor  = 2 * time.Second
	after       = 3 * time.Second  // how long an event is watched when all is done
	takesOver   = 30 * time.Second // after three adverts that did not come, one a second
	fresh       = time.Second      // an answer that is younger says who the owner is
)

// A show is a set that runs, with those who look at it from outside.
type show struct {
	set
	engine *engine
	folder string
	probes []*lab.Probe
	client *client
	player *lab.Host          // where the client is
	names  map[lab.MAC]string // of all nodes, also of earlier lives
	others map[string]bool    // the nodes without quorate
	began  lab.Instant
}

// start copies the folder, as a user does, and starts it. The caller stops it, also after an error.
func (s set) start(ctx context.Context, e *engine, observers []*lab.Host) (*show, error) {
	w := &show{set: s, engine: e, player: observers[1], names: map[lab.MAC]string{}, others: map[string]bool{}}
	w.folder = filepath.Join(e.dir, s.name)
	if err := os.CopyFS(w.folder, os.DirFS(cmp.Or(s.folder, "deploy/compose/"+s.name))); err != nil {
		return w, fmt.Errorf("copy the folder: %w", err)
	}
	if s.before != nil {
		if err := s.before(w, ctx); err != nil {
			return w, err
		}
	}
	if err := w.compose(ctx, "up", "-d"); err != nil {
		return w, err
	}
	if err := w.plug(ctx, observers); err != nil {
		return w, err
	}
	if s.prepare != nil {
		if err := s.prepare(w, ctx); err != nil {
			return w, err
		}
	}
	w.began = lab.Now()
	for i := range s.vips {
		p, err := observers[0].StartProbe(netip.AddrFrom4([4]byte{10, 51, byte(s.number), byte(200 + i)}),
			lab.DefaultPeriod, 0)
		if err != nil {
			return w, err
		}
		w.probes = append(w.probes, p)
	}
	if err := w.settle(ctx); err != nil {
		return w, err
	}
	w.client = startClient(observers[1], s.url, s.dns)
	return w, nil
}

// stop ends the set and removes all that it made.
func (w *show) stop(ctx context.Context) error {
	if w.client != nil {
		w.client.close()
	}
	for _, p := range w.probes {
		p.Close()
	}
	return w.compose(ctx, "down", "--volumes", "--timeout", "5")
}

func (w *show) compose(ctx context.Context, args ...string) error {
	sources, err := os.Getwd() // for a folder that was copied
	if err != nil {
		return err
	}
	_, err = w.engine.run(ctx, w.folder, nil,
		slices.Concat([]string{"env", "QUORATE=" + sources}, w.engine.compose, args)...)
	return err
}

// plug joins the network of the containers with that of the lab, and gives the observers an address
// in it.
func (w *show) plug(ctx context.Context, observers []*lab.Host) error {
	id, err := w.engine.docker(ctx, nil, "network", "ls", "--quiet", "--no-trunc", "--filter",
		"label=com.docker.compose.project="+w.name)
	if err != nil {
		return err
	}
	if len(id) < 12 || strings.Contains(id, "\n") {
		return fmt.Errorf("the example has to have one network, and has %q", id)
	}
	steps := [][]string{{"-n", w.engine.host.Namespace(), "link", "set", "eth0", "master", "br-" + id[:12]}}
	for i, h := range observers {
		address := fmt.Sprintf("10.51.%d.%d/24", w.number, 101+i)
		steps = append(steps, []string{"-n", h.Namespace(), "addr", "replace", address, "dev", "eth0"})
	}
	for _, args := range steps {
		if out, err := exec.CommandContext(ctx, "ip", args...).CombinedOutput(); err != nil {
			return fmt.Errorf("ip %s: %w: %s", strings.Join(args, " "), err, out)
		}
	}
	return nil
}

// A node is what shares one network namespace.
type node struct {
	name       string
	containers []string
	quorate    string // the container that has it; empty: none
}

// nodes asks the engine for the nodes of the set.
func (w *show) nodes(ctx context.Context) (map[string]*node, error) {
	ids, err := w.engine.docker(ctx, nil, "ps", "--all", "--quiet", "--no-trunc", "--filter",
		"label=com.docker.compose.project="+w.name)
	if err != nil {
		return nil, err
	}
	out, err := w.engine.docker(ctx, nil, append([]string{"inspect"}, strings.Fields(ids)...)...)
	if err != nil {
		return nil, err
	}
	var all []struct {
		ID     string `json:"Id"`
		Config struct {
			Hostname string
			Labels   map[string]string
		}
		HostConfig      struct{ NetworkMode string }
		NetworkSettings struct {
			Networks map[string]struct{ MacAddress string }
		}
	}
	if err := json.Unmarshal([]byte(out), &all); err != nil {
		return nil, fmt.Errorf("read what docker inspect says: %w", err)
	}
	byID := map[string]*node{}
	nodes := map[string]*node{}
	for _, c := range all {
		for _, n := range c.NetworkSettings.Networks {
			if mac, err := net.ParseMAC(n.MacAddress); err == nil {
				w.names[lab.MAC(mac)] = c.Config.Hostname
			}
		}
		if !strings.HasPrefix(c.HostConfig.NetworkMode, "container:") {
			byID[c.ID] = &node{name: c.Config.Hostname, containers: []string{c.ID}}
			if w.single {
				byID[c.ID].quorate = c.ID
			}
			nodes[c.Config.Hostname] = byID[c.ID]
		}
	}
	for _, c := range all {
		n := byID[strings.TrimPrefix(c.HostConfig.NetworkMode, "container:")]
		if n == nil {
			continue
		}
		n.containers = append(n.containers, c.ID)
		if strings.HasPrefix(c.Config.Labels["com.docker.compose.service"], "quorate") {
			n.quorate = c.ID
		}
	}
	for _, n := range nodes {
		w.others[n.name] = n.quorate == ""
	}
	return nodes, nil
}

// owner returns who answers for an address now; empty: nobody.
func (w *show) owner(vip int) string {
	now := lab.Now()
	answers := w.probes[vip].TraceBetween(now.Add(-fresh), now).Replies
	if len(answers) == 0 {
		return ""
	}
	return w.name4(answers[len(answers)-1].MAC)
}

func (w *show) name4(mac lab.MAC) string {
	if name, ok := w.names[mac]; ok {
		return name
	}
	return mac.String()
}

// settle returns when all nodes have been well for a while, and every address is on a node of its
// own.
func (w *show) settle(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, settleLimit)
	defer cancel()
	nodes, err := w.nodes(ctx)
	if err != nil {
		return err
	}
	var since lab.Instant
	for {
		err := w.well(ctx, nodes["n1"])
		switch {
		case err != nil:
			since = 0
		case since == 0:
			since = lab.Now()
		case lab.Now().Sub(since) >= settledFor:
			return nil
		}
		if lab.Sleep(ctx, 200*time.Millisecond) != nil {
			return fmt.Errorf("the nodes are not well after %s: %w", settleLimit, err)
		}
	}
}

// well says what is wrong. One node is asked: it knows of all.
func (w *show) well(ctx context.Context, n *node) error {
	out, err := w.quorate(ctx, n, "status", "--json")
	var st struct {
		Verdict  string
		Findings []struct{ What string }
	}
	if jerr := json.Unmarshal([]byte(out), &st); jerr != nil {
		return fmt.Errorf("ask %s: %w", n.name, errors.Join(err, jerr))
	}
	if st.Verdict != "ok" {
		return fmt.Errorf("%s says %s: %v", n.name, st.Verdict, st.Findings)
	}
	owners := map[string]bool{}
	for vip := range w.probes {
		owner := w.owner(vip)
		if owners[owner] = true; w.others[owner] {
			return fmt.Errorf("%s has not given the address back", owner)
		}
	}
	if owners[""] || len(owners) < w.vips {
		return fmt.Errorf("%d addresses are answered for by %v", w.vips, owners)
	}
	return nil
}

// quorate runs its command line on a node.
func (w *show) quorate(ctx context.Context, n *node, args ...string) (string, error) {
	return w.engine.docker(ctx, nil, append([]string{"exec", n.quorate, "quorate"}, args...)...)
}
