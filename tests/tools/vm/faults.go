package main

import (
	"context"
	"fmt"

	"github.com/quorate/quorate/tests/e2e/lab"
)

// A fault is done to the owner.
type fault struct {
	name  string
	quick bool // also in the quick run
	moves bool // somebody else takes over before it is mended
	all   bool // it is then done to the others too
	// talks is done after that, when the group has moved away from the machine under open
	// connections. None of them may break.
	talks func(context.Context, *machine, *lab.TCPStreams) error
	do    func(context.Context, *machine) error
	mend  func(context.Context, *machine) error // nil: it mends itself
}

const (
	mainPID  = "$(systemctl show -p MainPID --value quorate)"
	upgraded = "1.0.1" // the version of new.deb
)

// upgrade returns when the node's vote counts again.
const upgrade = `dpkg -i /share/new.deb
quorate version | grep -F ` + upgraded + `
until quorate status --json | grep -q '^  "ready": true'; do sleep 1; done`

// purge ends quorate on a machine, and fails if it leaves anything.
const purge = `set -e
dpkg -P quorate
left=$(find /etc /usr /var /run -path /var/lib/dpkg -prune -o -name '*quorate*' -print)
[ -z "$left" ] || { echo "left: $left"; exit 1; }`

// ownAddress gives the machine's own address from one device to another, while change does the same
// to the network card, and returns when all is well and the group has left the old device. All of
// it is one command, because each takes half a second on an emulated machine.
func ownAddress(from, to, prepare, change string) func(context.Context, *machine) error {
	return func(ctx context.Context, m *machine) error {
		return script(fmt.Sprintf(`%[4]s
ip -batch - <<END
address del %[1]s/24 dev %[2]s
%[5]s
address add %[1]s/24 dev %[3]s
END
until quorate status | grep ^OK && ! ip -br address show to %[6]s | grep '^%[2]s[@ ]'; do sleep 1; done`,
			m.address(), from, to, prepare, change, lab.VIP4.Addr()))(ctx, m)
	}
}

// script returns a step that is a script on the machine.
func script(text string) func(context.Context, *machine) error {
	return func(ctx context.Context, m *machine) error {
		_, err := m.do(ctx, "set -e\n"+text)
		return err
	}
}

func boot(ctx context.Context, m *machine) error { return m.boot(ctx) }

var faults = []fault{
	{
		name:  "kill -9, not started again",
		quick: true,
		moves: true,
		do: script("mkdir -p /run/systemd/system/quorate.service.d\n" +
			"printf '[Service]\\nRestart=no\\n' >/run/systemd/system/quorate.service.d/dead.conf\n" +
			"systemctl daemon-reload\nkill -9 " + mainPID),
		mend: script("rm -r /run/systemd/system/quorate.service.d\nsystemctl daemon-reload\nsystemctl start --no-block quorate"),
	},
	{name: "kill -9, started again by systemd", do: script("kill -9 " + mainPID)},
	{name: "frozen, until systemd's watchdog ends it", do: script("kill -STOP " + mainPID)},
	{name: "systemctl restart quorate", moves: true, do: script("systemctl restart quorate")},
	{
		name:  "systemctl reboot",
		moves: true,
		do: func(ctx context.Context, m *machine) error {
			if _, err := m.do(ctx, "systemctl reboot --no-block"); err != nil {
				return err
			}
			return m.qemu.Wait(settleLimit) // it ends instead of starting again, which is for mend
		},
		mend: boot,
	},
	{name: "package upgraded, node by node", quick: true, moves: true, all: true, do: script(upgrade)},
	{
		name:  "package removed, and installed again",
		quick: true,
		moves: true,
		do: script("dpkg -r quorate\n[ -s /etc/quorate/quorate.yaml ]\n" +
			"if systemctl is-active quorate || ip address | grep -F " + lab.VIP4.String() + "; then exit 1; fi"),
		mend: script("dpkg -i /share/new.deb\nsystemctl enable --now --no-block quorate"),
	},
	{name: "open connections outlive two planned moves", quick: true, do: script(":"), talks: moveBack},
	{
		name:  "systemctl stop waits for open connections",
		do:    script(":"),
		talks: stopTalking,
		mend:  script("systemctl start --no-block quorate"),
	},
	{
		name:  "the card becomes a port of a bridge with VLANs, and leaves it",
		quick: true,
		talks: moveBack,
		do: ownAddress("eth0", "br0.5",
			`ip link add br0 address $(cat /sys/class/net/eth0/address) type bridge vlan_filtering 1 vlan_default_pvid 5 forward_delay 0
ip link add link br0 name br0.5 type vlan id 5
bridge vlan add dev br0 vid 5 self`, "link set eth0 master br0\nlink set br0 up\nlink set br0.5 up"),
		mend: ownAddress("br0.5", "eth0", "", "link del br0"),
	},
	{
		name:  "the card joins a bond, and leaves it",
		talks: moveBack,
		do: ownAddress("eth0", "bond0",
			"ip link add bond0 address $(cat /sys/class/net/eth0/address) type bond mode active-backup miimon 100",
			"link set eth0 down\nlink set eth0 master bond0\nlink set bond0 up"),
		mend: ownAddress("bond0", "eth0", "", "link del bond0\nlink set eth0 up"),
	},
	{name: "power cut", moves: true, do: func(_ context.Context, m *machine) error { return m.cutPower() }, mend: boot},
}

// A row is what came of a fault.
type row struct {
	Fault string `json:"fault"`
	verdict
}

// try does a fault to the owner, waits until the cluster is well again, and judges all that time.
func (c *cluster) try(ctx context.Context, f fault) (row, error) {
	r := row{Fault: f.name}
	m, err := c.owner()
	if err != nil {
		return r, err
	}
	from := lab.Now()
	steps := []func(context.Context, *machine) error{f.do}
	if f.moves {
		steps = append(steps, c.awaitOther)
	}
	if f.talks != nil {
		steps = append(steps, func(ctx context.Context, m *machine) error { return c.moveTalking(ctx, m, f.talks) })
	}
	if f.mend != nil {
		steps = append(steps, f.mend)
	}
	for _, step := range steps {
		if err := step(ctx, m); err != nil {
			return r, fmt.Errorf("%s at %s: %w", f.name, m.name, err)
		}
	}
	for _, o := range c.machines {
		if !f.all || o == m {
			continue
		}
		if err := f.do(ctx, o); err != nil {
			return r, fmt.Errorf("%s at %s: %w", f.name, o.name, err)
		}
	}
	if err := c.settle(ctx); err != nil {
		return r, fmt.Errorf("after %s at %s: %w", f.name, m.name, err)
	}
	r.verdict, err = c.probe.judge(from, lab.Now())
	return r, err
}
