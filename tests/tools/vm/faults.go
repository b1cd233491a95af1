package main

import (
	"context"
	"fmt"

	"github.com/quorate/quorate/tests/e2e/lab"
)

// A fault is injected on the owner.
type fault struct {
	name     string
	quick    bool // included in -quick
	moves    bool // another node must take over before the fault is undone
	allNodes bool // afterwards also injected on every other node
	// afterMove is optional. If it is set, the group is moved away from the machine with open
	// connections after inject, and then afterMove runs. No connection may break.
	afterMove func(context.Context, *machine, *lab.TCPStreams) error
	inject    func(context.Context, *machine) error
	undo      func(context.Context, *machine) error // nil if the machine recovers by itself
}

const (
	mainPID          = "$(systemctl show -p MainPID --value quorate)"
	installedVersion = "1.0.0" // the version of old.deb
	upgradedVersion  = "1.0.1" // the version of new.deb
)

// upgradeScript upgrades the package and waits until the node is ready to vote again.
const upgradeScript = `dpkg -i /share/new.deb
quorate version | grep -F ` + upgradedVersion + `
until quorate status --json | grep -q '^  "ready": true'; do sleep 1; done`

// purgeScript purges the package, and fails if any file remains.
const purgeScript = `set -e
dpkg -P quorate
left=$(find /etc /usr /var /run -path /var/lib/dpkg -prune -o -name '*quorate*' -print)
[ -z "$left" ] || { echo "left: $left"; exit 1; }`

// moveNodeAddress returns a step that moves the node address from one interface to another. prepare
// is a script that runs first, and change holds the ip commands that reconfigure the NIC. The step
// waits until the node is healthy and the VIP has left the old interface. It uses a single ip
// batch, because each command takes half a second on an emulated machine. Earlier faults may have
// left the warning flapping, which is ignored if it is the only one.
func moveNodeAddress(from, to, prepare, change string) func(context.Context, *machine) error {
	return func(ctx context.Context, m *machine) error {
		return script(fmt.Sprintf(`%[4]s
ip -batch - <<END
address del %[1]s/24 dev %[2]s
%[5]s
address add %[1]s/24 dev %[3]s
END
until quorate status | grep -E '^OK|^WARNING: .*\[flapping]$' &&
	! ip -br address show to %[6]s | grep '^%[2]s[@ ]'; do sleep 1; done`,
			m.address(), from, to, prepare, change, lab.VIP4.Addr()))(ctx, m)
	}
}

// script returns a step that runs a shell script on the machine.
func script(text string) func(context.Context, *machine) error {
	return func(ctx context.Context, m *machine) error {
		_, err := m.run(ctx, "set -e\n"+text)
		return err
	}
}

// shutDown starts a reboot, and waits until QEMU exits instead of booting the machine again.
func shutDown(ctx context.Context, m *machine) error {
	if _, err := m.run(ctx, "systemctl reboot --no-block"); err != nil {
		return err
	}
	return m.qemu.Wait(settleTimeout)
}

func boot(ctx context.Context, m *machine) error { return m.boot(ctx) }

var faults = []fault{
	{
		name:  "kill -9, not started again",
		quick: true,
		moves: true,
		inject: script("mkdir -p /run/systemd/system/quorate.service.d\n" +
			"printf '[Service]\\nRestart=no\\n' >/run/systemd/system/quorate.service.d/dead.conf\n" +
			"systemctl daemon-reload\nkill -9 " + mainPID),
		undo: script("rm -r /run/systemd/system/quorate.service.d\n" +
			"systemctl daemon-reload\nsystemctl start --no-block quorate"),
	},
	{name: "kill -9, started again by systemd", inject: script("kill -9 " + mainPID)},
	{name: "frozen, until systemd's watchdog ends it", inject: script("kill -STOP " + mainPID)},
	{name: "systemctl restart quorate", moves: true, inject: script("systemctl restart quorate")},
	{name: "systemctl reboot", moves: true, inject: shutDown, undo: boot},
	{name: "package upgraded, node by node", quick: true, moves: true, allNodes: true, inject: script(upgradeScript)},
	{
		name:  "package removed, and installed again",
		quick: true,
		moves: true,
		inject: script("dpkg -r quorate\n[ -s /etc/quorate/quorate.yaml ]\n" +
			"if systemctl is-active quorate || ip address | grep -F " + lab.VIP4.String() + "; then exit 1; fi"),
		undo: script("dpkg -i /share/new.deb\nsystemctl enable --now --no-block quorate"),
	},
	{name: "open connections outlive two planned moves", quick: true, inject: script(":"), afterMove: moveBack},
	{
		name:      "systemctl stop waits for open connections",
		inject:    script(":"),
		afterMove: stopWithStreams,
		undo:      script("systemctl start --no-block quorate"),
	},
	{
		name:      "the card becomes a port of a bridge with VLANs, and leaves it",
		quick:     true,
		afterMove: moveBack,
		inject: moveNodeAddress("eth0", "br0.5",
			`ip link add br0 address $(cat /sys/class/net/eth0/address) type bridge vlan_filtering 1 vlan_default_pvid 5 forward_delay 0
ip link add link br0 name br0.5 type vlan id 5
bridge vlan add dev br0 vid 5 self`, "link set eth0 master br0\nlink set br0 up\nlink set br0.5 up"),
		undo: moveNodeAddress("br0.5", "eth0", "", "link del br0"),
	},
	{
		name:      "the card joins a bond, and leaves it",
		afterMove: moveBack,
		inject: moveNodeAddress("eth0", "bond0",
			"ip link add bond0 address $(cat /sys/class/net/eth0/address) type bond mode active-backup miimon 100",
			"link set eth0 down\nlink set eth0 master bond0\nlink set bond0 up"),
		undo: moveNodeAddress("bond0", "eth0", "", "link del bond0\nlink set eth0 up"),
	},
	{
		name:   "power cut",
		moves:  true,
		inject: func(_ context.Context, m *machine) error { return m.cutPower() },
		undo:   boot,
	},
}

// A faultResult holds the probe's measurements of one fault.
type faultResult struct {
	Fault string `json:"fault"`
	verdict
}

// runFault injects a fault on the owner, waits for recovery, and evaluates the whole period.
func (c *cluster) runFault(ctx context.Context, f fault) (faultResult, error) {
	r := faultResult{Fault: f.name}
	m, err := c.owner()
	if err != nil {
		return r, err
	}
	from := lab.Now()
	steps := []func(context.Context, *machine) error{f.inject}
	if f.moves {
		steps = append(steps, c.awaitFailover)
	}
	if f.afterMove != nil {
		steps = append(steps, func(ctx context.Context, m *machine) error {
			return c.moveWithStreams(ctx, m, f.afterMove)
		})
	}
	if f.undo != nil {
		steps = append(steps, f.undo)
	}
	for _, step := range steps {
		if err := step(ctx, m); err != nil {
			return r, fmt.Errorf("%s on %s: %w", f.name, m.name, err)
		}
	}
	for _, o := range c.machines {
		if !f.allNodes || o == m {
			continue
		}
		if err := f.inject(ctx, o); err != nil {
			return r, fmt.Errorf("%s on %s: %w", f.name, o.name, err)
		}
	}
	if err := c.settle(ctx); err != nil {
		return r, fmt.Errorf("after %s on %s: %w", f.name, m.name, err)
	}
	r.verdict, err = c.probe.evaluate(from, lab.Now())
	return r, err
}
