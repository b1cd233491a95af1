package lan

import (
	"errors"
	"reflect"
	"testing"
	"time"

	"github.com/mdlayher/ethernet"

	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/nstest"
	"github.com/quorate/quorate/vipctl/hello"
	"github.com/quorate/quorate/vipctl/kernel"
)

// TestHelloSocket checks that two nodes receive each other's hellos on an interface without an address,
// and that other frames are filtered out.
func TestHelloSocket(t *testing.T) {
	on, host, neighbour := lan(t)
	var k *kernel.Kernel
	neighbour.Run(t, func() (err error) {
		k, err = kernel.Open()
		return err
	})
	t.Cleanup(func() { k.Close() })
	greeter := func(on LANs, cluster hello.Tag) *HelloSocket {
		g := must.Get(on.OpenHelloSocket("eth0", cluster))(t)
		t.Cleanup(func() { g.Close() })
		return g
	}
	here := greeter(on, 7)
	there := greeter(Of(k), 7)
	foreign := greeter(Of(k), 8)
	said := hello.Hello{Cluster: 7, From: 1, Hears: []hello.Tag{2, 3}}
	raw := neighbour.ListenPacket(t, "eth0")
	for _, f := range []ethernet.Frame{
		{
			Destination: host.MAC(t, "eth0"),
			EtherType:   hello.EtherType,
			Payload:     hello.Hello{Cluster: 7, From: 4}.Append(nil),
		}, // not to everybody
		{Destination: ethernet.Broadcast, EtherType: hello.EtherType, Payload: []byte("qH\x01\x40\x00\x00\x00\x07")}, // names more than it has
		{
			Destination: ethernet.Broadcast,
			EtherType:   ethernet.EtherTypeIPv4,
			Payload:     hello.Hello{Cluster: 7, From: 5}.Append(nil),
		},
	} {
		f.Source = neighbour.MAC(t, "eth0")
		b := must.Get(f.MarshalBinary())(t)
		nstest.Send(t, raw, b)
	}
	for _, err := range []error{foreign.Broadcast(hello.Hello{Cluster: 8, From: 6}),
		here.Broadcast(hello.Hello{Cluster: 7, From: 9}), there.Broadcast(said)} {
		must.Do(t, err)
	}
	var got []hello.Hello
	nstest.Eventually(t, "the hello comes", func() bool {
		many, err := here.Poll(func(ago time.Duration, h hello.Hello) {
			if got = append(got, h); ago < 0 || ago > long {
				t.Errorf("it came %v ago", ago)
			}
		})
		if many || err != nil {
			t.Fatalf("many %v, %v", many, err)
		}
		return len(got) > 0
	})
	if !reflect.DeepEqual(got, []hello.Hello{said}) {
		t.Errorf("heard %+v, want %+v", got, said)
	}
	for range 2 * floodThreshold {
		must.Do(t, there.Broadcast(said))
	}
	nstest.Eventually(t, "a flood is told", func() bool {
		many, err := here.Poll(func(time.Duration, hello.Hello) {})
		return err == nil && many
	})
	if _, err := on.OpenHelloSocket("lo", 7); !errors.Is(err, errors.ErrUnsupported) {
		t.Errorf("on the loopback device: %v", err)
	}
	host.Run(t, func() error { return setDown("eth0") })
	if err := here.Broadcast(said); err == nil {
		t.Error("a device that is down takes a hello")
	}
}
