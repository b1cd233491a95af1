package kernel

import (
	"errors"
	"net/netip"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/vipctl"
)

// TestReadOnlySettings makes /proc/sys read-only, as in a container. If an address needs a sysctl
// change, the error must say what to set on the host, and no address may be left. Once the sysctl
// is set, adding succeeds.
func TestReadOnlySettings(t *testing.T) {
	const inside = "QUORATE_TEST_INSIDE"
	// A mount affects all threads, so the test runs in a child process.
	if os.Getenv(inside) == "" {
		if os.Geteuid() != 0 {
			t.Skip("not root")
		}
		cmd := exec.Command(os.Args[0], "-test.run", "^"+t.Name()+"$", "-test.v")
		cmd.Env = append(os.Environ(), inside+"=yes")
		cmd.SysProcAttr = &syscall.SysProcAttr{Unshareflags: syscall.CLONE_NEWNS}
		if out, err := cmd.CombinedOutput(); err != nil || !strings.Contains(string(out), "--- PASS") {
			t.Errorf("the test in the child process did not pass: %v\n%s", err, out)
		}
		return
	}
	k, host, _ := newLAN(t)
	set := func(value string) {
		t.Helper()
		for _, device := range []string{"all", "eth0"} {
			host.Run(t, func() error {
				return os.WriteFile(sysctlPath("ipv4", device, "promote_secondaries"), []byte(value), 0)
			})
		}
	}
	remount := func(flags uintptr) {
		t.Helper()
		must.Do(t, unix.Mount("", "/proc/sys", "", unix.MS_REMOUNT|unix.MS_BIND|flags, ""))
	}
	must.Do(t, unix.Mount("/proc/sys", "/proc/sys", "", unix.MS_BIND, ""))
	set("0")
	remount(unix.MS_RDONLY)
	vip := netip.MustParsePrefix("192.0.2.200/24")
	err := k.AddAddresses([]vipctl.Address{{Link: "eth0", Prefix: vip}}, time.Minute)
	if !errors.Is(err, unix.EROFS) ||
		!strings.Contains(err.Error(),
			"add net.ipv4.conf.all.promote_secondaries=1 to /etc/sysctl.d/90-quorate.conf (on the host") {
		t.Errorf("AddAddresses() with read-only sysctls = %v, want EROFS with advice to set promote_secondaries on the host",
			err)
	}
	if find(t, k, vip) != nil {
		t.Error("the address is present after AddAddresses failed, want it absent")
	}
	remount(0)
	set("1")
	remount(unix.MS_RDONLY)
	add(t, k, vip, time.Minute)
}
