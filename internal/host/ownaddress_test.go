package host

import (
	"log/slog"
	"net/netip"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/vipctl/kernel"
	"github.com/quorate/quorate/vipctl/vmac"
)

func TestReconcileReportsLostAddress(t *testing.T) {
	type step struct {
		ip   string // commands for ip(8), separated by semicolons
		vip  string // an address that becomes a configured VIP
		lost string // the interface that the next reconciliation must report
	}
	const addOwn, flush = "addr add 192.0.2.1/24 dev eth0", "-4 addr flush dev eth0"
	for name, steps := range map[string][]step{
		"never had an address": {{}, {ip: flush}},
		"lost and regained":    {{ip: addOwn}, {ip: flush, lost: "eth0"}, {lost: "eth0"}, {ip: addOwn}},
		"host address":         {{ip: "addr add 192.0.2.1/32 dev eth0"}, {ip: flush, lost: "eth0"}},
		"renumbered":           {{ip: addOwn}, {ip: flush + "; addr add 198.51.100.1/24 dev eth0"}},
		"only a VIP remains": {{ip: addOwn, vip: "192.0.2.200"},
			{ip: flush + "; addr add 192.0.2.200/32 dev eth0", lost: "eth0"}},
		"only a link-local address remains": {{ip: addOwn},
			{ip: flush + "; addr add 169.254.7.7/16 dev eth0", lost: "eth0"}},
		"only IPv6 remains": {{ip: addOwn + "; addr add 2001:db8::1/64 dev eth0"}, {ip: flush, lost: "eth0"}},
		"address becomes a VIP": {{ip: "addr add 192.0.2.200/24 dev eth0"}, {vip: "192.0.2.200"},
			{ip: flush}},
		"address moves to a bridge": {{ip: addOwn}, {ip: flush, lost: "eth0"},
			{ip: "link add br0 type bridge; link set eth0 master br0; addr add 192.0.2.1/24 dev br0"},
			{ip: "link del br0", lost: "eth0"}},
		"stacked interface": {{ip: addOwn + "; link add mv0 link eth0 type macvlan; addr add 198.51.100.1/24 dev mv0"},
			{ip: "-4 addr flush dev mv0", lost: "mv0"}, {ip: "link del mv0"}},
	} {
		t.Run(name, func(t *testing.T) {
			inNamespace(t, func() {
				k := must.Get(kernel.Open())(t)
				defer k.Close()
				var vips []netip.Addr
				k.SetVIPFunc(func(a netip.Addr) bool { return slices.Contains(vips, a) })
				emptyDoc := func() fsm.Document { return fsm.Document{} }
				h := New(Config{Kernel: k, VMACs: NewVMACManager(vmac.Of(k), "", emptyDoc, nil, slog.New(slog.DiscardHandler))})
				for i, s := range steps {
					runIP(t, s.ip)
					if s.vip != "" {
						vips = append(vips, netip.MustParseAddr(s.vip))
					}
					got := h.Reconcile(nil, vips, nil)
					if got.Err != nil || strings.Join(got.LostAddress, " ") != s.lost {
						t.Errorf("step %d (%q): Reconcile() has LostAddress %q and error %v, want %q and no error",
							i, s.ip, got.LostAddress, got.Err, s.lost)
					}
				}
			})
		})
	}
}

// runIP runs ip(8) in the network namespace of the calling thread, once for each command.
func runIP(t *testing.T, commands string) {
	t.Helper()
	if commands == "" {
		return
	}
	for args := range strings.SplitSeq(commands, ";") {
		if out, err := exec.Command("ip", strings.Fields(args)...).CombinedOutput(); err != nil {
			t.Errorf("ip %s: %v: %s", args, err, out)
		}
	}
}
