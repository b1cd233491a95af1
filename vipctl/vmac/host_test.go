package vmac

import (
	"testing"

	"github.com/quorate/quorate/tests/testutil/nstest"
	"github.com/quorate/quorate/vipctl/kernel"
)

const long, short = nstest.LongTimeout, nstest.QuietPeriod

// open returns a new Devices for the host, as a restarted daemon would have.
func open(t *testing.T, host *nstest.Host) *Devices {
	t.Helper()
	var k *kernel.Kernel
	host.Run(t, func() (err error) {
		k, err = kernel.Open()
		return err
	})
	t.Cleanup(func() { k.Close() })
	return Of(k)
}

// sysctlPath returns the /proc path of an interface's sysctl.
func sysctlPath(version, device, name string) string {
	return "/proc/sys/net/" + version + "/conf/" + device + "/" + name
}
