package kubernetes

import (
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/quorate/quorate/election/peerlink"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/util/slicesx"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/releases"
)

// lastRelease is the commit that the tests upgrade from.
var lastRelease = releases.Last().Commit

// installRelease installs the chart and the image of the last release.
func (in *installation) installRelease(values ...string) {
	install := helmArgs("install", "--create-namespace", "--set-string=image.tag="+lastRelease)
	install[slices.Index(install, chartDir)] = in.source(lastRelease) + "/deploy/helm/quorate"
	in.run(append(install, values...)...)
}

// TestUpgradeChart upgrades the chart and the programs of the last release, and rolls them back. The
// nodes must keep their identity, and the pools must outlive the release.
func TestUpgradeChart(t *testing.T) {
	in := &installation{podLab: startPodLabOfSize(t, 3, lastRelease)}
	in.installRelease()
	in.createPool()
	in.exposeWeb()
	in.awaitRollout()
	identity := func() []string {
		instances := slicesx.Map(in.nodes, func(n *kubeNode) string { return n.status().Instance })
		return append(instances, in.key())
	}
	before := identity()
	rollOut := func(command ...string) {
		t.Helper()
		in.run(command...)
		in.awaitRollout()
		if after := identity(); !slices.Equal(after, before) {
			t.Errorf("the instance IDs and the key after %q are %q, want %q", command, after, before)
		}
	}

	// With --reuse-values, the values that the old chart lacks have no defaults.
	rollOut(helmArgs("upgrade", "--reuse-values", "--set=image.tag=latest")...)
	in.checkNewServiceGetsVIP()
	if releases.Last().Level == fsm.Level { // a higher format version rules out a rollback
		rollOut("helm", "rollback", "quorate", "--namespace=quorate")
	}

	rollOut(helmArgs("upgrade", "--reset-then-reuse-values", "--set=image.tag=latest", "--set=crds.enabled=false")...)
	in.run("helm", "uninstall", "quorate", "--namespace=quorate")
	in.run("kubectl", "-n", "metallb-system", "get", "ipaddresspool/lan", "l2advertisement/lan")
}

// TestUpgradeManifests upgrades from the manifests of the last release to the current ones, and then
// hands them over to Helm.
func TestUpgradeManifests(t *testing.T) {
	in := &installation{podLab: startPodLab(t, lastRelease)}
	old := in.source(lastRelease) + "/deploy/kubernetes"
	in.run("kubectl", "apply", "-f", old+"/nodes/namespace.yaml")
	must.Get(in.try(string(peerlink.GenerateKey()), "kubectl", "-n", "quorate", "create", "secret", "generic",
		"quorate-key", "--from-file=cluster.key=/dev/stdin"))(t)
	in.run("kubectl", "apply", "-k", old+"/metallb")
	in.run("kubectl", "apply", "-k", in.configureManifests(old, lastRelease))
	in.run("kubectl", "wait", "crd", "--all", "--for=condition=Established")
	in.apply(poolManifest)
	in.exposeWeb()
	in.awaitRollout()
	key := in.key()

	current := t.TempDir()
	must.Do(t, os.CopyFS(current, os.DirFS(repoRoot+"/deploy/kubernetes")))
	in.run("kubectl", "apply", "-k", current+"/metallb")
	in.run("kubectl", "apply", "-k", in.configureManifests(current, "latest"))
	in.awaitRollout()
	in.checkNewServiceGetsVIP()

	in.run(helmArgs("install", "--take-ownership", "--force-conflicts", "--skip-crds")...)
	in.awaitRollout()
	if in.key() != key {
		t.Error("the Secret quorate-key changed during the upgrade or the handover to Helm, want the original key")
	}
}

// configureManifests prepares a copy of deploy/kubernetes as the manual says. It returns an overlay
// that selects the image with the given tag.
func (in *installation) configureManifests(dir, tag string) string {
	in.write(dir+"/nodes/quorate.yaml", "cluster: nodes\npeers: [10.0.0.1:7960, 10.0.0.2:7960, 10.0.0.3:7960]\n"+
		"key_file: /key/cluster.key\nhttp: 127.0.0.1:7961\nlease: "+podLease.String()+"\nvips: {}\n")
	must.Do(in.t, os.MkdirAll(dir+"/overlay", 0o755))
	in.write(dir+"/overlay/kustomization.yaml",
		"resources: [../services]\nimages: [{name: quorate, newTag: '"+tag+"'}]\n")
	return dir + "/overlay"
}

// checkNewServiceGetsVIP shows that the upgraded controller has the permissions that it needs.
func (in *installation) checkNewServiceGetsVIP() {
	_, service, _ := strings.Cut(webManifest, "---")
	in.apply(strings.Replace(service, "name: web", "name: second", 1))
	in.run("kubectl", "wait", "service/second", "--for=condition=quorate/Address", "--timeout="+stepTimeout.String())
}
