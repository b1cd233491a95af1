package interop

import (
	"errors"
	"fmt"
	"io/fs"
	"os/exec"
	"strings"
	"testing"

	"github.com/vishvananda/netlink"

	"github.com/quorate/quorate/tests/e2e/lab"
	"github.com/quorate/quorate/tests/testutil/must"
)

// An frr is zebra and vrrpd on one host.
type frr struct {
	*lab.FRR
	t       *testing.T
	devices map[string]bool // the macvlan interfaces created so far
	vrids   map[uint8]bool  // the configured virtual routers
}

// startFRR starts FRR without virtual routers. It runs until the test ends.
func startFRR(t *testing.T, h *lab.Host) *frr {
	t.Helper()
	requireProgram(t, "vtysh", "frr")
	base, err := h.NewFRR()
	if errors.Is(err, fs.ErrNotExist) {
		t.Skip(err)
	}
	must.Do(t, err)
	must.Do(t, base.Start())
	return &frr{FRR: base, t: t, devices: map[string]bool{}, vrids: map[uint8]bool{}}
}

// macvlanName returns the name of a virtual router's macvlan interface.
func macvlanName(v virtualRouter) string {
	if v.is6() {
		return fmt.Sprintf("v6-%d", v.vrid)
	}
	return fmt.Sprintf("v4-%d", v.vrid)
}

// addMacvlan creates the macvlan interface, which FRR finds by its MAC address, without the VIPs.
func (f *frr) addMacvlan(v virtualRouter) error {
	name := macvlanName(v)
	family := 1
	if v.is6() {
		family = 2
	}
	f.devices[name] = true
	// FRR requires a link-local address there. It must be random, because one derived from the
	// virtual MAC address would be the same on every router.
	steps := fmt.Sprintf("link add %s link eth0 type macvlan mode bridge\nlink set %[1]s addrgenmode random\n"+
		"link set %[1]s address 00:00:5e:00:%02x:%02x\n",
		name, family, v.vrid)
	return f.runIP(steps + "link set " + name + " up\n")
}

// addVIPs adds the VIPs to a new macvlan interface. The kernel would serve them until FRR takes the
// carrier away, which can happen after vtysh has returned, so addVIPs waits for that first.
func (f *frr) addVIPs(v virtualRouter) error {
	name := macvlanName(v)
	until(f.t, "FRR has disabled "+name+" or is Active on it", 0, func() bool {
		state := must.Get(f.Host.Netlink().LinkByName(name))(f.t).Attrs().OperState
		if state == netlink.OperDown || state == netlink.OperLowerLayerDown {
			return true
		}
		status := must.Get(f.Show("vrrpd", fmt.Sprintf("vrrp %d json", v.vrid)))(f.t)
		return strings.Contains(status, `"Master"`)
	})
	var steps string
	for _, a := range v.addresses {
		steps += fmt.Sprintf("addr add %s dev %s%s\n", a, name, map[bool]string{true: " nodad"}[v.is6()])
	}
	return f.runIP(steps)
}

// runIP runs ip commands, one per line, on FRR's host.
func (f *frr) runIP(steps string) error {
	cmd := exec.Command("ip", "-n", f.Host.Namespace(), "-batch", "-")
	cmd.Stdin = strings.NewReader(steps)
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("run the ip commands %q: %w: %s", steps, err, out)
	}
	return nil
}

// configure deletes all virtual routers and creates the given ones.
func (f *frr) configure(all []peerConfig) error {
	var lines []string
	for vrid := range f.vrids {
		lines = append(lines, fmt.Sprintf("no vrrp %d", vrid))
	}
	clear(f.vrids)
	var added []virtualRouter
	for _, s := range all {
		v := s.virtual
		if !f.devices[macvlanName(v)] {
			if err := f.addMacvlan(v); err != nil {
				return err
			}
			added = append(added, v)
		}
		f.vrids[v.vrid] = true
		word := "ip"
		if v.is6() {
			word = "ipv6"
		}
		vr := fmt.Sprintf("vrrp %d ", v.vrid)
		lines = append(lines, fmt.Sprintf("vrrp %d version %d", v.vrid, v.version),
			vr+fmt.Sprintf("priority %d", s.priority),
			vr+fmt.Sprintf("advertisement-interval %d", s.interval.Milliseconds()))
		for _, a := range s.vips {
			lines = append(lines, fmt.Sprintf("%s%s %s", vr, word, a.Addr()))
		}
	}
	if len(lines) == 0 {
		return nil
	}
	if err := f.Configure(lines...); err != nil {
		return err
	}
	for _, v := range added {
		if err := f.addVIPs(v); err != nil {
			return err
		}
	}
	return nil
}

// stop deletes all virtual routers. Those that were Active send an advert with priority 0.
func (f *frr) stop() error { return f.configure(nil) }
