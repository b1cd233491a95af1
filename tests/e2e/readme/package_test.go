package readme

import (
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/quorate/quorate/tests/testutil/manual"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/releases"
	"github.com/quorate/quorate/tests/testutil/tier"
)

// lastRelease is the commit whose package the tests upgrade from.
var lastRelease = releases.Last().Commit

// currentDist and releasedDist return the directories that hold the packages.
func currentDist() string  { return filepath.Join(buildDir, "dist") }
func releasedDist() string { return filepath.Join(buildDir, lastRelease, "dist") }

// buildPackage runs `make package` for this architecture, once.
var buildPackage = sync.OnceValues(func() ([]byte, error) {
	return exec.Command("make", "-C", "../../..", "package", "ARCHES=amd64", "DIST="+currentDist()).CombinedOutput()
})

// buildReleasedPackage runs `make package` in a clone of this repository at lastRelease, once.
var buildReleasedPackage = sync.OnceValues(func() ([]byte, error) {
	const script = `git clone -q --shared --no-checkout ../../.. "$0" && cd "$0" && git checkout -q "$1" && ` +
		`make package ARCHES=amd64 DIST=dist`
	return exec.Command("sh", "-c", script, filepath.Dir(releasedDist()), lastRelease).CombinedOutput()
})

// startPackageTest starts a parallel test that installs the package. It first builds the current package
// and any others, so that the compiler does not compete with the daemons of other tests.
func startPackageTest(t *testing.T, otherBuilds ...func() ([]byte, error)) {
	t.Helper()
	tier.Long(t)
	if _, err := exec.LookPath("dpkg"); err != nil || runtime.GOARCH != "amd64" || os.Geteuid() != 0 {
		t.Skip("installing the deb package requires root, dpkg and amd64")
	}
	for _, build := range append(otherBuilds, buildPackage) {
		if out, err := build(); err != nil {
			t.Fatalf("make package (in a shallow clone, first run git fetch --unshallow): %v\n%s", err, out)
		}
	}
	t.Parallel()
}

// copyPackage copies the deb from dist to a directory of the host.
func (h *host) copyPackage(t *testing.T, dist, dir string) {
	t.Helper()
	for _, deb := range must.Get(filepath.Glob(dist + "/*.deb"))(t) {
		h.writeFile(t, filepath.Join(dir, filepath.Base(deb)), string(must.Get(os.ReadFile(deb))(t)))
	}
}

// installRelease installs the package of lastRelease, which the manual calls quorate_OLD_amd64.deb.
func (s *site) installRelease(t *testing.T) {
	t.Helper()
	for _, h := range s.hosts {
		h.copyPackage(t, releasedDist(), "/root/old")
	}
	s.run(t, "all", "dpkg -i quorate_OLD_amd64.deb")
}

// install installs the current package on n1, n2 and n3.
func (s *site) install(t *testing.T) {
	t.Helper()
	s.run(t, "all", "dpkg -i quorate_*_amd64.deb")
}

// TestRollingUpgrade follows the upgrade guide from the package of the last release. It first upgrades
// and downgrades n1 alone, because the last upgrade may raise the format version.
func TestRollingUpgrade(t *testing.T) {
	s := newSite(t, 3, buildReleasedPackage)
	s.installRelease(t)
	s.formCluster(t)
	s.run(t, "n1", "dpkg -i quorate_NEW_amd64.deb && quorate status --wait 2m")
	s.follow(t, "upgrade.md", "Downgrade", promise{step: waitOnN1, owners: allHosts})
	s.run(t, "n1", runsInstalledProgram("quorate"))
	s.followRepeatable(t, "upgrade.md", "Rolling upgrade", func() { s.makeOwner(t, "n1") },
		promise{step: "n1# dpkg -i quorate_NEW_amd64.deb", owners: notN1},
		promise{step: "n2# dpkg -i quorate_NEW_amd64.deb", owners: notN2},
		promise{step: "n3# dpkg -i quorate_NEW_amd64.deb", owners: notN3})
	s.run(t, "all", runsInstalledProgram("quorate"))
	s.waitHealthy(t, 3)
}

// runsInstalledProgram returns a command that fails unless the package has restarted a unit.
func runsInstalledProgram(unit string) string {
	return "cmp /usr/bin/quorate /proc/$(systemctl show -P MainPID " + unit + ")/exe"
}

// TestPackageLifecycle upgrades a pair that lastRelease has imported from keepalived, enables the
// sandbox, and purges the package. n2 has a drop-in that extends each list of the sandbox.
func TestPackageLifecycle(t *testing.T) {
	s := newSite(t, 3, buildReleasedPackage)
	s.installRelease(t)
	s.hosts["n2"].writeFile(t, dropInDir+"/override.conf", "[Service]\nCapabilityBoundingSet=CAP_DAC_OVERRIDE\n"+
		"RestrictAddressFamilies=AF_ALG\nRestrictNamespaces=mnt\nProtectHome=read-only\n")
	s.run(t, "n2", "systemctl daemon-reload")
	s.preparePair(t, "logger $3")
	s.migratePairWithoutToken(t)
	released := map[string]string{}
	for _, name := range notN3 {
		s.enableSandbox(t, name)
		released[name] = s.hosts[name].confinement(t)
		s.run(t, name, "rm "+dropInDir+"/00-sandbox.conf && systemctl daemon-reload")
	}
	client := s.startClient(t)

	for _, name := range []string{"n3", "n1", "n2"} {
		s.run(t, name, "dpkg -i quorate_NEW_amd64.deb")
		s.waitForPair(t)
	}
	s.run(t, "n3", runsInstalledProgram("quorate-witness"))
	s.run(t, "n2", `test "$(systemctl show -P RestrictNamespaces quorate)" = no`)
	s.makeOwner(t, "n2")
	client.check(t, "the upgrade")

	for _, name := range notN3 {
		s.run(t, name, runsInstalledProgram("quorate"))
		s.enableSandbox(t, name)
		if diff := cmp.Diff(released[name], s.hosts[name].confinement(t)); diff != "" {
			t.Errorf("the sandbox on %s differs from that of release %s (-want +got):\n%s",
				name, lastRelease, diff)
		}
		s.makeOwner(t, name)
	}
	s.run(t, "n1", "quorate keys rotate")
	client.check(t, "the restarts into the sandbox")

	s.run(t, "all", "rm -rf "+dropInDir) // the operator's files
	for _, name := range allHosts {
		s.uninstall(t, name)
	}
}

// enableSandbox runs the manual's commands that restart a daemon in the sandbox of its package.
func (s *site) enableSandbox(t *testing.T, name string) {
	t.Helper()
	for _, st := range readSteps(t, "security.md", sandboxSection) {
		s.run(t, name, st.command)
	}
}

// confinement describes the restrictions of the running daemon, as systemd and the kernel report them.
func (h *host) confinement(t *testing.T) string {
	t.Helper()
	return must.Get(h.Run(`systemctl show quorate | ` +
		`grep -E '^(Capability|NoNew|Protect|Private|Restrict|Lock|MemoryDeny|SystemCall|Read.*Paths)' && ` +
		`grep -E '^(Cap|NoNewPrivs|Seccomp)' /proc/$(systemctl show -P MainPID quorate)/status`))(t)
}

// uninstall runs the apt commands of the manual's section Uninstall, and checks that nothing is left.
func (s *site) uninstall(t *testing.T, name string) {
	t.Helper()
	for _, code := range (manual.Page{Text: readSection(t, "install.md", "Uninstall")}).Code() {
		if strings.HasPrefix(code.Text, "apt ") {
			s.run(t, name, "yes | "+code.Text)
			s.ban(name, code.Text)
		}
	}
	left, _ := s.hosts[name].run(`find /etc /usr /var /run -name '*quorate*'; pgrep -a quorate; getent group quorate
		nft list tables; systemctl list-units --no-legend 'quorate*'; ip -brief address show to 10.0.0.200`)
	if left != "" {
		t.Errorf("after the purge, %s still has the following, want nothing:\n%s", name, left)
	}
}
