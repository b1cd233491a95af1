package incidents

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"text/template"

	"github.com/quorate/quorate/internal/util/slicesx"
	"github.com/quorate/quorate/tests/e2e/lab"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/testbin"
)

var buildDir string

var build = sync.OnceValues(func() (string, error) { return testbin.Build(buildDir) })

// Many clusters run at once, because they mostly wait for timers.
func TestMain(m *testing.M) { os.Exit(lab.RunTests(m, 20, &buildDir)) }

// A shape is a kind of cluster.
type shape struct {
	name          string
	nodes         int // with two, the cluster has a shared witness
	secondNetwork bool
}

var shapes = []shape{{"pair", 2, false}, {"two-networks", 2, true}, {"three-nodes", 3, false}}

func (sh shape) hasWitness() bool { return sh.nodes == 2 }

// nodeConfig is a node's file. The group is like one that is imported from keepalived. The lease rides out
// the stalls of a busy machine.
var nodeConfig = template.Must(template.New("quorate.yaml").Parse(`cluster: prod
node: {{.Name}}
address: {{.Address}}:7950
peers: [{{.Peers}}]
key_file: {{.Dir}}/cluster.key
data_dir: {{.DataDir}}
socket: {{.Dir}}/socket
lease: 1s
{{with .Token}}witness: {{.}}{{end}}
{{if .SecondNetwork}}second_network: 10.0.79.0/24{{end}}
checks:
  proxy: {tcp: "127.0.0.1:8080", interval: 2s, timeout: 1500ms, fall: 2}
vips:
  web:
    addresses: [10.0.0.200/24]
    interface: eth0
    placement: priority
    priority: {n1: 150, n2: 120}
    checks: [proxy]
    when_all_fail: release
    vrrp: {id: 51}
    hooks: { {{with .StartHook}}{{.}}: [{{$.Bin}}/start], {{end}}backup: [{{.Bin}}/stop] }
`))

// A site is one cluster and its network.
type site struct {
	shape
	t         *testing.T
	lab       *lab.Lab
	binary    string
	key       string
	hosts     []*host      // the nodes, of which the first is the owner
	witness   *host        // nil with three nodes
	shared    *lab.Witness // the program on that host
	token     string       // of the witness
	startHook string       // active, before_active or empty
}

// A host runs a node or the shared witness.
type host struct {
	*lab.Host
	site    *site
	dir     string
	dataDir string
	disk    *lab.Disk    // nil unless dataDir has a disk of its own
	service *lab.Service // nil while the service is dead
	daemon  *lab.Process
	isOff   bool
}

// newSite returns a site on which no daemon runs yet.
func newSite(t *testing.T, sh shape) *site {
	s := &site{shape: sh, t: t, lab: lab.NewForTest(t), binary: must.Get(build())(t), startHook: "active"}
	s.key = s.newKey()
	must.Do(t, os.Mkdir(s.binDir(), 0o755))
	for range sh.nodes {
		s.addNode()
	}
	if sh.hasWitness() {
		s.witness = s.addHost("witness", 9)
		s.shared = s.witness.NewWitness(s.binary)
	}
	return s
}

// binDir returns the directory in which each daemon sees the hooks of its own host.
func (s *site) binDir() string { return filepath.Join(s.lab.Dir(), "bin") }

func (s *site) newKey() string {
	return string(must.Get(lab.RunCLI(s.t.Context(), s.binary, "keygen"))(s.t))
}

func (s *site) addHost(name string, n int) *host {
	h := &host{Host: must.Get(s.lab.AddHost(name, n))(s.t), site: s, dir: filepath.Join(s.lab.Dir(), name)}
	h.dataDir = h.path("data")
	h.must(os.MkdirAll(h.path("bin"), 0o755))
	return h
}

func (s *site) addNode() *host {
	n := len(s.hosts) + 1
	h := s.addHost(fmt.Sprint("n", n), n)
	s.hosts = append(s.hosts, h)
	if s.secondNetwork {
		h.must(h.AttachToSecondNetwork(n))
	}
	for _, hook := range []string{"bin/start", "bin/stop"} {
		h.must(os.WriteFile(h.path(hook), []byte("#!/bin/sh\n"), 0o755))
	}
	h.writeKey(s.key)
	h.startService()
	s.t.Cleanup(h.stopService)
	return h
}

// start starts all daemons.
func (s *site) start() {
	if s.witness != nil {
		s.witness.start()
		s.readToken()
	}
	for _, h := range s.hosts {
		h.start()
	}
}

// form starts the cluster, and waits until it is healthy and idle, and n1 holds the VIP.
func (s *site) form() {
	s.start()
	s.awaitOK()
	n1 := s.hosts[0]
	status := n1.status()
	if len(status.VIPs) == 0 {
		s.t.Fatalf("just after the cluster was healthy, n1 reports %+v and no group, want the group web", status.Findings)
	}
	if status.VIPs[0].Owner != n1.Name {
		n1.mustRun("move", "web", n1.Name)
		s.awaitOK()
	}
	s.awaitIdleLog()
}

func (s *site) readToken() { s.token = must.Get(s.shared.Token(s.t.Context()))(s.t) }

func (h *host) must(err error) {
	h.site.t.Helper()
	must.Do(h.site.t, err)
}

func (h *host) path(name string) string { return filepath.Join(h.dir, name) }

func (h *host) isWitness() bool { return h == h.site.witness }

// peer returns another node.
func (h *host) peer() *host {
	other, _ := slicesx.Find(h.site.hosts, func(o *host) bool { return o != h })
	return other
}

func (h *host) writeKey(key string) { h.must(os.WriteFile(h.path("cluster.key"), []byte(key), 0o600)) }

func (h *host) writeConfig() {
	s := h.site
	peers := slicesx.Map(s.hosts, func(o *host) string { return o.IPv4.String() + ":7950" })
	var text bytes.Buffer
	h.must(nodeConfig.Execute(&text, map[string]any{
		"Name": h.Name, "Address": h.IPv4, "Peers": strings.Join(peers, ", "), "Dir": h.dir, "DataDir": h.dataDir,
		"Token": s.token, "SecondNetwork": s.secondNetwork, "StartHook": s.startHook, "Bin": s.binDir(),
	}))
	h.must(os.WriteFile(h.path("quorate.yaml"), text.Bytes(), 0o644))
}

func (h *host) start() {
	s := h.site
	if h.isWitness() {
		s.shared.Dir = h.dataDir
		h.must(s.shared.Start())
		h.daemon = s.shared.Process()
		return
	}
	h.writeConfig()
	args := []string{"unshare", "--mount", "sh", "-c", `mount --bind "$0" "$1" && exec "$2" run --config "$3"`,
		h.path("bin"), s.binDir(), s.binary, h.path("quorate.yaml")}
	h.daemon = must.Get(h.Start(lab.Command{Name: "quorate", Args: args, Nice: lab.PackagedNice}))(s.t)
}

func (h *host) stop() { h.must(h.daemon.Stop(patience)) }

func (h *host) restart() {
	h.stop()
	h.start()
}

// run runs a command against the host's daemon, and returns its standard output.
func (h *host) run(args ...string) ([]byte, error) {
	args = append(args, "--config", h.path("quorate.yaml"))
	return lab.RunCLIOn(h.site.t.Context(), h.Host, h.site.binary, args...)
}

func (h *host) mustRun(args ...string) {
	h.site.t.Helper()
	h.must(h.site.lab.RetryTransient(h.site.t.Context(), func() error {
		_, err := h.run(args...)
		return err
	}))
}

// shell runs a script in the host's network namespace.
func (h *host) shell(script string) {
	h.site.t.Helper()
	_, err := lab.RunCLIOn(h.site.t.Context(), h.Host, "sh", "-ec", script)
	h.must(err)
}

func (h *host) startService() { h.startServiceOn("0.0.0.0") }

func (h *host) startServiceOn(address string) {
	h.stopService()
	h.service = must.Get(h.AcceptTCP(address + ":8080"))(h.site.t)
}

func (h *host) stopService() {
	if h.service != nil {
		h.must(h.service.Close())
		h.service = nil
	}
}
