package main

import (
	"context"
	"fmt"
	"os/exec"
	"strings"
	"time"

	"github.com/quorate/quorate/tests/e2e/lab"
)

// A vrrpd is an FRR instance with one virtual router. Its VIP is on a macvlan interface with the
// virtual MAC address.
type vrrpd struct {
	*lab.FRR
	priority  int
	heartbeat time.Duration
}

func (b *benchmark) startFRR(ctx context.Context, heartbeat time.Duration) (*pair, error) {
	return b.startPair(ctx, priorities[nameFRR], func(_ *lab.Lab, h *lab.Host, priority int) (router, error) {
		f, err := h.NewFRR()
		return &vrrpd{f, priority, heartbeat}, err
	})
}

const macvlanName = "virtual"

var virtualMAC = lab.MAC{0, 0, 0x5e, 0, 1, lab.VRID}.String()

func (v *vrrpd) start() error {
	for _, step := range [][]string{
		{"link", "add", macvlanName, "link", "eth0", "type", "macvlan", "mode", "bridge"},
		{"link", "set", macvlanName, "address", virtualMAC},
		{"addr", "add", lab.VIP4.String(), "dev", macvlanName},
		{"link", "set", macvlanName, "up"},
	} {
		if out, err := exec.Command("ip",
			append([]string{"-n", v.Host.Namespace()}, step...)...).CombinedOutput(); err != nil {
			return fmt.Errorf("ip %v: %w: %s", step, err, out)
		}
	}
	if err := v.Start(); err != nil {
		return err
	}
	return v.Configure(fmt.Sprintf("vrrp %d version 3", lab.VRID), v.command("priority %d", v.priority),
		v.command("advertisement-interval %d", v.heartbeat.Milliseconds()), v.command("ip %s", lab.VIP4.Addr()))
}

// command returns a configuration command for the virtual router.
func (v *vrrpd) command(format string, args ...any) string {
	return fmt.Sprintf("vrrp %d ", lab.VRID) + fmt.Sprintf(format, args...)
}

// name returns the virtual MAC address. Both routers share it, so the probe cannot distinguish
// them.
func (v *vrrpd) name() string { return virtualMAC }

func (v *vrrpd) active() (bool, error) {
	out, err := v.Vtysh("-d", "vrrpd", "-c", fmt.Sprintf("show vrrp %d json", lab.VRID))
	return strings.Contains(out, `"Master"`), err
}

func (v *vrrpd) processes() []*lab.Process { return v.Processes }

// stop deletes the virtual router, which makes FRR send a final advert, and then kills the daemons.
// A signal would not stop them cleanly, because they run under a wrapper that does not forward it.
func (v *vrrpd) stop() error {
	err := v.Configure(fmt.Sprintf("no vrrp %d", lab.VRID))
	for _, p := range v.Processes {
		if kerr := p.Kill(); err == nil {
			err = kerr
		}
	}
	return err
}

func (v *vrrpd) lowerPriority(lower bool) error {
	priority := v.priority
	if lower {
		priority -= 100
	}
	return v.Configure(v.command("priority %d", priority))
}

func (v *vrrpd) clean() error {
	return exec.Command("ip", "-n", v.Host.Namespace(), "link", "del", macvlanName).Run()
}
