package interop

import (
	"errors"
	"fmt"
	"io/fs"
	"os/exec"
	"strings"
	"testing"

	"github.com/quorate/quorate/tests/e2e/lab"
	"github.com/quorate/quorate/tests/testutil/must"
)

// An frr is zebra and vrrpd on one host.
type frr struct {
	*lab.FRR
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
	return &frr{FRR: base, devices: map[string]bool{}, vrids: map[uint8]bool{}}
}

// addMacvlan creates the macvlan interface with the VIPs, which FRR finds by its MAC address.
func (f *frr) addMacvlan(v virtualRouter) error {
	name := fmt.Sprintf("v4-%d", v.vrid)
	family := 1
	if v.is6() {
		name = fmt.Sprintf("v6-%d", v.vrid)
		family = 2
	}
	if f.devices[name] {
		return nil
	}
	f.devices[name] = true
	// FRR requires a link-local address there. It must be random, because one derived from the
	// virtual MAC address would be the same on every router.
	steps := fmt.Sprintf("link add %s link eth0 type macvlan mode bridge\nlink set %[1]s addrgenmode random\n"+
		"link set %[1]s address 00:00:5e:00:%02x:%02x\n",
		name, family, v.vrid)
	for _, a := range v.addresses {
		steps += fmt.Sprintf("addr add %s dev %s%s\n", a, name, map[bool]string{true: " nodad"}[v.is6()])
	}
	cmd := exec.Command("ip", "-n", f.Host.Namespace(), "-batch", "-")
	cmd.Stdin = strings.NewReader(steps + "link set " + name + " up\n")
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("create the interface %s: %w: %s", name, err, out)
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
	for _, s := range all {
		v := s.virtual
		if err := f.addMacvlan(v); err != nil {
			return err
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
	return f.Configure(lines...)
}

// stop deletes all virtual routers. Those that were Active send an advert with priority 0.
func (f *frr) stop() error { return f.configure(nil) }
