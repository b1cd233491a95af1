package fence

import (
	"errors"
	"net/netip"
	"testing"
	"time"

	"github.com/cilium/ebpf"

	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/nstest"
)

// BenchmarkFrame measures the time that the fence takes for a frame, with a thousand blocklisted
// addresses. The frame concerns no VIP, an open VIP, or a VIP with relayed connections. The programs
// of the last release take turns with the current ones, and of-release is the ratio of their times
// for ingress and egress together.
func BenchmarkFrame(b *testing.B) {
	for family, vip := range map[string]netip.Addr{"IPv4": vip4, "IPv6": vip6} {
		for _, traffic := range []string{"other", "open", "relayed"} {
			b.Run(family+"/"+traffic, func(b *testing.B) {
				release := openFenceForTraffic(b, releasedObject(b, lastRelease), traffic, vip)
				current := openFenceForTraffic(b, bpfObject, traffic, vip)
				frames := benchmarkFrames(vip)
				var releaseTotal time.Duration
				var total [egress + 1]time.Duration
				for b.Loop() {
					for _, dir := range directions {
						releaseTotal += timeFrame(b, release.progs[0].variants[dir][ethernetFraming], frames[dir])
						total[dir] += timeFrame(b, current.progs[0].variants[dir][ethernetFraming], frames[dir])
					}
				}
				b.ReportMetric(0, "ns/op")
				for _, dir := range directions {
					b.ReportMetric(float64(total[dir])/float64(b.N), dir.String()+"-ns")
				}
				b.ReportMetric(float64(total[ingress]+total[egress])/float64(releaseTotal), "of-release")
			})
		}
	}
}

// openFenceForTraffic loads object on a new host, and gives addr the state that traffic names.
func openFenceForTraffic(b *testing.B, object []byte, traffic string, addr netip.Addr) (f *Fence) {
	h := nstest.New(b)
	withObject(b, object, func() {
		h.Run(b, func() (err error) {
			f, err = Open(Options{Tag: "abc123"})
			return err
		})
	})
	b.Cleanup(func() { f.Close() })
	var blocklist []netip.Addr
	for a := netip.MustParseAddr("10.0.0.1"); len(blocklist) < 1000; a = a.Next() {
		blocklist = append(blocklist, a)
	}
	must.Do(b, f.SetBlocklist(blocklist))
	if traffic == "relayed" {
		must.Do(b, errors.Join(f.Attach("lo"), f.RelayConns("lo", []netip.Addr{addr}, nil, KeepaliveTimeout)))
	}
	if traffic != "other" {
		setDeadline(b, f, addr, now(b).Add(time.Hour))
	}
	return f
}

// benchmarkFrames returns a TCP segment from a client to addr, and one in the other direction.
func benchmarkFrames(addr netip.Addr) (frames [egress + 1][]byte) {
	client := addr.Prev()
	segment := tcpHeader(80, 80, tcpACK)
	frames[ingress] = ipPayload(client, addr, protoTCP, segment).frame(ownMAC, clientMAC)
	frames[egress] = ipPayload(addr, client, protoTCP, segment).frame(clientMAC, ownMAC)
	return frames
}

// timeFrame returns the mean time of a short series of runs.
func timeFrame(b *testing.B, prog *ebpf.Program, frame []byte) time.Duration {
	_, each, err := prog.Benchmark(frame, 2000, nil)
	must.Do(b, err)
	return each
}
