package vmac

import (
	"testing"

	"github.com/quorate/quorate/tests/testutil/nstest"
	"github.com/quorate/quorate/vipctl/kernel"
)

const long, short = nstest.LongTimeout, nstest.QuietPeriod

// open returns the devices of a host, as a new life of the daemon has them.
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

// conf is the file of a setting.
func conf(version, device, name string) string {
	return "/proc/sys/net/" + version + "/conf/" + device + "/" + name
}
