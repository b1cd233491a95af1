package health

import (
	"net"
	"net/netip"
	"testing"
	"time"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/nstest"
	"github.com/quorate/quorate/vipctl"
	"github.com/quorate/quorate/vipctl/kernel"
)

// TestTCPCheckAvoidsPermanentVIP uses a server whose address is closer to the VIP than to the host's
// own address, so that the kernel would choose the VIP as the source.
func TestTCPCheckAvoidsPermanentVIP(t *testing.T) {
	const own, server = "2001:db8::1", "[2001:db8::201]:80"
	host := nstest.New(t)
	remote := nstest.New(t)
	nstest.Connect(t, host, "eth0", remote, "eth0")
	host.AddAddr(t, "eth0", own+"/64")
	remote.AddAddr(t, "eth0", "2001:db8::201/64")
	var listener net.Listener
	remote.Run(t, func() (err error) {
		listener, err = net.Listen("tcp", server)
		return err
	})
	defer listener.Close()

	vip := vipctl.Address{
		Link:   "eth0",
		Prefix: netip.MustParsePrefix("2001:db8::200/64"),
		Spec:   fsm.AddressSpec{Permanent: true},
	}
	host.Run(t, func() error {
		k := must.Get(kernel.Open())(t)
		defer k.Close()
		must.Do(t, k.AddAddresses([]vipctl.Address{vip}, time.Minute))
		return tcpProbe(server)(t.Context())
	})
	conn := must.Get(listener.Accept())(t)
	defer conn.Close()
	if got := conn.RemoteAddr().(*net.TCPAddr).IP.String(); got != own {
		t.Errorf("the health check connected from %s, want %s", got, own)
	}
}
