package lab

import (
	"strconv"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/tier"
)

// TestSystemdHostIsConfined inspects the privileges of a command and of a service. It attempts no change,
// which would damage the machine if the confinement were broken.
func TestSystemdHostIsConfined(t *testing.T) {
	tier.Long(t)
	h := NewForTest(t).BootSystemdHosts(t, 1)[0]
	for _, wrapper := range []string{"", "systemd-run --quiet --pipe "} {
		status := must.Get(h.Run(wrapper + "grep CapBnd /proc/self/status"))(t)
		capabilities := must.Get(strconv.ParseUint(strings.Fields(status)[1], 16, 64))(t)
		const denied = 1<<unix.CAP_SYS_TIME | 1<<unix.CAP_SYS_MODULE | 1<<unix.CAP_SYS_RAWIO | 1<<unix.CAP_MKNOD
		if capabilities&denied != 0 {
			t.Errorf("with the wrapper %q, the bounding set = %#x, want none of %#x", wrapper, capabilities, denied)
		}
		for _, search := range []string{
			"find /proc/sys -type f -writable ! -path '/proc/sys/net/*'",
			"find /sys -type f -writable ! -path '/sys/fs/cgroup/*'",
			"find /dev -type b -o -name 'rtc*' -o -name mem -o -name 'watchdog*'",
		} {
			if found := must.Get(h.Run(wrapper + search))(t); found != "" {
				t.Errorf("%s%s printed %q, want nothing", wrapper, search, found)
			}
		}
	}
}

func TestRebootKeepsOnlyFiles(t *testing.T) {
	tier.Long(t)
	h := NewForTest(t).BootSystemdHosts(t, 1)[0]
	must.Get(h.Run("cp /proc/sys/kernel/random/boot_id /root && touch /run/old && nft add table inet old"))(t)
	must.Do(t, h.BeginReboot())
	must.Do(t, h.WaitOff())
	must.Do(t, h.PowerOn())
	must.Do(t, h.WaitBooted(t.Context()))
	for _, check := range []string{
		"test -s /root/boot_id",
		"! cmp /proc/sys/kernel/random/boot_id /root/boot_id",
		"test ! -e /run/old",
		"! nft list table inet old",
		"ip address show eth0 | grep 10.0.0.1/24",
	} {
		if _, err := h.Run(check); err != nil {
			t.Errorf("after a reboot: %v; want success", err)
		}
	}
}
