package fence

import (
	"errors"
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/quorate/quorate/tests/testutil/nstest"
)

// BenchmarkFrame measures the per-frame cost of the fence for unrelated traffic with a thousand
// blocklisted addresses, and for an open VIP with and without relayed connections. It covers both a
// released program and the current one.
func BenchmarkFrame(b *testing.B) {
	tcp := slices.Concat(
		[]byte{2, 0, 0, 0, 0, 1, 2, 0, 0, 0, 0, 2, 8, 0},                            // Ethernet
		[]byte{0x45, 0, 0, 86, 0, 0, 0, 0, 64, 6, 0, 0, 192, 0, 2, 1, 192, 0, 2, 2}, // IPv4
		make([]byte, 66))
	tcp[47] = tcpACK
	for name, program := range map[string][]byte{"add7414": releasedObject(b, "add7414"), "current": bpfObject} {
		for _, frame := range []string{"other", "open", "relayed"} {
			for _, dir := range directions {
				if frame == "relayed" && name != "current" {
					continue
				}
				b.Run(name+"/"+frame+"/"+dir.String(), func(b *testing.B) {
					h := nstest.New(b)
					var f *Fence
					withObject(b, program, func() {
						h.Run(b, func() (err error) {
							f, err = Open(Options{Tag: "abc123"})
							return err
						})
					})
					defer f.Close()
					var blocklist []netip.Addr
					for a := netip.MustParseAddr("10.0.0.1"); len(blocklist) < 1000; a = a.Next() {
						blocklist = append(blocklist, a)
					}
					if err := f.SetBlocklist(blocklist); err != nil {
						b.Fatal(err)
					}
					own := []netip.Addr{netip.MustParseAddr("192.0.2.1")}
					if dir == ingress {
						own[0] = netip.MustParseAddr("192.0.2.2")
					}
					if frame == "relayed" {
						if err := errors.Join(f.Attach("lo"), f.RelayConns("lo", own)); err != nil {
							b.Fatal(err)
						}
					}
					if frame != "other" {
						setDeadline(b, f, own[0], now(b).Add(time.Hour))
					}
					_, each, err := f.progs[0].variants[dir][ethernetFraming].Benchmark(tcp, max(b.N, 1), nil)
					if err != nil {
						b.Fatal(err)
					}
					b.ReportMetric(float64(each.Nanoseconds()), "ns/frame")
				})
			}
		}
	}
}
