package deploy

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/coreos/go-systemd/v22/unit"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/health"
	"github.com/quorate/quorate/tests/testutil/must"
)

// bare is a host without a name or addresses, so an example that relies on those defaults fails to
// parse.
var bare = config.Host{
	Name:      func() (string, error) { return "", errors.New("the example does not set the key node") },
	Addresses: func() ([]netip.Addr, error) { return nil, errors.New("the example does not set the key address") },
}

// hostAt returns a host that provides the given name and address as defaults.
func hostAt(name, address string) config.Host {
	return config.Host{
		Name:      func() (string, error) { return name, nil },
		Addresses: func() ([]netip.Addr, error) { return []netip.Addr{netip.MustParseAddr(address)}, nil },
	}
}

func parse(t *testing.T, name string) *config.Config {
	t.Helper()
	b := must.Get(os.ReadFile(filepath.Join("examples", name)))(t)
	return must.Get(bare.Parse(name, b))(t)
}

func TestExamples(t *testing.T) {
	files, err := filepath.Glob("examples/*.yaml")
	if err != nil || len(files) < 5 {
		t.Fatalf("Glob(examples/*.yaml) = %d files, %v; want at least 5", len(files), err)
	}
	for _, f := range files {
		if cfg := parse(t, filepath.Base(f)); len(cfg.Warnings) > 0 {
			t.Errorf("%s has the warnings %q, want none", f, cfg.Warnings)
		}
	}
}

// TestKubernetes checks that the configuration in the Kubernetes manifests is valid for one of its
// peers. tests/e2e/manifests checks the rest of the manifests.
func TestKubernetes(t *testing.T) {
	for name, address := range map[string]string{
		"control-plane-config.yaml": "10.0.0.12",
		"nodes/quorate.yaml":        "10.0.0.22",
	} {
		b := must.Get(os.ReadFile(filepath.Join("kubernetes", name)))(t)
		cfg := must.Get(hostAt("host2", address).Parse(name, b))(t)
		if len(cfg.Warnings) > 0 || cfg.Address.Addr().String() != address || cfg.HTTP == "" {
			t.Errorf("%s: warnings %q, address %s, http %q; want no warnings, address %s, and http set",
				name, cfg.Warnings, cfg.Address.Addr(), cfg.HTTP, address)
		}
	}
}

// TestAPIServerCheck checks that the control plane's health check distinguishes a live API server
// from a dead one, with and without anonymous access, and is not fooled by another service on the
// port.
func TestAPIServerCheck(t *testing.T) {
	b := must.Get(os.ReadFile("kubernetes/control-plane-config.yaml"))(t)
	cfg := must.Get(hostAt("host2", "10.0.0.12").Parse("control-plane-config.yaml", b))(t)
	status := func(code int, reason string) string {
		return fmt.Sprintf(`{"kind":"Status","apiVersion":"v1","metadata":{},"status":"Failure","message":"x","reason":%q,"code":%d}`,
			reason, code)
	}
	for name, tt := range map[string]struct {
		code     int
		body     string
		wantPass bool
	}{
		"kubeadm":                            {200, "ok", true},
		"k3s, RKE2":                          {401, status(401, "Unauthorized"), true},
		"anonymous user without permission":  {403, status(403, "Forbidden"), true},
		"livez fails":                        {500, "[-]etcd failed: reason withheld\nlivez check failed", false},
		"k3s, whose API server is not ready": {503, status(503, "ServiceUnavailable"), false},
		"proxy without a backend":            {502, "Bad Gateway", false},
		"another service's page":             {200, "<html>Welcome</html>", false},
		"redirect":                           {302, "", false},
	} {
		t.Run(name, func(t *testing.T) {
			s := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if r.URL.Path != "/livez" {
					t.Errorf("the health check requested %s, want /livez", r.URL)
				}
				w.WriteHeader(tt.code)
				_, _ = io.WriteString(w, tt.body)
			}))
			defer s.Close()
			check := cfg.Document.Checks[slices.IndexFunc(cfg.Document.Checks, func(c fsm.Check) bool {
				return c.Name == "apiserver"
			})]
			httpCheck := *check.HTTP
			httpCheck.URL = strings.Replace(httpCheck.URL, "https://127.0.0.1:6443", s.URL, 1)
			check.HTTP = &httpCheck
			check.Timeout = time.Minute
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			results := make(chan bool, 16)
			c := health.New(health.Options{
				Node:   "host2",
				Log:    slog.New(slog.DiscardHandler),
				Report: func(r core.CheckResult) { results <- r.Pass },
			})
			c.Update(fsm.Document{Checks: []fsm.Check{check}})
			go func() { _ = c.Run(ctx) }()
			if got := <-results; got != tt.wantPass {
				t.Errorf("health check on response %d %q: pass = %v, want %v", tt.code, tt.body, got, tt.wantPass)
			}
		})
	}
}

// TestExamplesMatchTheirNames checks that each example is about what its name says.
func TestExamplesMatchTheirNames(t *testing.T) {
	if c := parse(t, "witness.yaml"); c.Role != fsm.Witness {
		t.Errorf("witness.yaml: role = %s, want %s", c.Role, fsm.Witness)
	}
	if c := parse(t, "fence-lifetime.yaml"); c.Fence != config.Lifetime || c.Lease != 3*time.Second {
		t.Errorf("fence-lifetime.yaml: fence %s, lease %s; want lifetime, 3s", c.Fence, c.Lease)
	}
	if c := parse(t, "vrrp-router.yaml"); c.Election != config.ElectVRRP || c.Document.Groups[0].VRRP.Priority != 150 {
		t.Errorf("vrrp-router.yaml: election %s, priority %d; want vrrp, 150",
			c.Election, c.Document.Groups[0].VRRP.Priority)
	}
	if g := parse(t, "dual-master.yaml").Document.Groups; len(g) != 2 || g[0].Priority["n1"] <= g[0].Priority["n2"] ||
		g[1].Priority["n1"] >= g[1].Priority["n2"] ||
		!g[0].Preempt.Yes || g[0].Placement != fsm.PlacementPriority {
		t.Errorf("dual-master.yaml has the groups %+v; want one that prefers n1, with preempt and "+
			"placement: priority, and one that prefers n2", g)
	}
	if c := parse(t, "spread-five.yaml"); len(c.Peers) != 5 ||
		slices.ContainsFunc(c.Document.Groups, func(g fsm.Group) bool { return g.Placement != fsm.PlacementSpread }) {
		t.Errorf("spread-five.yaml has %d peers and the groups %+v; want 5 peers, and placement: spread in all groups",
			len(c.Peers), c.Document.Groups)
	}
	for name, checks := range map[string]int{"haproxy.yaml": 1, "resolver.yaml": 1, "postgresql.yaml": 4} {
		if g := parse(t, name).Document.Groups[0]; len(g.Checks) != checks ||
			(name == "postgresql.yaml") != (g.WhenAllFail == fsm.AllFailRelease) {
			t.Errorf("%s: checks %v, WhenAllFail %v; want %d checks, and release only in postgresql.yaml",
				name, g.Checks, g.WhenAllFail, checks)
		}
	}
	if g := parse(t, "firewalls.yaml").Document.Groups[0]; !g.KeepConnections || len(g.Hooks.Active) == 0 {
		t.Errorf("firewalls.yaml: KeepConnections %v, active hook %q; want true and a hook",
			g.KeepConnections, g.Hooks.Active)
	}
	c := parse(t, "ipv6.yaml")
	if first := c.Document.Groups[0].Addresses[0].Addr(); !first.IsLinkLocalUnicast() || !c.Address.Addr().Is6() {
		t.Errorf("ipv6.yaml: node address %s, first VIP %s; want an IPv6 address and a link-local VIP", c.Address, first)
	}
}

// TestKeepalivedExample checks that keepalived accepts the configuration that accompanies
// with-keepalived.yaml, and that both use the same virtual router and VIP.
func TestKeepalivedExample(t *testing.T) {
	const conf = "examples/with-keepalived.conf"
	b, err := os.ReadFile(conf)
	must.Do(t, err)
	for _, line := range []string{"vrrp_version 3", "virtual_router_id 51", "10.0.0.200/24", "interface eth0"} {
		if !strings.Contains(string(b), line+"\n") {
			t.Errorf("%s has no line %q", conf, line)
		}
	}
	g := parse(t, "with-keepalived.yaml").Document.Groups[0]
	if g.VRRP.ID != 51 || g.VRRP.Priority <= 100 || g.Addresses[0].String() != "10.0.0.200/24" ||
		g.Interface != "eth0" {
		t.Errorf("with-keepalived.yaml: VRRP id %d, priority %d, VIPs %v on %s; want 51, above 100, 10.0.0.200/24 on eth0",
			g.VRRP.ID, g.VRRP.Priority, g.Addresses, g.Interface)
	}
	keepalived, err := exec.LookPath("keepalived")
	if err != nil {
		t.Skip("keepalived --config-test was skipped because keepalived is not installed: apt-get install keepalived")
	}
	if os.Geteuid() != 0 {
		t.Skip("keepalived --config-test was skipped: creating its eth0 in a network namespace requires root")
	}
	cmd := exec.Command("sh", "-ec",
		`ip link add eth0 type veth peer name eth1; exec "$0" --config-test --use-file="$1"`, keepalived, conf)
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET}
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("keepalived --config-test: %v\n%s", err, out)
	}
}

const (
	unitFile    = "systemd/quorate.service"
	sandboxFile = "systemd/00-sandbox.conf"
)

func readUnit(t *testing.T) map[string][]string {
	t.Helper()
	return readUnitFile(t, unitFile)
}

// TestUnitsAllowLocking checks that the daemon and the witness may lock all their memory, and are
// not swapped.
func TestUnitsAllowLocking(t *testing.T) {
	for _, file := range []string{unitFile, "systemd/quorate-witness.service"} {
		u := readUnitFile(t, file)
		for key, want := range map[string]string{"Service.LimitMEMLOCK": "infinity", "Service.MemorySwapMax": "0"} {
			if got := u[key]; !slices.Equal(got, []string{want}) {
				t.Errorf("%s: %s = %q, want %q", file, key, got, want)
			}
		}
	}
}

func readUnitFile(t *testing.T, path string) map[string][]string {
	t.Helper()
	f := must.Get(os.Open(path))(t)
	defer f.Close()
	sections := must.Get(unit.DeserializeSections(f))(t)
	opts := map[string][]string{}
	for _, s := range sections {
		for _, e := range s.Entries {
			key := s.Section + "." + e.Name
			opts[key] = append(opts[key], e.Value)
		}
	}
	return opts
}

func TestUnit(t *testing.T) {
	u := readUnit(t)
	want := map[string]string{
		"Service.Type":      "notify",
		"Service.ExecStart": "/usr/bin/quorate run --config /etc/quorate/quorate.yaml",
		"Service.ExecStopPost": `/bin/sh -c 'case "$$SERVICE_RESULT $$(timeout 2 systemctl list-jobs --no-legend %n)" in ` +
			`success*|timeout*|*" stop "*|*" restart "*) exec timeout -s KILL 15 ` +
			`/usr/bin/quorate release --config /etc/quorate/quorate.yaml;; esac'`,
		"Service.Restart":          "always",
		"Service.TimeoutStopSec":   "infinity", // systemd forgets extensions
		"Service.KillMode":         "mixed",
		"Service.RuntimeDirectory": "quorate",
		"Service.StateDirectory":   "quorate",
		"Install.WantedBy":         "multi-user.target",
	}
	for key, v := range want {
		if got := u[key]; !slices.Equal(got, []string{v}) {
			t.Errorf("%s = %q, want %q", key, got, v)
		}
	}
	// An invalid file must fail the reload before the daemon is signalled.
	reload := []string{"/usr/bin/quorate check /etc/quorate/quorate.yaml", "/bin/kill -HUP $MAINPID"}
	if got := u["Service.ExecReload"]; !slices.Equal(got, reload) {
		t.Errorf("ExecReload = %q, want %q", got, reload)
	}
	if d, err := time.ParseDuration(strings.Join(u["Service.WatchdogSec"], "")); err != nil || d < time.Second {
		t.Errorf("WatchdogSec = %q (parse error: %v), want at least 1s", u["Service.WatchdogSec"], err)
	}
}

// TestSandbox checks that the drop-in replaces the unit's lists, and allows what the daemon needs.
func TestSandbox(t *testing.T) {
	u := readUnitFile(t, sandboxFile)
	for key := range readUnit(t) {
		if values, ok := u[key]; ok && values[0] != "" {
			t.Errorf("%s sets %s to %q, want an empty value first, which resets the unit's list", sandboxFile, key, values)
		}
	}
	caps := strings.Fields(strings.Join(u["Service.CapabilityBoundingSet"], " "))
	for _, c := range []string{"CAP_NET_ADMIN", "CAP_NET_RAW", "CAP_BPF", "CAP_SYS_ADMIN"} {
		if !slices.Contains(caps, c) {
			t.Errorf("CapabilityBoundingSet = %q lacks %s", caps, c)
		}
	}
	families := strings.Fields(strings.Join(u["Service.RestrictAddressFamilies"], " "))
	for _, f := range []string{"AF_UNIX", "AF_INET", "AF_INET6", "AF_NETLINK", "AF_PACKET"} {
		if !slices.Contains(families, f) {
			t.Errorf("RestrictAddressFamilies = %q lacks %s", families, f)
		}
	}
}

// TestUnitBreaksNothing lists the systemd settings that would break the daemon or prevent its
// restart after a crash.
func TestUnitBreaksNothing(t *testing.T) {
	for _, file := range []string{unitFile, sandboxFile} {
		u := readUnitFile(t, file)
		for _, key := range []string{"ProtectClock", "PrivateNetwork", "PrivateUsers", "PrivateDevices",
			"ProtectKernelTunables", "DynamicUser", "User", "RestartPreventExitStatus"} {
			if v, have := u["Service."+key]; have {
				t.Errorf("%s sets %s=%s, want it unset, because it breaks the daemon or its restart", file, key, v)
			}
		}
	}
}

// TestUnitPaths checks that the systemd unit creates the directories of the default paths.
func TestUnitPaths(t *testing.T) {
	u := readUnit(t)
	if got := "/var/lib/" + strings.Join(u["Service.StateDirectory"], ""); got != config.DefaultDataDir {
		t.Errorf("StateDirectory is %s, want the default data_dir %s", got, config.DefaultDataDir)
	}
	if got := "/run/" + strings.Join(u["Service.RuntimeDirectory"], ""); got != filepath.Dir(config.DefaultSocket) {
		t.Errorf("RuntimeDirectory is %s, want the directory of the default socket %s", got, config.DefaultSocket)
	}
}

func TestUnitVerify(t *testing.T) {
	analyze, err := exec.LookPath("systemd-analyze")
	if err != nil {
		t.Skip("systemd-analyze is not installed, so the unit was parsed but not verified")
	}
	b, err := os.ReadFile(unitFile)
	must.Do(t, err)
	// systemd-analyze requires the programs to exist, and quorate is not installed here.
	local := filepath.Join(t.TempDir(), "quorate.service")
	must.Do(t, os.WriteFile(local, bytes.ReplaceAll(b, []byte("/usr/bin/quorate"), []byte("/bin/true")), 0o600))
	out, err := exec.Command(analyze, "verify", "--recursive-errors=no", "--man=no", local).CombinedOutput()
	if err != nil || bytes.Contains(out, []byte("quorate.service")) {
		t.Errorf("systemd-analyze verify: error %v, want success without warnings about quorate.service:\n%s", err, out)
	}
}
