package firewall

import (
	"context"
	"io"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/quorate/quorate/tests/testutil/nstest"
)

var webPort = Port{netip.MustParseAddr("10.0.0.208"), protocolNumbers[corev1.ProtocolTCP], 80}

// webBackends returns webPort's backends, with the given ready endpoints.
func webBackends(endpoints ...netip.Addr) Backends {
	return Backends{webPort: {[]*corev1.Service{{}}, endpoints, len(endpoints) > 0}}
}

func TestIdleGuard(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		pod := netip.MustParseAddr("10.244.0.1")
		var cached, current Backends
		var fetchErr error
		var refusedUntil time.Time
		requests := 0
		g := &IdleGuard{
			cached: func() Backends { return maps.Clone(cached) },
			fetch: func(context.Context, Backends) (Backends, error) {
				requests++
				return current, fetchErr
			},
			write: func(ports map[Port]bool, lease time.Duration, _ bool) error {
				refusedUntil = time.Time{}
				if ports[webPort] {
					refusedUntil = time.Now().Add(lease)
				}
				return nil
			},
		}
		expect := func(situation string, after time.Duration, want bool) {
			t.Helper()
			for end := time.Now().Add(after); ; time.Sleep(time.Second) {
				_ = g.Update(t.Context())
				if !time.Now().Before(end) {
					break
				}
			}
			if got := time.Now().Before(refusedUntil); got != want {
				t.Errorf("%s: the port is refused after %v = %t, want %t", situation, after, got, want)
			}
		}
		expect("unknown endpoints", time.Minute, false)
		cached = webBackends(pod)
		expect("a ready pod", time.Minute, false)
		if requests > 0 {
			t.Errorf("%d requests to the API server while no port was idle, want none", requests)
		}
		cached, current = webBackends(), webBackends()
		expect("no pod", 0, true)
		expect("no pod", time.Minute, true)
		if want := 1 + int(time.Minute/idleRenewal); requests != want {
			t.Errorf("%d requests to the API server in a minute, want %d", requests, want)
		}
		cached = webBackends(pod)
		expect("the pod is back", 0, false)
		cached = webBackends()
		expect("the pod is gone again", 0, true)
		current = webBackends(pod)
		expect("the cache has missed the new pod", idleRenewal, false)
		current = webBackends()
		expect("the cache is right again", idleRenewal, true)
		fetchErr = io.EOF
		expect("one request has failed", idleRenewal, true)
		expect("the API server is unreachable", idleLease-idleRenewal, false)
	})
}

func TestIdlePortsAreRefused(t *testing.T) {
	forEachFamily(t, func(t *testing.T, l *portLab) {
		vips := []netip.Addr{l.vip}
		idle := servicePorts(servingInput(vips, 80).Services, map[netip.Addr]bool{l.vip: true})
		f := NewTables()
		write := func(ports map[Port]bool, lease time.Duration, renew bool) {
			t.Helper()
			l.node.Run(t, func() error { return idleTable{f.portTable}.write(ports, lease, renew) })
		}
		write(idle, time.Hour, true) // there is no table yet
		in := servingInput(vips, 80, 81)
		l.sync(f, in)
		write(idle, time.Hour, false)
		l.expect("idle", 80, false)
		l.expect("another port is idle", 81, true)

		before := l.node.Handles(t)
		l.sync(f, in)
		if after := l.node.Handles(t); !slices.Equal(after, before) {
			t.Errorf("handles after a pass with an idle port = %q, want %q", after, before)
		}
		l.nft(l.node.Ruleset(t))
		l.sync(f, in)
		l.expect("idle, after the rules were rewritten", 80, false)
		write(nil, 0, false)
		l.expect("no longer idle", 80, true)

		write(idle, time.Hour, true)
		write(idle, 0, true)
		nstest.Eventually(t, "the lease has expired", func() bool {
			return !strings.Contains(l.node.Ruleset(t), "expires")
		})
		l.expect("after the lease", 80, true)
	})
}
