package config

import (
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/vrrpcompat"
)

func TestMinAdvertInterval(t *testing.T) {
	const ms = time.Millisecond
	for _, tt := range []struct {
		version     vrrpcompat.Version
		fence       FenceKind
		lease, want time.Duration
	}{
		{vrrpcompat.V3, BPF, DefaultLease, 90 * ms},
		{vrrpcompat.V3, BPF, 3000 * ms, 1000 * ms},
		{vrrpcompat.V3, BPF, 3001 * ms, 1010 * ms},
		{vrrpcompat.V3, Lifetime, 3000 * ms, 1500 * ms},
		{vrrpcompat.V2, BPF, DefaultLease, 1000 * ms},
		{vrrpcompat.V2, BPF, 3000 * ms, 1000 * ms},
		{vrrpcompat.V2, BPF, 3001 * ms, 2000 * ms},
		{vrrpcompat.V2, Lifetime, 30000 * ms, 11000 * ms},
	} {
		serveTime := ServeTime(tt.lease, tt.fence)
		if got := MinAdvertInterval(tt.version, serveTime); got != tt.want {
			t.Errorf("version %v, lease %s, fence %s: MinAdvertInterval() = %s, want %s",
				tt.version, tt.lease, tt.fence, got, tt.want)
		}
		for interval, wantProblem := range map[time.Duration]bool{tt.want: false, tt.want - vrrpcompat.Centi: true} {
			v := fsm.VRRP{ID: 1, Version: uint8(tt.version), Interval: interval}
			if text, _ := CheckAdvertInterval(v, serveTime); (text != "") != wantProblem {
				t.Errorf("version %v, lease %s, fence %s: CheckAdvertInterval(%s) = %q, want a problem = %t",
					tt.version, tt.lease, tt.fence, interval, text, wantProblem)
			}
		}
	}
}

func TestAdvertIntervalWarnings(t *testing.T) {
	doc := must.Get(ParseDocument("d.yaml", []byte(`vips:
  short: {addresses: [10.0.0.200/24], vrrp: {id: 1, version: 2, interval: 1s}}
  long: {addresses: [10.0.0.201/24], vrrp: {id: 2, interval: 2s}}
  plain: {addresses: [10.0.0.202/24]}
  elsewhere: {addresses: [10.0.0.203/24], vrrp: {id: 3, interval: 1s}, priority: {n1: 0}}
`)))(t)
	got := AdvertIntervalWarnings(&Config{Node: "n1", Lease: 4 * time.Second}, doc)
	if want := "vips.short.vrrp.interval: "; len(got) != 1 || !strings.HasPrefix(got[0].String(), want) {
		t.Errorf("AdvertIntervalWarnings() with a lease of 4s = %q, want one warning that starts with %q", got, want)
	}
}
