package host

import (
	"log/slog"
	"net/netip"
	"os/exec"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/vipctl/kernel"
	"github.com/quorate/quorate/vipctl/vmac"
)

func TestReconcileReportsHostIPv4(t *testing.T) {
	type links = map[string]core.LinkIPv4
	const addOwn = "addr add 192.0.2.1/24 dev eth0"
	own := core.LinkIPv4{Addrs: []netip.Addr{netip.MustParseAddr("192.0.2.1")}}
	vip := netip.MustParseAddr("192.0.2.200")
	for name, tt := range map[string]struct {
		ip      string // commands for ip(8), separated by semicolons
		watched []string
		want    links
	}{
		"no address":               {want: links{}},
		"no address, but watched":  {watched: []string{"eth0"}, want: links{"eth0": {}}},
		"watched, but deleted":     {watched: []string{"eth9"}, want: links{}},
		"own address":              {ip: addOwn, want: links{"eth0": own}},
		"own address, and watched": {ip: addOwn, watched: []string{"eth0"}, want: links{"eth0": own}},
		"host address":             {ip: "addr add 192.0.2.1/32 dev eth0", want: links{"eth0": own}},
		"only a VIP":               {ip: "addr add 192.0.2.200/32 dev eth0", want: links{}},
		"only link-local":          {ip: "addr add 169.254.7.7/16 dev eth0", want: links{}},
		"only IPv6":                {ip: "addr add 2001:db8::1/64 dev eth0", want: links{}},
		"leased address": {
			ip:   addOwn + " valid_lft 600 preferred_lft 600",
			want: links{"eth0": {Addrs: own.Addrs, AnyExpires: true}},
		},
		"port of a bridge": {
			ip:      "link add br0 type bridge; link set eth0 master br0; addr add 192.0.2.1/24 dev br0",
			watched: []string{"eth0"},
			want:    links{"eth0": {MasterHasAddr: true}, "br0": own},
		},
		"stacked interface": {
			ip:      addOwn + "; link add mv0 link eth0 type macvlan",
			watched: []string{"mv0"},
			want:    links{"eth0": own, "mv0": {}},
		},
	} {
		t.Run(name, func(t *testing.T) {
			inNamespace(t, func() {
				k := must.Get(kernel.Open())(t)
				defer k.Close()
				k.SetVIPFunc(func(a netip.Addr) bool { return a == vip })
				emptyDoc := func() fsm.Document { return fsm.Document{} }
				h := New(Config{Kernel: k, VMACs: NewVMACManager(vmac.Of(k), "", emptyDoc, nil, slog.New(slog.DiscardHandler))})
				runIP(t, tt.ip)
				got := h.Reconcile(core.Reconcile{VIPs: []netip.Addr{vip}, WatchedLinks: tt.watched}, nil)
				if got.Err != nil {
					t.Errorf("Reconcile() has the error %v, want none", got.Err)
				}
				if diff := cmp.Diff(tt.want, got.HostIPv4, cmpopts.EquateComparable(netip.Addr{})); diff != "" {
					t.Errorf("HostIPv4 after `ip %s` differs (-want +got):\n%s", tt.ip, diff)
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
