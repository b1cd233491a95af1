package kubernetes

import (
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"encoding/pem"
	"flag"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/tests/e2e/lab"
	"github.com/quorate/quorate/tests/testutil/must"
)

var (
	runtimePath = flag.String("runtime", "",
		"PATH with containerd and runc; without it the tests with kubelets are skipped")
	podLease = flag.Duration("pod-lease", 2*time.Second, "lease of the daemons in pods; raise it on a busy machine")
)

const (
	repoRoot = "../../.."
	// stepTimeout limits each wait. It is generous because kubelets are slow on a small machine.
	stepTimeout = 5 * time.Minute
)

// A podLab is a complete Kubernetes cluster in namespaces: a control plane, and nodes with a
// kubelet, containerd and kube-proxy each.
type podLab struct {
	t      *testing.T
	lab    *lab.Lab
	dir    string
	path   string // the PATH environment variable of all programs
	api    *lab.Host
	client *lab.Host
	nodes  []*kubeNode
}

// A kubeNode is one machine. Each boot has a new network namespace, and so a clean kernel.
type kubeNode struct {
	name   string
	number int // the last byte of its address
	boots  int
	disk   string
	cgroup string
	host   *lab.Host
	init   *lab.Process // nil while the machine is off
}

// startPodLab starts four nodes with the images quorate:latest and quorate:next of this checkout,
// and quorate:COMMIT for each of the given releases.
func startPodLab(t *testing.T, releases ...string) *podLab {
	return startPodLabOfSize(t, 4, releases...)
}

func startPodLabOfSize(t *testing.T, size int, releases ...string) *podLab {
	if *programs == "" || *runtimePath == "" {
		t.Skip("this test needs Kubernetes and a container runtime; run make kubernetes-test")
	}
	for _, name := range []string{"kubelet", "kubectl", "kube-controller-manager", "kube-scheduler", "helm"} {
		if _, err := os.Stat(filepath.Join(*programs, name)); err != nil {
			t.Fatalf("%v; install micromamba, or set KUBE to a directory with Kubernetes and Helm", err)
		}
	}
	l := lab.NewForTestOnDisk(t)
	p := &podLab{t: t, lab: l, dir: l.Dir(), path: "PATH=" + *programs + ":" + *runtimePath + ":" + os.Getenv("PATH")}
	p.api = must.Get(l.AddHost("api", 110))(t)
	p.client = must.Get(l.AddHost("client", 111))(t)
	p.buildImages(releases)
	for i := 1; i <= size; i++ {
		name := fmt.Sprint("n", i)
		p.nodes = append(p.nodes, &kubeNode{name: name, number: i, disk: filepath.Join(p.dir, name)})
	}
	p.startControlPlane()
	t.Cleanup(func() {
		if t.Failed() {
			out, _ := p.try("", "kubectl", "get", "nodes,pods,services", "--all-namespaces", "-o", "wide")
			t.Log(out)
		}
		p.powerOff(p.nodes...)
	})
	p.powerOn(p.nodes...)
	p.await("all nodes are Ready", func() bool {
		out, _ := p.try("", "kubectl", "get", "nodes")
		return strings.Count(out, " Ready") == len(p.nodes)
	})
	return p
}

// local runs a build step outside the lab.
func (p *podLab) local(args ...string) {
	p.t.Helper()
	if out, err := exec.Command(args[0], args[1:]...).CombinedOutput(); err != nil {
		p.t.Fatalf("%v failed: %v\n%s", args, err, out)
	}
}

// source returns the directory with the source code of a release.
func (p *podLab) source(release string) string { return filepath.Join(p.dir, "src-"+release) }

func (p *podLab) buildImages(releases []string) {
	bin := p.t.TempDir()
	must.Do(p.t, os.Mkdir(p.dir+"/images", 0o755))
	image := func(name string, programs ...string) {
		file := filepath.Join(p.dir, "images", strings.ReplaceAll(name, ":", "-")+".tar")
		p.local(append([]string{repoRoot + "/deploy/image/archive.sh", name, runtime.GOARCH, file}, programs...)...)
	}
	build := func(dir, name string) string {
		p.local("env", "CGO_ENABLED=0", "go", "build", "-C", dir, "-buildvcs=false", "-ldflags=-s -w", "-o",
			bin+"/"+name, ".")
		return bin + "/" + name
	}
	quorate := func(src, tag string) {
		image("quorate:"+tag, build(src+"/cmd/quorate", "quorate"),
			build(src+"/cmd/quorate-services", "quorate-services"))
	}
	image("web:latest", build("testdata/web", "web"))
	must.Do(p.t, os.Rename(bin+"/web", bin+"/pause"))
	image("pause:latest", bin+"/pause")
	quorate(repoRoot, "latest")
	for _, release := range releases {
		must.Do(p.t, os.Mkdir(p.source(release), 0o755))
		p.local("git", "-C", repoRoot, "archive", "-o", bin+"/src.tar", release)
		p.local("tar", "-C", p.source(release), "-xf", bin+"/src.tar")
		quorate(p.source(release), release)
	}
}

func (p *podLab) write(path, text string) {
	p.t.Helper()
	must.Do(p.t, os.WriteFile(path, []byte(text), 0o600))
}

// writeCredentials writes the API server's list of tokens, and a kubeconfig file for each.
func (p *podLab) writeCredentials() {
	users := map[string]string{"admin": "admin,1,system:masters", "proxy": "system:kube-proxy,2"}
	for _, n := range p.nodes {
		users[n.name] = fmt.Sprintf("system:node:%s,1%d,system:nodes", n.name, n.number)
	}
	var tokens strings.Builder
	for token, user := range users {
		fmt.Fprintf(&tokens, "%s,%s\n", token, user)
		p.write(p.dir+"/"+token+".kubeconfig", fmt.Sprintf(`apiVersion: v1
kind: Config
clusters: [{name: lab, cluster: {server: "https://%s:6443", insecure-skip-tls-verify: true}}]
users: [{name: user, user: {token: %s}}]
contexts: [{name: lab, context: {cluster: lab, user: user}}]
current-context: lab
`, p.api.IPv4, token))
	}
	p.write(p.dir+"/tokens", tokens.String())
	key := x509.MarshalPKCS1PrivateKey(must.Get(rsa.GenerateKey(rand.Reader, 2048))(p.t))
	p.write(p.dir+"/accounts.key", string(pem.EncodeToMemory(&pem.Block{Type: "RSA PRIVATE KEY", Bytes: key})))
}

func (p *podLab) startControlPlane() {
	p.writeCredentials()
	start := func(args ...string) {
		must.Get(p.api.Start(lab.Command{Name: args[0], Args: append([]string{"env", p.path}, args...)}))(p.t)
	}
	key := p.dir + "/accounts.key"
	ip := p.api.IPv4.String()
	start("etcd", "--data-dir", p.dir+"/etcd", "--unsafe-no-fsync")
	start("kube-apiserver", "--etcd-servers=http://127.0.0.1:2379", "--bind-address="+ip, "--advertise-address="+ip,
		"--cert-dir="+p.dir+"/certificates", "--service-cluster-ip-range=10.96.0.0/16",
		"--authorization-mode=Node,RBAC",
		"--token-auth-file="+p.dir+"/tokens", "--kubelet-preferred-address-types=InternalIP",
		"--service-account-issuer=https://kubernetes.default.svc", "--service-account-key-file="+key,
		"--service-account-signing-key-file="+key)
	p.await("the API server is ready", func() bool { return p.succeeds("kubectl", "get", "--raw", "/readyz") })
	common := []string{"--kubeconfig=" + p.dir + "/admin.kubeconfig", "--leader-elect=false", "--secure-port=0"}
	start(append([]string{"kube-scheduler"}, common...)...)
	start(append([]string{"kube-controller-manager", "--service-account-private-key-file=" + key,
		"--root-ca-file=" + p.dir + "/certificates/apiserver.crt", "--flex-volume-plugin-dir=" + p.dir + "/plugins"},
		common...)...)
}

var cgroup2Mount = regexp.MustCompile(`(?m)^\S+ (\S+) cgroup2 `)

func (p *podLab) powerOn(nodes ...*kubeNode) {
	mount := cgroup2Mount.FindSubmatch(must.Get(os.ReadFile("/proc/mounts"))(p.t))
	if mount == nil {
		p.t.Fatal("cgroup2 is not mounted")
	}
	for _, n := range nodes {
		n.boots++
		n.host = must.Get(p.lab.AddHost(fmt.Sprintf("%sboot%d", n.name, n.boots), n.number))(p.t)
		// Cluster IPs need a route. Nothing leaves the lab, whose hosts have no other network.
		p.local("ip", "-n", n.host.Namespace(), "route", "add", "default", "via", p.api.IPv4.String())
		must.Do(p.t, n.host.Do(func() error { return os.WriteFile("/proc/sys/net/ipv4/ip_forward", []byte("1"), 0) }))
		n.cgroup = filepath.Join(string(mount[1]), n.host.Namespace())
		must.Do(p.t, os.Mkdir(n.cgroup, 0o755))
		n.init = must.Get(n.host.Start(lab.Command{Name: "init", Env: []string{p.path}, Args: []string{
			"sh", "-c", `echo $$ >"$0/cgroup.procs" && exec "$@"`, n.cgroup,
			"unshare", "--mount", "--uts", "--ipc", "--cgroup", "--pid", "--fork", "--kill-child", "--mount-proc",
			"testdata/node.sh", n.name, n.host.IPv4.String(), n.disk, p.dir,
		}}))(p.t)
	}
}

// powerOff cuts the power of the machines.
func (p *podLab) powerOff(nodes ...*kubeNode) {
	for _, n := range nodes {
		if n.init == nil {
			continue
		}
		must.Do(p.t, n.host.Unplug())
		must.Do(p.t, n.init.Kill())
		n.init = nil
		// The cgroups can be removed, innermost first, once all their processes have exited.
		for end := time.Now().Add(time.Minute); removeCgroup(n.cgroup) != nil; time.Sleep(100 * time.Millisecond) {
			if time.Now().After(end) {
				p.t.Fatalf("a minute after %s was powered off, its cgroup %s still has processes", n.name, n.cgroup)
			}
		}
	}
}

func removeCgroup(root string) error {
	var dirs []string
	err := filepath.WalkDir(root, func(path string, d fs.DirEntry, err error) error {
		if err == nil && d.IsDir() {
			dirs = append(dirs, path)
		}
		return err
	})
	for _, dir := range slices.Backward(dirs) {
		err = os.Remove(dir)
	}
	return err
}

// reimage replaces the disks of the machines with empty ones. They keep their names and addresses.
func (p *podLab) reimage(nodes ...*kubeNode) {
	p.powerOff(nodes...)
	for _, n := range nodes {
		must.Do(p.t, os.RemoveAll(n.disk))
	}
	p.powerOn(nodes...)
}

// try runs a program as the cluster's administrator, and returns its output.
func (p *podLab) try(stdin string, args ...string) (string, error) {
	cmd := exec.Command("ip", append([]string{"netns", "exec", p.api.Namespace()}, args...)...)
	cmd.Env = []string{p.path, "KUBECONFIG=" + p.dir + "/admin.kubeconfig", "HOME=" + p.dir}
	var stderr strings.Builder
	cmd.Stdin = strings.NewReader(stdin)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("%v: %w\n%s%s", args, err, out, &stderr)
	}
	return string(out), err
}

func (p *podLab) succeeds(args ...string) bool {
	_, err := p.try("", args...)
	return err == nil
}

// run is like try, but fails the test on an error.
func (p *podLab) run(args ...string) string {
	p.t.Helper()
	return must.Get(p.try("", args...))(p.t)
}

func (p *podLab) apply(manifest string) {
	p.t.Helper()
	must.Get(p.try(manifest, "kubectl", "apply", "-f", "-"))(p.t)
}

func (p *podLab) await(what string, done func() bool) {
	p.t.Helper()
	start := time.Now()
	for !done() {
		if time.Since(start) > stepTimeout {
			p.t.Fatalf("timed out waiting until %s", what)
		}
		time.Sleep(time.Second)
	}
	p.t.Logf("%s after %v", what, time.Since(start).Round(time.Second))
}
