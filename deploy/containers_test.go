package deploy

import (
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/compose-spec/compose-go/v2/cli"
	"github.com/compose-spec/compose-go/v2/types"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/tests/testutil/must"
)

// capabilities are what the daemon needs in a container.
var capabilities = []string{"NET_ADMIN", "NET_RAW", "SYS_ADMIN", "IPC_LOCK"}

const (
	configPath = "/etc/quorate/quorate.yaml"
	// builder is the service that builds quorate's image.
	builder = "key"
	keyPath = "/key/cluster.key"
)

func loadCompose(t *testing.T, folder string) *types.Project {
	t.Helper()
	opts, err := cli.NewProjectOptions([]string{filepath.Join(folder, "docker-compose.yml")},
		cli.WithWorkingDirectory(folder))
	must.Do(t, err)
	p, err := opts.LoadProject(t.Context()) // validates the schema and all cross-references
	must.Do(t, err)
	return p
}

func TestCompose(t *testing.T) {
	folders, err := filepath.Glob("compose/*")
	if err != nil || len(folders) < 5 {
		t.Fatalf("Glob(compose/*) = %d directories, %v; want at least 5", len(folders), err)
	}
	for _, folder := range folders {
		t.Run(filepath.Base(folder), func(t *testing.T) {
			p := loadCompose(t, folder)
			checkImages(t, p)
			var nodeAddrs []netip.Addr
			for _, s := range p.Services {
				checkFiles(t, s)
				if !strings.HasPrefix(s.Name, "quorate") {
					continue
				}
				node := p.Services[strings.TrimPrefix(s.NetworkMode, "service:")]
				cfg := nodeConfig(t, node, s)
				if !slices.Equal(s.CapAdd, capabilities) || !slices.Equal(s.CapDrop, []string{"ALL"}) {
					t.Errorf("%s: cap_add %v, cap_drop %v; want %v, ALL", s.Name, s.CapAdd, s.CapDrop, capabilities)
				}
				nodeAddrs = append(nodeAddrs, cfg.Address.Addr())
				checkAddresses(t, p, cfg.Document)
			}
			if len(nodeAddrs) != 3 {
				t.Errorf("the Compose file has quorate nodes at %v, want 3 nodes", nodeAddrs)
			}
			checkReadme(t, folder, p)
		})
	}
}

// checkImages checks that each image is built by only one service, because engines that use
// containerd's image store reject concurrent builds of the same image. The other services must wait
// for that build, and must not pull the image.
func checkImages(t *testing.T, p *types.Project) {
	t.Helper()
	builders := map[string]string{}
	for name, s := range p.Services {
		if s.Build == nil {
			continue
		}
		if other := builders[s.Image]; other != "" {
			t.Errorf("services %s and %s both build the image %s, want only one", name, other, s.Image)
		}
		builders[s.Image] = name
	}
	if builders["quorate"] != builder {
		t.Errorf("quorate's image is built by service %q, want %q", builders["quorate"], builder)
	}
	for name, s := range p.Services {
		builtBy := builders[s.Image]
		_, waits := s.DependsOn[builtBy]
		if builtBy != "" && builtBy != name && (!waits || s.PullPolicy != types.PullPolicyNever) {
			t.Errorf("service %s uses the image built by %s: depends on it = %v, pull_policy = %q; want true, never",
				name, builtBy, waits, s.PullPolicy)
		}
	}
}

// checkFiles checks that a service's bind mounts and Dockerfile exist. Mounts must be directories,
// because a bind-mounted file keeps its old content when an editor replaces it.
func checkFiles(t *testing.T, s types.ServiceConfig) {
	t.Helper()
	for _, v := range s.Volumes {
		if info, err := os.Stat(v.Source); v.Type == types.VolumeTypeBind && (err != nil || !info.IsDir()) {
			t.Errorf("service %s mounts %s, want an existing directory (stat error: %v)", s.Name, v.Source, err)
		}
	}
	if s.Build == nil {
		return
	}
	if _, err := os.Stat(filepath.Join(s.Build.Context, s.Build.Dockerfile)); err != nil {
		t.Errorf("cannot find the Dockerfile of service %s: %v", s.Name, err)
	}
}

// nodeConfig parses the configuration file of the quorate service s, with the hostname and address
// of node.
func nodeConfig(t *testing.T, node, s types.ServiceConfig) *config.Config {
	t.Helper()
	i := slices.IndexFunc(s.Volumes, func(v types.ServiceVolumeConfig) bool {
		return v.Target == filepath.Dir(configPath)
	})
	if i < 0 || node.Hostname == "" || node.Networks["lan"] == nil {
		t.Fatalf("service %s: mounts %s = %v, node hostname = %q, node on network lan = %v; want all three set",
			s.Name, filepath.Dir(configPath), i >= 0, node.Hostname, node.Networks["lan"] != nil)
	}
	file := filepath.Join(s.Volumes[i].Source, filepath.Base(configPath))
	text := must.Get(os.ReadFile(file))(t)
	host := hostAt(node.Hostname, node.Networks["lan"].Ipv4Address)
	cfg := must.Get(host.Parse(file, text))(t)
	if len(cfg.Warnings) > 0 || cfg.KeyFile != keyPath {
		t.Errorf("configuration of %s: warnings %q, key_file %s; want no warnings and %s",
			s.Name, cfg.Warnings, cfg.KeyFile, keyPath)
	}
	return cfg
}

// checkAddresses checks that all VIPs are in the network's subnet, but outside the range from which
// the engine assigns container addresses.
func checkAddresses(t *testing.T, p *types.Project, d fsm.Document) {
	t.Helper()
	pool := p.Networks["lan"].Ipam.Config[0]
	subnet := netip.MustParsePrefix(pool.Subnet)
	containerRange := netip.MustParsePrefix(pool.IPRange)
	for _, g := range d.Groups {
		for _, a := range g.Addresses {
			if !subnet.Contains(a.Addr()) || a.Bits() != subnet.Bits() || containerRange.Contains(a.Addr()) {
				t.Errorf("group %s has the VIP %s, want one in %s, with that prefix length, outside ip_range %s",
					g.Name, a, subnet, containerRange)
			}
		}
	}
}

var composeCommand = regexp.MustCompile(`(?m)^docker compose (exec|stop|kill|logs) ([^#\n]*)`)

// checkReadme checks that the commands in an example's README name existing services.
func checkReadme(t *testing.T, folder string, p *types.Project) {
	t.Helper()
	text := must.Get(os.ReadFile(filepath.Join(folder, "README.md")))(t)
	found := composeCommand.FindAllStringSubmatch(string(text), -1)
	if len(found) < 2 {
		t.Errorf("README.md has %d docker compose exec, stop, kill or logs commands, want at least 2", len(found))
	}
	for _, c := range found {
		names := strings.Fields(c[2])
		if c[1] == "exec" {
			names = names[:1]
		}
		for _, n := range names {
			if _, ok := p.Services[n]; !ok {
				t.Errorf("README.md: command %q names the service %s, which the Compose file does not define", c[0], n)
			}
		}
	}
}

// TestMixedFleet checks that both sides configure the same virtual router, and that quorate has the
// higher priority.
func TestMixedFleet(t *testing.T) {
	p := loadCompose(t, "compose/mixed-fleet")
	g := nodeConfig(t, p.Services["n1"], p.Services["quorate1"]).Document.Groups[0]
	conf := must.Get(os.ReadFile("compose/mixed-fleet/keepalived/keepalived.conf"))(t)
	for _, line := range []string{"vrrp_version 3", "virtual_router_id 51", "@k1 priority 100", "@k2 priority 90",
		g.Addresses[0].String()} {
		if !strings.Contains(string(conf), line+"\n") {
			t.Errorf("keepalived.conf has no line %q", line)
		}
	}
	if g.VRRP.ID != 51 || g.VRRP.Priority <= 100 {
		t.Errorf("quorate.yaml has VRRP id %d, priority %d; want id 51 and a priority above keepalived's 100",
			g.VRRP.ID, g.VRRP.Priority)
	}
}

// instructions returns the keyword and the arguments of each instruction in a Dockerfile, with
// continuation lines joined.
func instructions(t *testing.T, file string) (all [][2]string) {
	t.Helper()
	b := must.Get(os.ReadFile(file))(t)
	text := regexp.MustCompile(`(?m)^\s*#.*\n`).ReplaceAllString(string(b), "")
	for line := range strings.Lines(strings.ReplaceAll(text, "\\\n", " ")) {
		if word, rest, _ := strings.Cut(strings.TrimSpace(line), " "); word != "" {
			all = append(all, [2]string{word, strings.Join(strings.Fields(rest), " ")})
		}
	}
	return all
}

func TestImage(t *testing.T) {
	const file = "image/Dockerfile"
	all := instructions(t, file)
	for _, want := range [][2]string{
		{"FROM", "scratch"},
		{"VOLUME", config.DefaultDataDir},
		{"ENTRYPOINT", `["/usr/bin/quorate"]`},
		{"CMD", `["run"]`},
		{"HEALTHCHECK", `--interval=5s --timeout=10s --start-period=30s CMD ["/usr/bin/quorate", "status"]`},
	} {
		if !slices.Contains(all, want) {
			t.Errorf("%s lacks the instruction %s %s", file, want[0], want[1])
		}
	}
	text := must.Get(os.ReadFile(file))(t)
	for _, c := range capabilities {
		if !regexp.MustCompile(`(?m)^#   ` + c + ` +\w`).Match(text) {
			t.Errorf("%s has no comment that explains the capability %s", file, c)
		}
	}
	for _, dir := range []string{filepath.Dir(config.DefaultSocket), config.DefaultDataDir, filepath.Dir(configPath)} {
		if !strings.Contains(string(text), strings.TrimPrefix(dir, "/")) {
			t.Errorf("%s does not create the directory %s", file, dir)
		}
	}
	if !slices.ContainsFunc(all, func(i [2]string) bool {
		return i[0] == "LABEL" && strings.Contains(i[1], " org.opencontainers.image.version=$VERSION ")
	}) {
		t.Errorf("%s does not label the image with its version", file)
	}
	const notices = "./deploy/package/notices cmd/quorate cmd/quorate-services >/image/usr/share/doc/quorate/copyright"
	if !slices.ContainsFunc(all, func(i [2]string) bool { return i[0] == "RUN" && strings.HasSuffix(i[1], notices) }) {
		t.Errorf("%s does not add the licences of both programs, want it to run %s", file, notices)
	}
	mod := must.Get(os.ReadFile("../go.mod"))(t)
	version := regexp.MustCompile(`(?m)^go (\d+\.\d+)`).FindSubmatch(mod)
	if want := [2]string{"FROM", "golang:" + string(version[1]) + "-alpine AS build"}; !slices.Contains(all, want) {
		t.Errorf("%s does not build with the Go version of go.mod: want FROM %s", file, want[1])
	}
}
