package oracle

import (
	"errors"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/tests/e2e/lab"
	"github.com/quorate/quorate/tests/testutil/must"
)

const (
	servicePort = "8080"
	// checkScript tests the service at the given address, by default on its own host.
	checkScript = "#!/bin/bash\n: </dev/tcp/${1:-127.0.0.1}/" + servicePort + "\n"
	// notifyScript logs its arguments in a file that is named after its host's network namespace. It omits
	// the priority, which the import report names as a constant.
	notifyScript = "#!/bin/sh\necho \"$1 $2 $3\" >>\"$0.$(stat -L -c %i /proc/self/ns/net)\"\n"
	// keepNeighbours makes the client keep its ARP and NDP entries for the whole test, as a router does.
	keepNeighbours = `for d in /proc/sys/net/ipv[46]/neigh/eth?; do
	echo 3600000 >$d/base_reachable_time_ms; echo 3600 >$d/delay_first_probe_time
done
`
	clientPeriod = 100 * time.Millisecond
)

// A site has two servers and a client on two LANs. Each server runs keepalived or quorate.
type site struct {
	t       *testing.T
	lab     *lab.Lab
	pair    *lab.Pair
	servers [2]*server
	client  *lab.Host
	clients []*lab.Client // one for each VIP
}

// A server is n1 or n2.
type server struct {
	*lab.Host
	t        *testing.T
	node     *lab.Node
	conf     string // its keepalived.conf
	imported string // its quorate.yaml, without the edits of a migration step
	vips     []netip.Addr

	service   *lab.Service // nil while the service has failed
	daemon    *lab.Process
	restart   func() // starts the same daemon again
	notifyLog string
}

// newSite returns a site on which only the service and the clients run.
func newSite(t *testing.T, p pair) *site {
	t.Helper()
	s := &site{t: t, lab: lab.NewForTest(t)}
	bin := s.lab.Dir()
	must.Do(t, os.WriteFile(filepath.Join(bin, "check"), []byte(checkScript), 0o755))
	must.Do(t, os.WriteFile(filepath.Join(bin, "notify"), []byte(notifyScript), 0o755))
	s.pair = must.Get(s.lab.NewPair(binary(t)))(t)
	for i, node := range s.pair.Nodes {
		h := node.Host
		must.Do(t, h.AttachToSecondNetwork(i+1))
		srv := &server{Host: h, t: t, node: node, conf: p.confOf(i+1, bin), vips: p.vips()}
		inode := run(t, h, "stat", "-L", "--printf", "%i", "/proc/self/ns/net")
		srv.notifyLog = filepath.Join(bin, "notify."+inode)
		must.Do(t, h.ServeEcho())
		srv.startService()
		t.Cleanup(srv.stopService)
		s.servers[i] = srv
	}
	s.client = must.Get(s.lab.AddHost("client", 101))(t)
	must.Do(t, s.client.AttachToSecondNetwork(101))
	run(t, s.client, "sh", "-ec", keepNeighbours+p.clientSetup)
	for _, vip := range p.vips() {
		s.clients = append(s.clients, must.Get(s.client.StartClient(vip, clientPeriod))(t))
	}
	return s
}

// run runs a program on a host, and fails the test if the program fails.
func run(t *testing.T, h *lab.Host, args ...string) (stdout string) {
	t.Helper()
	var out, errOut strings.Builder
	cmd := exec.CommandContext(t.Context(), args[0], args[1:]...)
	cmd.Stdout = &out
	cmd.Stderr = &errOut
	must.Do(t, h.Do(cmd.Start))
	if err := cmd.Wait(); err != nil {
		t.Fatalf("%s# %s: %v\n%s%s", h.Name, strings.Join(args, " "), err, &out, &errOut)
	}
	return out.String()
}

// offeredRoutes matches the routes that the import report tells the operator to add. The report never
// wraps them.
var offeredRoutes = regexp.MustCompile(`routes: \[.*?\]`)

// importConfs starts a shared witness, and imports the files on both servers.
func (s *site) importConfs() {
	s.t.Helper()
	imports := must.Get(s.pair.Import(s.t.Context(), [2]string{s.servers[0].conf, s.servers[1].conf}))(s.t)
	for i, srv := range s.servers {
		text := imports[i].Config
		if routes := offeredRoutes.FindString(imports[i].Report); routes != "" {
			text = strings.Replace(text, "    vrrp:\n", "    "+routes+"\n    vrrp:\n", 1)
		}
		srv.imported = text
		srv.writeConfig(srv.imported)
	}
}

// startImported imports the files, and starts quorate on both servers.
func (s *site) startImported() {
	s.t.Helper()
	s.importConfs()
	s.startBoth((*server).startQuorate)
	s.servers[0].quorate("status", "--wait", "2m")
}

// startBoth starts the daemons. n1 gets a head start, so that it is keepalived's first master with
// nopreempt too.
func (s *site) startBoth(start func(*server)) {
	start(s.servers[0])
	time.Sleep(time.Second)
	start(s.servers[1])
}

func (s *server) writeConfig(text string) {
	s.t.Helper()
	must.Do(s.t, os.WriteFile(s.node.Config, []byte(text), 0o644))
}

func (s *server) startKeepalived() {
	s.t.Helper()
	s.daemon = must.Get(s.RunKeepalived(s.conf))(s.t)
	s.restart = s.startKeepalived
}

func (s *server) startQuorate() {
	s.t.Helper()
	must.Do(s.t, s.node.Start())
	s.daemon = s.node.Process()
	s.restart = s.startQuorate
}

func (s *server) stopDaemon() {
	s.t.Helper()
	must.Do(s.t, s.daemon.Stop(5*time.Second))
}

// quorate runs a command against the server's daemon.
func (s *server) quorate(args ...string) {
	s.t.Helper()
	must.Do(s.t, s.Lab().RetryTransient(s.t.Context(), func() error {
		_, err := lab.RunCLIOn(s.t.Context(), s.Host, binary(s.t), append(args, "--socket", s.node.Socket)...)
		return err
	}))
}

func (s *server) startService() {
	s.t.Helper()
	s.service = must.Get(s.AcceptTCP(":" + servicePort))(s.t)
}

func (s *server) stopService() {
	if s.service != nil {
		must.Do(s.t, s.service.Close())
		s.service = nil
	}
}

// powerOff ends the daemon without notice, disconnects the server, and discards its VIPs and their routes.
func (s *server) powerOff() {
	s.t.Helper()
	must.Do(s.t, errors.Join(s.daemon.Kill(), s.Unplug(), s.UnplugSecondNetwork()))
	for _, vip := range s.vips {
		run(s.t, s.Host, "ip", "address", "flush", "to", vip.String())
	}
}

func (s *server) powerOn() {
	s.t.Helper()
	must.Do(s.t, errors.Join(s.Replug(), s.ReplugSecondNetwork()))
	// As under systemd, the daemon starts when the network is up.
	must.Do(s.t, errors.Join(s.WaitLinkUp(s.t.Context(), "eth0"), s.WaitLinkUp(s.t.Context(), "eth1")))
	s.restart()
}
