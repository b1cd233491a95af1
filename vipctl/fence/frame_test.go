package fence

import (
	"errors"
	"net/netip"
	"testing"
	"time"

	"github.com/quorate/quorate/tests/testutil/nstest"
)

// BenchmarkFrame measures the per-frame cost of the fence for unrelated traffic with a thousand
// blocklisted addresses, and for an open VIP with and without relayed connections. It covers both a
// released program and the current one.
func BenchmarkFrame(b *testing.B) {
	tcp := append([]byte{2, 0, 0, 0, 0, 1, 2, 0, 0, 0, 0, 2, 8, 0, 0x45, 0, 0, 86, 0, 0, 0, 0, 64, 6, 0, 0, 192, 0, 2,
		1, 192, 0, 2, 2}, make([]byte, 66)...)
	tcp[47] = 16 // ACK
	for name, program := range map[string][]byte{"add7414": released(b), "this": bpfObject} {
		for _, frame := range []string{"other", "open", "shared"} {
			for _, dir := range directions {
				if frame == "shared" && name != "this" {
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
					var guarded []netip.Addr
					for a := netip.MustParseAddr("10.0.0.1"); len(guarded) < 1000; a = a.Next() {
						guarded = append(guarded, a)
					}
					if err := f.SetBlocklist(guarded); err != nil {
						b.Fatal(err)
					}
					own := []netip.Addr{netip.MustParseAddr("192.0.2.1")}
					if dir == ingress {
						own[0] = netip.MustParseAddr("192.0.2.2")
					}
					if frame == "shared" {
						if err := errors.Join(f.Attach("lo"), f.RelayConns("lo", own)); err != nil {
							b.Fatal(err)
						}
					}
					if frame != "other" {
						set(b, f, own[0], now(b).Add(time.Hour))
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
