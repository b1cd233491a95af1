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
	// builder is the service that makes quorate's image.
	builder = "key"
	keyPath = "/key/cluster.key"
)

func loadCompose(t *testing.T, folder string) *types.Project {
	t.Helper()
	opts, err := cli.NewProjectOptions([]string{filepath.Join(folder, "docker-compose.yml")},
		cli.WithWorkingDirectory(folder))
	must.Do(t, err)
	p, err := opts.LoadProject(t.Context()) // by the schema, and with every reference between its parts
	must.Do(t, err)
	return p
}

func TestCompose(t *testing.T) {
	folders, err := filepath.Glob("compose/*")
	if err != nil || len(folders) < 5 {
		t.Fatalf("%d folders, err %v", len(folders), err)
	}
	for _, folder := range folders {
		t.Run(filepath.Base(folder), func(t *testing.T) {
			p := loadCompose(t, folder)
			checkImages(t, p)
			var own []netip.Addr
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
				own = append(own, cfg.Address.Addr())
				checkAddresses(t, p, cfg.Document)
			}
			if len(own) != 3 {
				t.Errorf("nodes of quorate: %v; want three", own)
			}
			checkReadme(t, folder, p)
		})
	}
}

// checkImages: one service makes an image, since engines with containerd's store refuse the second
// of two that do so at the same time. The others wait for it, and do not look for it elsewhere.
func checkImages(t *testing.T, p *types.Project) {
	t.Helper()
	makes := map[string]string{}
	for name, s := range p.Services {
		if s.Build == nil {
			continue
		}
		if other := makes[s.Image]; other != "" {
			t.Errorf("%s and %s both make the image %s", name, other, s.Image)
		}
		makes[s.Image] = name
	}
	if makes["quorate"] != builder {
		t.Errorf("quorate's image is made by %q, want %s", makes["quorate"], builder)
	}
	for name, s := range p.Services {
		maker := makes[s.Image]
		if _, waits := s.DependsOn[maker]; maker != "" && maker != name &&
			(!waits || s.PullPolicy != types.PullPolicyNever) {
			t.Errorf("%s has the image that %s makes: it needs depends_on and pull_policy: never", name, maker)
		}
	}
}

// checkFiles: what a service mounts or builds from is there. It mounts folders: a file that is
// mounted by itself stays the old one when an editor puts another in its place.
func checkFiles(t *testing.T, s types.ServiceConfig) {
	t.Helper()
	for _, v := range s.Volumes {
		if info, err := os.Stat(v.Source); v.Type == types.VolumeTypeBind && (err != nil || !info.IsDir()) {
			t.Errorf("%s mounts %s, which has to be a folder: %v", s.Name, v.Source, err)
		}
	}
	if s.Build == nil {
		return
	}
	if _, err := os.Stat(filepath.Join(s.Build.Context, s.Build.Dockerfile)); err != nil {
		t.Errorf("%s: %v", s.Name, err)
	}
}

// nodeConfig is the configuration that a container of quorate finds, as its node reads it.
func nodeConfig(t *testing.T, node, s types.ServiceConfig) *config.Config {
	t.Helper()
	i := slices.IndexFunc(s.Volumes, func(v types.ServiceVolumeConfig) bool {
		return v.Target == filepath.Dir(configPath)
	})
	if i < 0 || node.Hostname == "" || node.Networks["lan"] == nil {
		t.Fatalf("%s has no %s, or no node with a host name and an address", s.Name, configPath)
	}
	file := filepath.Join(s.Volumes[i].Source, filepath.Base(configPath))
	text := must.Get(os.ReadFile(file))(t)
	host := hostAt(node.Hostname, node.Networks["lan"].Ipv4Address)
	cfg := must.Get(host.Parse(file, text))(t)
	if len(cfg.Warnings) > 0 || cfg.KeyFile != keyPath {
		t.Errorf("%s: warnings %q, key_file %s, want %s", s.Name, cfg.Warnings, cfg.KeyFile, keyPath)
	}
	return cfg
}

// checkAddresses: virtual addresses are in the network, where the engine gives none to containers.
func checkAddresses(t *testing.T, p *types.Project, d fsm.Document) {
	t.Helper()
	pool := p.Networks["lan"].Ipam.Config[0]
	subnet := netip.MustParsePrefix(pool.Subnet)
	given := netip.MustParsePrefix(pool.IPRange)
	for _, g := range d.Groups {
		for _, a := range g.Addresses {
			if !subnet.Contains(a.Addr()) || a.Bits() != subnet.Bits() || given.Contains(a.Addr()) {
				t.Errorf("%s: %s is not in %s without %s", g.Name, a, subnet, given)
			}
		}
	}
}

var composeCommand = regexp.MustCompile(`(?m)^docker compose (exec|stop|kill|logs) ([^#\n]*)`)

// checkReadme: its commands name services that there are.
func checkReadme(t *testing.T, folder string, p *types.Project) {
	t.Helper()
	text := must.Get(os.ReadFile(filepath.Join(folder, "README.md")))(t)
	found := composeCommand.FindAllStringSubmatch(string(text), -1)
	if len(found) < 2 {
		t.Errorf("README.md has %d commands to try it", len(found))
	}
	for _, c := range found {
		names := strings.Fields(c[2])
		if c[1] == "exec" {
			names = names[:1]
		}
		for _, n := range names {
			if _, ok := p.Services[n]; !ok {
				t.Errorf("README.md: %q: there is no service %s", c[0], n)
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
		t.Errorf("quorate.yaml does not fit: %+v", g.VRRP)
	}
}

// instructions reads a Dockerfile: words and arguments, with continued lines joined.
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
			t.Errorf("%s has no %s %s", file, want[0], want[1])
		}
	}
	text := must.Get(os.ReadFile(file))(t)
	for _, c := range capabilities {
		if !regexp.MustCompile(`(?m)^#   ` + c + ` +\w`).Match(text) {
			t.Errorf("%s does not say what %s is for", file, c)
		}
	}
	for _, dir := range []string{filepath.Dir(config.DefaultSocket), config.DefaultDataDir, filepath.Dir(configPath)} {
		if !strings.Contains(string(text), strings.TrimPrefix(dir, "/")) {
			t.Errorf("%s does not make %s", file, dir)
		}
	}
	if !slices.ContainsFunc(all, func(i [2]string) bool {
		return i[0] == "LABEL" && strings.Contains(i[1], " org.opencontainers.image.version=$VERSION ")
	}) {
		t.Errorf("%s does not label the image with its version", file)
	}
	mod := must.Get(os.ReadFile("../go.mod"))(t)
	version := regexp.MustCompile(`(?m)^go (\d+\.\d+)`).FindSubmatch(mod)
	if want := [2]string{"FROM", "golang:" + string(version[1]) + "-alpine AS build"}; !slices.Contains(all, want) {
		t.Errorf("%s is not compiled with the Go of go.mod: want %s", file, want[1])
	}
}
