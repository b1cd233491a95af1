package services

import (
	"flag"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/tests/e2e/lab"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/tier"
)

var withExamples = flag.Bool("examples", false,
	"also install every other example and check that it is healthy, which takes a minute")

// slowestWarning is how long a new cluster needs to report everything that it may report. The
// slowest finding is a VIP that does not reply to three rounds of probes.
const slowestWarning = 12 * time.Second

// An exampleSetup describes the hosts that an example needs.
type exampleSetup struct {
	hosts []int // host numbers: n1 has the address 10.0.0.1
	// prepare, if not nil, runs on each host before quorate starts.
	prepare func(t *testing.T, h *host)
}

var threeHosts = []int{1, 2, 3}

var exampleSetups = map[string]exampleSetup{
	"three-nodes.yaml":     {hosts: threeHosts},
	"fence-lifetime.yaml":  {hosts: threeHosts},
	"with-keepalived.yaml": {hosts: threeHosts},
	"vrrp-router.yaml":     {hosts: []int{1, 2}},
	"dual-master.yaml":     {threeHosts, serveOK("127.0.0.1:80")},
	"spread-five.yaml":     {[]int{1, 2, 3, 4, 5}, serveOK("127.0.0.1:443")},
	"postgresql.yaml":      {threeHosts, imitatePatroni},
	"ipv6.yaml": {threeHosts, func(t *testing.T, h *host) {
		own := "fd00::" + strings.TrimPrefix(h.Name, "n")
		h.run(t, fmt.Sprintf(`ip addr add %s/64 dev eth0 nodad && sed -i '/^address:/s/fd00::1/%[1]s/' /etc/quorate/quorate.yaml`,
			own))
	}},
	"witness.yaml": {[]int{1, 2, 9}, func(t *testing.T, h *host) {
		if h.Name != "n9" { // the file is that of the witness
			h.run(t, fmt.Sprintf(`sed -i -e '/^role:/d' -e 's/^node: w1/node: %s/' `+
				`-e 's/^address: 10.0.0.9/address: %s/' /etc/quorate/quorate.yaml`,
				h.Name, h.IPv4))
		}
	}},
}

// deliberateWarnings lists the findings that an example has even when it is healthy. fence:
// lifetime weakens the single-owner guarantee, and the status keeps saying so.
var deliberateWarnings = map[string][]string{"fence-lifetime.yaml": {"fence"}}

// notInExampleSetups lists the remaining examples, with the reason.
var notInExampleSetups = map[string]string{
	"haproxy.yaml":   "TestHAProxy checks it",
	"resolver.yaml":  "TestResolver checks it",
	"firewalls.yaml": "TestFirewalls checks it",
	"redis.yaml":     "TestRedis checks it",
	"fabric.yaml":    "TestExamplesAreHealthyWithBGP checks it",
	"all-keys.yaml":  "it is a reference, not an installation",
}

// TestEveryExampleIsListed keeps new examples from escaping TestExamplesAreHealthy.
func TestEveryExampleIsListed(t *testing.T) {
	isConfig := regexp.MustCompile(`(?m)^vips:`)
	for _, path := range must.Get(filepath.Glob(examples + "*.yaml"))(t) {
		name := filepath.Base(path)
		if _, ok := exampleSetups[name]; !ok && notInExampleSetups[name] == "" &&
			isConfig.Match(must.Get(os.ReadFile(path))(t)) {
			t.Errorf("example %s is not tested: add it to exampleSetups or notInExampleSetups", name)
		}
	}
}

// TestExamplesAreHealthy installs each example, and checks that its status is OK and no alert
// fires. Without -examples it runs only postgresql.yaml, whose health check fails on a healthy
// replica.
func TestExamplesAreHealthy(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	for name, setup := range exampleSetups {
		t.Run(name, func(t *testing.T) {
			if !*withExamples && name != "postgresql.yaml" {
				t.Skip("make services-test runs it")
			}
			t.Parallel()
			s := newSiteOf(t, setup.hosts, name)
			for _, h := range s.hosts {
				if setup.prepare != nil {
					setup.prepare(t, h)
				}
			}
			s.startQuorate(t)
			s.awaitAllNodes(t)
			time.Sleep(slowestWarning)
			s.wantHealthy(t, deliberateWarnings[name]...)
		})
	}
}

// TestExamplesAreHealthyWithBGP installs fabric.yaml, with all nodes behind one BIRD router.
func TestExamplesAreHealthyWithBGP(t *testing.T) {
	tier.Long(t)
	if !*withExamples {
		t.Skip("make services-test runs it")
	}
	t.Parallel()
	s := newSite(t, "fabric.yaml", "bird")
	leaf := s.client
	onLAN := strings.NewReplacer("10.0.1.254", leaf.IPv4.String(), "2001:db8:1::254", leaf.IPv6.String(),
		"10.0.1.0/24", "10.0.0.0/24", "2001:db8:1::/64", "2001:db8::/64",
		"10.0.1.1:", "10.0.0.1:", "10.0.2.1:", "10.0.0.2:", "10.0.3.1:", "10.0.0.3:")
	read := func(name string) string { return onLAN.Replace(string(must.Get(os.ReadFile(examples + name))(t))) }
	conf := filepath.Join(t.TempDir(), "bird.conf")
	must.Do(t, os.WriteFile(conf, []byte(read("fabric-leaf-bird.conf")), 0o600))
	must.Get(leaf.Start(lab.Command{
		Name: "bird",
		Args: []string{"bird", "-f", "-c", conf, "-s", conf + ".ctl", "-P", conf + ".pid"},
	}))(t)
	for _, h := range s.hosts {
		h.writeFile(t, "/etc/quorate/quorate.yaml", h.localize(read("fabric.yaml"))+"http: "+metricsAddress+"\n")
	}
	s.startQuorate(t)
	s.awaitAllNodes(t)
	time.Sleep(slowestWarning)
	s.wantHealthy(t)
}

// serveOK returns a function that makes a host reply to all HTTP requests at address with 200.
func serveOK(address string) func(*testing.T, *host) {
	return func(t *testing.T, h *host) { h.serve(t, address, func(http.ResponseWriter, *http.Request) {}) }
}

// imitatePatroni imitates Patroni's REST API, etcd and PostgreSQL's data directory, with n1 as the
// primary. The witness n3 has none of them, and lacks the user postgres.
func imitatePatroni(t *testing.T, h *host) {
	if h.Name == "n3" {
		h.run(t, "sed -i /^postgres:/d /etc/passwd")
		return
	}
	h.installRoleScript(t)
	h.run(t, "id postgres || useradd --system --user-group postgres")
	h.start(t, "postgres", asPostgres+"sleep 1d")
	h.run(t, "install -d -o postgres -m 700 "+dataDir)
	h.run(t, "(cat /run/postgres.main; echo ready) >"+dataDir+"/postmaster.pid")
	passing := []string{"/health"}
	if h.Name == "n1" {
		passing = append(passing, "/primary")
	} else {
		h.run(t, "touch "+dataDir+"/standby.signal")
	}
	h.serve(t, "127.0.0.1:2379", etcdWith(v3Key("n1"), v3TTL(30), http.NotFound))
	h.serve(t, "127.0.0.1:8008", func(w http.ResponseWriter, r *http.Request) {
		if !slices.Contains(passing, r.URL.Path) {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
	})
}

// serve runs an HTTP server on the host until the test ends.
func (h *host) serve(t *testing.T, address string, handler http.HandlerFunc) {
	t.Helper()
	var l net.Listener
	must.Do(t, h.Do(func() (err error) {
		l, err = net.Listen("tcp", address)
		return err
	}))
	server := &http.Server{ReadHeaderTimeout: 10 * time.Second, Handler: handler}
	go func() { _ = server.Serve(l) }() // returns when the server is closed
	t.Cleanup(func() { _ = server.Close() })
}
