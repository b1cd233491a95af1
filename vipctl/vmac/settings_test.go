package vmac

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/nstest"
	"github.com/quorate/quorate/vipctl"
)

// writeSysctl writes a sysctl file in the host's namespace.
func writeSysctl(t *testing.T, h *nstest.Host, file, value string) {
	t.Helper()
	h.Run(t, func() error { return os.WriteFile(file, []byte(value), 0) })
}

func readSysctl(t *testing.T, h *nstest.Host, file string) (value string) {
	t.Helper()
	h.Run(t, func() error {
		text, err := os.ReadFile(file)
		value = strings.TrimSpace(string(text))
		return err
	})
	return value
}

// readAllSysctls returns all IPv4 and IPv6 sysctls of an interface, by path.
func readAllSysctls(t *testing.T, h *nstest.Host, device string) map[string]string {
	t.Helper()
	all := map[string]string{}
	h.Run(t, func() error {
		for _, version := range []string{"ipv4", "ipv6"} {
			files, err := filepath.Glob(sysctlPath(version, device, "*"))
			if err != nil {
				return err
			}
			for _, f := range files {
				if text, err := os.ReadFile(f); err == nil { // some cannot be read: stable_secret
					all[f] = string(text)
				}
			}
		}
		return nil
	})
	if len(all) < 50 {
		t.Fatalf("read %d sysctls of %s, want at least 50", len(all), device)
	}
	return all
}

// TestParentSettingsAreRestored checks that the parent's sysctls are restored when the last virtual
// MAC interface is removed and not before, even by a restarted daemon.
func TestParentSettingsAreRestored(t *testing.T) {
	for _, c := range []struct{ ignore, announce, wantIgnore, wantAnnounce string }{
		{"0", "0", "1", "2"},
		{"1", "2", "1", "2"},
		{"2", "1", "2", "2"},
		{"3", "0", "1", "2"},
		{"8", "0", "8", "2"},
	} {
		t.Run("arp_ignore "+c.ignore+" arp_announce "+c.announce, func(t *testing.T) {
			t.Parallel()
			l := newSwitchedLAN(t)
			ignore := sysctlPath("ipv4", "eth0", "arp_ignore")
			announce := sysctlPath("ipv4", "eth0", "arp_announce")
			writeSysctl(t, l.a, ignore, c.ignore)
			writeSysctl(t, l.a, announce, c.announce)
			before := readAllSysctls(t, l.a, "eth0")
			first := vmacs[0].Device
			second := vmacs[0].Device
			ipv6 := vmacs[1].Device
			other := vmacs[0].Device
			second.VRID = 52
			other.VRID = 53
			other.Tag = "0"
			ensure(t, l.devicesA, ipv6)
			if after := readAllSysctls(t, l.a, "eth0"); !mapsEqual(before, after) {
				t.Error("the parent's sysctls changed after Ensure(IPv6 device), want them unchanged")
			}
			for _, v := range []Device{first, second, other} {
				ensure(t, l.devicesA, v)
			}
			want := func(when, i, a string) {
				t.Helper()
				if gotI, gotA := readSysctl(t, l.a, ignore), readSysctl(t, l.a, announce); gotI != i || gotA != a {
					t.Errorf("%s: parent's arp_ignore = %s, arp_announce = %s; want %s, %s", when, gotI, gotA, i, a)
				}
			}
			want("with virtual MACs", c.wantIgnore, c.wantAnnounce)
			restarted := open(t, l.a) // has no state from the first run
			left, err := restarted.List("abc123")
			if err != nil || len(left) != 3 || !slices.Contains(left, first) || !slices.Contains(left, second) ||
				!slices.Contains(left, ipv6) {
				t.Fatalf("List() after a restart = %v, %v; want the three devices with this tag", left, err)
			}
			for _, v := range left {
				must.Do(t, restarted.Remove(v))
			}
			want("with only another daemon's virtual MAC left", c.wantIgnore, c.wantAnnounce)
			for range 2 { // removing it twice is not an error
				must.Do(t, restarted.Remove(other))
			}
			if after := readAllSysctls(t, l.a, "eth0"); !mapsEqual(before, after) {
				want("after removing all virtual MACs", c.ignore, c.announce)
				t.Error("the parent's sysctls differ after removing all virtual MACs, want the original values")
			}
			if left, err := restarted.List("abc123"); err != nil || len(left) != 0 {
				t.Errorf("List() after Remove = %v, %v; want none", left, err)
			}
		})
	}
}

func mapsEqual(a, b map[string]string) bool {
	for k, v := range a {
		if b[k] != v {
			return false
		}
	}
	return len(a) == len(b)
}

// TestSettingsChangedMeanwhile checks that Remove keeps changes made by others, and that the next
// takeover repairs settings that another program broke.
func TestSettingsChangedMeanwhile(t *testing.T) {
	l := newSwitchedLAN(t)
	v := vmacs[0]
	link := ensure(t, l.devicesA, v.Device)
	writeSysctl(t, l.a, sysctlPath("ipv4", link.Name, "rp_filter"), "1") // as udev would, from sysctl.d
	writeSysctl(t, l.a, sysctlPath("ipv4", "eth0", "arp_announce"), "0")
	must.Do(t, errors.Join(l.devicesA.SetUp(v.Device),
		l.devicesA.kernel.AddAddresses([]vipctl.Address{{Link: link.Name, Prefix: v.vip}}, time.Minute)))
	if !l.client.CanReach(t, v.vip.Addr(), long) {
		t.Error("the VIP is unreachable after another program changed the sysctls, want Raise to repair them")
	}
	writeSysctl(t, l.a, sysctlPath("ipv4", "eth0", "arp_ignore"), "2")
	release(t, l.devicesA, v)
	must.Do(t, l.devicesA.Remove(v.Device))
	for name, want := range map[string]string{"arp_ignore": "2", "arp_announce": "0"} {
		if got := readSysctl(t, l.a, sysctlPath("ipv4", "eth0", name)); got != want {
			t.Errorf("parent's %s after Remove = %s, want %s, as another program set it", name, got, want)
		}
	}
}

// TestVirtualMACForwards checks that the interface copies its parent's forwarding setting.
func TestVirtualMACForwards(t *testing.T) {
	l := newSwitchedLAN(t)
	for i, version := range []string{"ipv4", "ipv6"} {
		writeSysctl(t, l.a, sysctlPath(version, "eth0", "forwarding"), "1")
		link := ensure(t, l.devicesA, vmacs[i].Device)
		if got := readSysctl(t, l.a, sysctlPath(version, link.Name, "forwarding")); got != "1" {
			t.Errorf("%s forwarding on the virtual MAC interface = %s, want the parent's value, 1", version, got)
		}
	}
}

// TestRestoreSysctls changes every sysctl that Ensure has set, one at a time.
func TestRestoreSysctls(t *testing.T) {
	l := newSwitchedLAN(t)
	for _, v := range vmacs {
		name := ensure(t, l.devicesA, v.Device).Name
		for _, s := range must.Get(l.devicesA.wantedSysctls(v.Device, name))(t) {
			file := sysctlPath(s.version, s.device, s.name)
			other := "0"
			if s.value == other {
				other = "1"
			}
			writeSysctl(t, l.a, file, other)
			changed, err := l.devicesA.RestoreSysctls(v.Device)
			if got := readSysctl(t, l.a, file); err != nil || len(changed) != 1 || got != s.value {
				t.Errorf("RestoreSysctls() = %q, %v, and %s = %s; want only that one set to %s", changed, err, file, got, s.value)
			}
		}
	}
}
