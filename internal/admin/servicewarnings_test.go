package admin

import (
	"net/netip"
	"strings"
	"testing"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/nodestatus"
)

func TestServiceWarnings(t *testing.T) {
	start := []string{"/bin/app", "start"}
	stop := []string{"/bin/app", "stop"}
	service := fsm.Hooks{BeforeActive: start, Backup: stop}
	notify := fsm.Hooks{Active: start, Backup: stop}
	other := netip.MustParsePrefix("192.0.2.2/24")
	up := nodestatus.VIPStatus{Name: "app", Open: true}
	failed := nodestatus.VIPStatus{Name: "app", Open: true, HookFailure: "exit status 1"}
	type change = func(*fsm.Document, *fsm.Group)
	setHooks := func(h fsm.Hooks) change { return func(_ *fsm.Document, g *fsm.Group) { g.Hooks = h } }
	rename := func(_ *fsm.Document, g *fsm.Group) { g.Name = "new" }
	addMail := func(d *fsm.Document, _ *fsm.Group) { d.Hooks.Active = []string{"/bin/mail"} }
	newActive := setHooks(fsm.Hooks{Active: []string{"/bin/new"}})
	for _, tt := range []struct {
		name   string
		hooks  fsm.Hooks
		status nodestatus.VIPStatus
		change change
		want   string // the beginning of the only warning, or "" for none
	}{
		{"a first before_active hook", fsm.Hooks{}, up, setHooks(service), "app: the new before_active hook will not run"},
		{"a first active hook", fsm.Hooks{}, up, setHooks(notify), "app: the new active hook will not run"},
		{"a first hook of a group that is down", fsm.Hooks{}, nodestatus.VIPStatus{Name: "app"}, setHooks(service), ""},
		{"another active hook", notify, up, newActive, "app: the new active hook will not run"},
		{"a fix for a failed active hook", notify, failed, newActive, ""},
		{"a cluster-wide active hook", fsm.Hooks{}, up, addMail, "app: the new active hook will not run"},
		{"a notification", service, up, addMail, ""},
		{"a new timeout", service, up, func(_ *fsm.Document, g *fsm.Group) { g.Hooks.Timeout++ }, ""},
		{"a rename", service, up, rename, "app: removing a group runs its backup hook, and the group that takes"},
		{"a rename without a stop hook", fsm.Hooks{Active: start}, up, rename, ""},
		{"a removal", notify, up, func(d *fsm.Document, _ *fsm.Group) { d.Groups = nil },
			"app: removing a group runs its backup hook, which may stop"},
		{"a replaced VIP", service, up, func(_ *fsm.Document, g *fsm.Group) { g.Addresses = []netip.Prefix{other} },
			"app: the owner releases the group"},
		{"another interface", service, up, func(_ *fsm.Document, g *fsm.Group) { g.Interface = "eth1" },
			"app: the owner releases the group"},
		{"a further VIP", service, up, func(_ *fsm.Document, g *fsm.Group) { g.Addresses = append(g.Addresses, other) }, ""},
	} {
		group := fsm.Group{Name: "app", Addresses: []netip.Prefix{netip.MustParsePrefix("192.0.2.1/24")}, Hooks: tt.hooks}
		before := fsm.Document{Groups: []fsm.Group{group}}
		after := fsm.Document{Groups: []fsm.Group{group}}
		tt.change(&after, &after.Groups[0])
		got := serviceWarnings(&before, &after, nodestatus.Status{VIPs: []nodestatus.VIPStatus{tt.status}})
		isWanted := len(got) == 0 && tt.want == "" || len(got) == 1 && tt.want != "" && strings.HasPrefix(got[0], tt.want)
		if !isWanted {
			t.Errorf("serviceWarnings for %s = %q, want only %q", tt.name, got, tt.want)
		}
	}
}
