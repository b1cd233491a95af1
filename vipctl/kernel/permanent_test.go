package kernel

import (
	"net"
	"net/netip"
	"slices"
	"strconv"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/vipctl"
)

func permanentOn(link string, p netip.Prefix) vipctl.Address {
	return vipctl.Address{Link: link, Prefix: p, Spec: fsm.AddressSpec{Permanent: true}}
}

// TestPermanentChangesInPlace checks that the setting takes effect in both directions without
// removing the address. The kernel would take the route's source address away with it.
func TestPermanentChangesInPlace(t *testing.T) {
	k, host, _ := newLAN(t)
	addHostAddrs(t, host, "1")
	for p, dst := range map[netip.Prefix]string{vip4: "198.51.100.0/24", vip6: "2001:db8:9::/64"} {
		at := vipctl.Address{Link: "eth0", Prefix: p}
		addAddrs(t, k, at)
		routes := []fsm.Route{{To: netip.MustParsePrefix(dst), Interface: "eth0", Source: p.Addr()}}
		host.WaitForIPv6(t)
		must.Do(t, k.AddRoutes(routes, nil))
		for _, permanent := range []bool{true, true, false, true} {
			at.Spec.Permanent = permanent
			addAddrs(t, k, at)
			have := find(t, k, p)
			wantDeprecated := p.Addr().Is6() && !permanent
			if deprecated := have.flags&unix.IFA_F_DEPRECATED != 0; have.permanent != permanent ||
				deprecated != wantDeprecated {
				t.Errorf("%s has permanent = %v and deprecated = %v, want %v and %v",
					p, have.permanent, deprecated, permanent, wantDeprecated)
			}
			if d := must.Get(snapshot(t, k).FindMissing([]vipctl.Address{at}, routes, nil))(t); !d.Empty() {
				t.Errorf("FindMissing() after setting Permanent to %v = %+v, want no difference", permanent, d)
			}
		}
		remove(t, k, p)
		if find(t, k, p) != nil {
			t.Errorf("%s is present after RemoveAddresses, want it gone", p)
		}
	}
	checkOnLink(t, k, host, true)
}

// TestPermanentVIPIsRecognized checks that a new process tells permanent VIPs from the host's own
// addresses, on kernels with and without marks.
func TestPermanentVIPIsRecognized(t *testing.T) {
	k, host, _ := newLAN(t)
	addHostAddrs(t, host, "1")
	addAddrs(t, k, permanentOn("eth0", vip4), permanentOn("eth0", vip6))
	restarted := open(t, host)
	withoutMarks := snapshot(t, restarted)
	withoutMarks.hasMarks = false
	for i := range withoutMarks.addresses {
		withoutMarks.addresses[i].protocol = 0
	}
	for _, s := range []*Snapshot{snapshot(t, restarted), withoutMarks} {
		for _, a := range s.addresses {
			if got, want := s.isManaged(a), slices.Contains(vips, a.prefix); got != want {
				t.Errorf("isManaged(%s) with kernel marks %v = %v, want %v", a.prefix, s.hasMarks, got, want)
			}
		}
	}
	host.Run(t, func() error {
		got, err := PermanentVIPs()
		want := []netip.Addr{vip4.Addr(), vip6.Addr()}
		if len(got) != 1 || !slices.Equal(got[indexOf(t, k, "eth0")], want) {
			t.Errorf("PermanentVIPs() = %v, want only %v on eth0", got, want)
		}
		return err
	})
	removed, err := restarted.RemoveManagedAddresses([]netip.Addr{vip4.Addr(), vip6.Addr()})
	if err != nil || len(removed) != 2 {
		t.Errorf("RemoveManagedAddresses() after a restart = %v, %v; want both VIPs", removed, err)
	}
}

func TestBindHostSource(t *testing.T) {
	k, host, _ := newLAN(t)
	for _, own := range []string{"2001:db8::1/64", "2001:db8:5::1/64", "fe80::8000:0:0:1/64"} {
		host.AddAddr(t, "eth0", own)
	}
	addAddrs(t, k, permanentOn("eth0", vip6), permanentOn("eth0", netip.MustParsePrefix("fe80::1/64")))
	host.WaitForIPv6(t)
	zone := "%" + strconv.Itoa(indexOf(t, k, "eth0"))
	for _, tt := range []struct{ dst, kernelChoice, want string }{
		{"2001:db8::201", "2001:db8::200", "2001:db8::1"},
		{"2001:db8::200", "2001:db8::200", "2001:db8::200"}, // local
		{"2001:db8:5::2", "2001:db8:5::1", "2001:db8:5::1"},
		{"fe80::9" + zone, "fe80::1", "fe80::8000:0:0:1"},
	} {
		sourceWith := func(d net.Dialer) (source string) {
			host.Run(t, func() error {
				conn, err := d.Dial("udp", net.JoinHostPort(tt.dst, "9"))
				if err != nil {
					return err
				}
				source = conn.LocalAddr().(*net.UDPAddr).IP.String()
				return conn.Close()
			})
			return source
		}
		if got := sourceWith(net.Dialer{}); got != tt.kernelChoice {
			t.Errorf("the kernel's source for %s = %s, want %s", tt.dst, got, tt.kernelChoice)
		}
		if got := sourceWith(net.Dialer{Control: BindHostSource}); got != tt.want {
			t.Errorf("the source for %s with BindHostSource = %s, want %s", tt.dst, got, tt.want)
		}
	}
}
