package offload

import (
	"errors"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/nstest"
	"github.com/quorate/quorate/vipctl/kernel"
)

// TestEthtool runs the queries against a real kernel. No interface that a test can create supports
// LRO, so the test checks the reply by another of its flags.
func TestEthtool(t *testing.T) {
	nstest.RequireRoot(t)
	const flagRxVLAN = 1 << 8      // ETH_FLAG_RXVLAN, which veth has and the loopback interface lacks
	const veth = "name-of-15-char" // the longest possible name
	h := nstest.New(t)
	nstest.Connect(t, h, veth, nstest.New(t), "eth0")
	var socket ethtoolSocket
	h.Run(t, func() (err error) {
		socket, err = openEthtool()
		return err
	})
	defer socket.close()

	for name, want := range map[string]uint32{veth: flagRxVLAN, "lo": 0} {
		if got, err := socket.flags(name); err != nil || got&(flagRxVLAN|flagLRO) != want {
			t.Errorf("flags(%s) = %#x, %v; want %#x in the VLAN and LRO bits", name, got, err, want)
		}
	}
	for name, want := range map[string]string{veth: "veth", "lo": ""} {
		if got, err := socket.driver(name); err != nil || got != want {
			t.Errorf("driver(%s) = %q, %v; want %q", name, got, err, want)
		}
	}
	if _, err := socket.readLRO("missing"); !errors.Is(err, unix.ENODEV) {
		t.Errorf("readLRO(missing) has the error %v, want ENODEV", err)
	}

	var k *kernel.Kernel
	h.Run(t, func() (err error) {
		k, err = kernel.Open()
		return err
	})
	defer k.Close()
	if got := must.Get(CoalescingNICs(k))(t); len(got) > 0 {
		t.Errorf("CoalescingNICs() on a host with only a veth interface = %v, want none", got)
	}
}
