package main

import (
	"context"
	"fmt"
	"os/exec"
	"strings"
	"time"

	"github.com/quorate/quorate/tests/e2e/lab"
)

// A vrrpd is FRR with one virtual router. Its address stands on a device that has the router's
// hardware address.
type vrrpd struct {
	*lab.FRR
	priority  int
	heartbeat time.Duration
}

func (b *run) startFRR(ctx context.Context, heartbeat time.Duration) (*pair, error) {
	return b.startPair(ctx, priorities[frr], func(_ *lab.Lab, h *lab.Host, priority int) (router, error) {
		f, err := h.NewFRR()
		return &vrrpd{f, priority, heartbeat}, err
	})
}

const virtual = "virtual" // the device

var hardware = lab.MAC{0, 0, 0x5e, 0, 1, lab.VRID}.String()

func (v *vrrpd) start() error {
	for _, step := range [][]string{
		{"link", "add", virtual, "link", "eth0", "type", "macvlan", "mode", "bridge"},
		{"link", "set", virtual, "address", hardware},
		{"addr", "add", lab.VIP4.String(), "dev", virtual},
		{"link", "set", virtual, "up"},
	} {
		if out, err := exec.Command("ip",
			append([]string{"-n", v.Host.Namespace()}, step...)...).CombinedOutput(); err != nil {
			return fmt.Errorf("ip %v: %w: %s", step, err, out)
		}
	}
	if err := v.Start(); err != nil {
		return err
	}
	return v.Configure(fmt.Sprintf("vrrp %d version 3", lab.VRID), v.say("priority %d", v.priority),
		v.say("advertisement-interval %d", v.heartbeat.Milliseconds()), v.say("ip %s", lab.VIP4.Addr()))
}

// say is a line about the virtual router.
func (v *vrrpd) say(format string, args ...any) string {
	return fmt.Sprintf("vrrp %d ", lab.VRID) + fmt.Sprintf(format, args...)
}

// name is the router's hardware address, which the other one has too. So the probe cannot tell them
// apart.
func (v *vrrpd) name() string { return hardware }

func (v *vrrpd) active() (bool, error) {
	out, err := v.Vtysh("-d", "vrrpd", "-c", fmt.Sprintf("show vrrp %d json", lab.VRID))
	return strings.Contains(out, `"Master"`), err
}

func (v *vrrpd) processes() []*lab.Process { return v.Processes }

// stop takes the virtual router out, with which FRR says goodbye: the daemons run under a program
// that keeps signals from them.
func (v *vrrpd) stop() error {
	err := v.Configure(fmt.Sprintf("no vrrp %d", lab.VRID))
	for _, p := range v.Processes {
		if kerr := p.Kill(); err == nil {
			err = kerr
		}
	}
	return err
}

func (v *vrrpd) lower(yes bool) error {
	priority := v.priority
	if yes {
		priority -= 100
	}
	return v.Configure(v.say("priority %d", priority))
}

func (v *vrrpd) clean() error {
	return exec.Command("ip", "-n", v.Host.Namespace(), "link", "del", virtual).Run()
}
