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

// TestHelloSocket checks that two nodes receive each other's hellos on an interface without an
// address, and that other frames are filtered out.
func TestHelloSocket(t *testing.T) {
	lans, host, neighbour := newLAN(t)
	var k *kernel.Kernel
	neighbour.Run(t, func() (err error) {
		k, err = kernel.Open()
		return err
	})
	t.Cleanup(func() { k.Close() })
	openSocket := func(lans LANs, cluster hello.ShortID) *HelloSocket {
		s := must.Get(lans.OpenHelloSocket("eth0", cluster))(t)
		t.Cleanup(func() { s.Close() })
		return s
	}
	here := openSocket(lans, 7)
	there := openSocket(Of(k), 7)
	foreign := openSocket(Of(k), 8)
	sent := hello.Hello{Cluster: 7, From: 1, Hears: []hello.ShortID{2, 3}}
	raw := neighbour.ListenPacket(t, "eth0")
	for _, f := range []ethernet.Frame{
		{ // unicast
			Destination: host.MAC(t, "eth0"),
			EtherType:   hello.EtherType,
			Payload:     hello.Hello{Cluster: 7, From: 4}.Append(nil),
		},
		{ // truncated: it claims 64 peers
			Destination: ethernet.Broadcast,
			EtherType:   hello.EtherType,
			Payload:     []byte("qH\x01\x40\x00\x00\x00\x07"),
		},
		{ // wrong EtherType
			Destination: ethernet.Broadcast,
			EtherType:   ethernet.EtherTypeIPv4,
			Payload:     hello.Hello{Cluster: 7, From: 5}.Append(nil),
		},
	} {
		f.Source = neighbour.MAC(t, "eth0")
		b := must.Get(f.MarshalBinary())(t)
		nstest.Send(t, raw, b)
	}
	for _, err := range []error{
		foreign.Broadcast(hello.Hello{Cluster: 8, From: 6}),
		here.Broadcast(hello.Hello{Cluster: 7, From: 9}),
		there.Broadcast(sent),
	} {
		must.Do(t, err)
	}
	var got []hello.Hello
	nstest.Eventually(t, "Poll delivers the neighbour's hello", func() bool {
		overflow, err := here.Poll(func(ago time.Duration, h hello.Hello) {
			got = append(got, h)
			if ago < 0 || ago > long {
				t.Errorf("Poll() reported a hello with age %v, want 0 to %v", ago, long)
			}
		})
		if overflow || err != nil {
			t.Fatalf("Poll() = overflow %v, error %v; want false, nil", overflow, err)
		}
		return len(got) > 0
	})
	if !reflect.DeepEqual(got, []hello.Hello{sent}) {
		t.Errorf("Poll() delivered %+v, want only %+v", got, sent)
	}
	for range 2 * floodThreshold {
		must.Do(t, there.Broadcast(sent))
	}
	nstest.Eventually(t, "Poll reports an overflow after a flood", func() bool {
		overflow, err := here.Poll(func(time.Duration, hello.Hello) {})
		return err == nil && overflow
	})
	if _, err := lans.OpenHelloSocket("lo", 7); !errors.Is(err, errors.ErrUnsupported) {
		t.Errorf("OpenHelloSocket(lo) error = %v, want ErrUnsupported", err)
	}
	host.Run(t, func() error { return setDown("eth0") })
	if err := here.Broadcast(sent); err == nil {
		t.Error("Broadcast() on an interface that is down = nil, want an error")
	}
}
