package lab

import (
	"bytes"
	_ "embed"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/quorate/quorate/tests/testutil/must"
)

//go:embed image.sh
var imageScript []byte

// systemdImage returns the image for addSystemdHost. Building a missing image takes minutes.
func systemdImage(t testing.TB) string {
	t.Helper()
	script := filepath.Join(t.TempDir(), "image.sh")
	must.Do(t, os.WriteFile(script, imageScript, 0o600))
	var log bytes.Buffer
	cmd := exec.Command("bash", script)
	cmd.Stderr = &log
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("build the image of the systemd hosts: %v\n%s", err, &log)
	}
	return strings.TrimSpace(string(out))
}

// BootSystemdHosts boots the hosts n1 to nN, which know each other by name. If this machine cannot boot
// them, the test fails and is not skipped, so that CI cannot pass without them.
func (l *Lab) BootSystemdHosts(t testing.TB, n int) (hosts []*SystemdHost) {
	t.Helper()
	if _, err := exec.LookPath("systemd-nspawn"); err != nil {
		t.Fatalf("%v (apt-get install systemd-container debootstrap)", err)
	}
	image := systemdImage(t)
	names := "127.0.0.1 localhost"
	for i := 1; i <= n; i++ {
		h := must.Get(l.addSystemdHost(fmt.Sprint("n", i), i, image))(t)
		must.Do(t, h.PowerOn())
		names += fmt.Sprintf("\n%s %s", h.IPv4, h.Name)
		hosts = append(hosts, h)
	}
	for _, h := range hosts {
		must.Do(t, h.WaitBooted(t.Context()))
		must.Get(h.Run("echo '" + names + "' >/etc/hosts"))(t)
	}
	return hosts
}
