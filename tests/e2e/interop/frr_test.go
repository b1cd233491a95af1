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
	known map[string]bool // the devices that it has
	said  map[uint8]bool  // the virtual routers that it has
}

// startFRR starts them without any virtual router; they go with the test.
func startFRR(t *testing.T, h *lab.Host) *frr {
	t.Helper()
	needs(t, "vtysh", "frr")
	base, err := h.NewFRR()
	if errors.Is(err, fs.ErrNotExist) {
		t.Skip(err)
	}
	must.Do(t, err)
	must.Do(t, base.Start())
	return &frr{FRR: base, known: map[string]bool{}, said: map[uint8]bool{}}
}

// device makes the macvlan that FRR finds by its hardware address, with the virtual
// addresses on it.
func (f *frr) device(v virtual) error {
	name := fmt.Sprintf("v4-%d", v.vrid)
	kind := 1
	if v.is6() {
		name = fmt.Sprintf("v6-%d", v.vrid)
		kind = 2
	}
	if f.known[name] {
		return nil
	}
	f.known[name] = true
	// FRR wants a link-local address there, and the one made of the hardware address would be every
	// router's.
	steps := fmt.Sprintf("link add %s link eth0 type macvlan mode bridge\nlink set %[1]s addrgenmode random\nlink set %[1]s address 00:00:5e:00:%02x:%02x\n",
		name, kind, v.vrid)
	for _, a := range v.addresses {
		steps += fmt.Sprintf("addr add %s dev %s%s\n", a, name, map[bool]string{true: " nodad"}[v.is6()])
	}
	cmd := exec.Command("ip", "-n", f.Host.Namespace(), "-batch", "-")
	cmd.Stdin = strings.NewReader(steps + "link set " + name + " up\n")
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("make %s: %w: %s", name, err, out)
	}
	return nil
}

// say makes each virtual router anew.
func (f *frr) say(all []saying) error {
	var lines []string
	for vrid := range f.said {
		lines = append(lines, fmt.Sprintf("no vrrp %d", vrid))
	}
	clear(f.said)
	for _, s := range all {
		v := s.virtual
		if err := f.device(v); err != nil {
			return err
		}
		f.said[v.vrid] = true
		word := "ip"
		if v.is6() {
			word = "ipv6"
		}
		vr := fmt.Sprintf("vrrp %d ", v.vrid)
		lines = append(lines, fmt.Sprintf("vrrp %d version %d", v.vrid, v.version),
			vr+fmt.Sprintf("priority %d", s.priority),
			vr+fmt.Sprintf("advertisement-interval %d", s.interval.Milliseconds()))
		for _, a := range s.list {
			lines = append(lines, fmt.Sprintf("%s%s %s", vr, word, a.Addr()))
		}
	}
	if len(lines) == 0 {
		return nil
	}
	return f.Configure(lines...)
}

// quit takes all virtual routers away, with priority 0 where FRR was Active.
func (f *frr) quit() error { return f.say(nil) }
