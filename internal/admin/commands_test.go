package admin

import (
	"net/netip"
	"os/user"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"reflect"
	"slices"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/api"
	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/tests/testutil/must"
)

// parsed reads a document as apply does.
func parsed(t *testing.T, text string) fsm.Document {
	t.Helper()
	return must.Get(config.ParseDocument("f.yaml", []byte(text)))(t)
}

const before = `
vips:
  web: {addresses: [10.0.0.200/24, 10.0.0.201/24], interface: eth0, checks: [nginx]}
  db: {addresses: [10.0.0.202/24], placement: spread}
  mail: {addresses: [10.0.0.203/24]}
checks:
  nginx: {http: "http://127.0.0.1/healthz"}
`

const after = `
vips:
  mail: {addresses: [10.0.0.203/24]}
  web: {addresses: [10.0.0.200/24, 10.0.0.204/24], interface: eth0, checks: [nginx]}
  ftp: {addresses: [10.0.0.205/24]}
checks:
  nginx: {http: "http://127.0.0.1/ready"}
hooks: {active: [/bin/true]}
`

func TestDiffDocuments(t *testing.T) {
	a, b := parsed(t, before), parsed(t, after)
	want := `@@ checks.nginx @@
 checks:
   nginx:
-    http: http://127.0.0.1/healthz
+    http: http://127.0.0.1/ready
@@ hooks @@
+hooks:
+  active: [/bin/true]
@@ vips.db @@
-vips:
-  db:
-    addresses: [10.0.0.202/24]
-    placement: spread
@@ vips.ftp @@
+vips:
+  ftp:
+    addresses: [10.0.0.205/24]
@@ vips.web @@
 vips:
   web:
-    addresses: [10.0.0.200/24, 10.0.0.201/24]
+    addresses: [10.0.0.200/24, 10.0.0.204/24]
     interface: eth0
     checks: [nginx]
`
	if d := cmp.Diff(want, Diff(a, b)); d != "" {
		t.Errorf("(-want +got)\n%s", d)
	}
	// The order of the groups is nobody's concern.
	a.Groups[0], a.Groups[2] = a.Groups[2], a.Groups[0]
	if got := Diff(a, parsed(t, before)); got != "" {
		t.Errorf("the same in another order:\n%s", got)
	}
	a.MaxHold = time.Minute
	if got := Diff(parsed(t, before), a); !strings.Contains(got,
		"\n-# maximum lease plus grace period of any node: 5s\n+# maximum lease plus grace period of any node: 1m0s\n") {
		t.Errorf("a longer lease:\n%s", got)
	}
}

func TestEffects(t *testing.T) {
	a, b := parsed(t, before), parsed(t, after)
	want := []string{
		"db: removed, with 10.0.0.202/24",
		"web: 10.0.0.201/24 removed, 10.0.0.204/24 added; the owner stays and obtains a new lease",
		"ftp: added, with 10.0.0.205/24",
	}
	if d := cmp.Diff(want, describeEffects(a, b)); d != "" {
		t.Errorf("(-want +got)\n%s", d)
	}
	for what, tc := range map[string]struct {
		change func(*fsm.Group)
		want   string
	}{
		"priority": {func(g *fsm.Group) { g.Priority = map[string]uint8{"n1": 0} },
			"mail: its addresses are unchanged"},
		"device": {func(g *fsm.Group) { g.Interface = "eth1" }, "mail: the interface changes; the owner stays"},
		"vmac":   {func(g *fsm.Group) { g.VMAC = true }, "mail: the MAC address changes; the owner stays"},
	} {
		b := parsed(t, before)
		tc.change(&b.Groups[2])
		if got := describeEffects(a, b); len(got) != 1 || !strings.HasPrefix(got[0], tc.want) {
			t.Errorf("%s: %q, want %q", what, got, tc.want)
		}
	}
	order := parsed(t, before)
	order.Groups[0].Addresses = []netip.Prefix{order.Groups[0].Addresses[1], order.Groups[0].Addresses[0]}
	if got := describeEffects(a, order); len(got) != 1 ||
		!strings.Contains(got[0], "the order of its addresses changes") {
		t.Errorf("order: %q", got)
	}
}

// FuzzHunk checks that applying a hunk transforms the first text into the second.
func FuzzHunk(f *testing.F) {
	f.Add("a\nb\nc", "a\nx\nc")
	f.Add("", "a")
	f.Add("a\na\nb", "b\na\na")
	f.Fuzz(func(t *testing.T, a, b string) {
		a, b = a+"\n", b+"\n"
		if a == b || len(a)+len(b) > 400 {
			return
		}
		from, to := "", ""
		for l := range strings.Lines(diffHunk(a, b)) {
			if l[0] != '+' {
				from += l[1:]
			}
			if l[0] != '-' {
				to += l[1:]
			}
		}
		if from != a || to != b {
			t.Fatalf("%q to %q: goes from %q to %q", a, b, from, to)
		}
	})
}

// TestCheckUnprivilegedChange: who may use the socket does not become root by it, and does not see
// what root sees.
func TestCheckUnprivilegedChange(t *testing.T) {
	self := must.Get(user.Current())(t)
	none := parsed(t, "vips: {web: {addresses: [10.0.0.200/24]}}")
	for what, text := range map[string]string{
		"a check":            "vips: {web: {addresses: [10.0.0.200/24]}}\nchecks: {x: {command: [/bin/true, a]}}",
		"a hook":             "vips: {web: {addresses: [10.0.0.200/24]}}\nhooks: {fault: [/bin/true, a]}",
		"a hook of a group":  "vips: {web: {addresses: [10.0.0.200/24], hooks: {backup: [/bin/true, a]}}}",
		"a file":             "vips: {web: {addresses: [10.0.0.200/24]}}\nchecks: {x: {file: {path: /bin/true a, match: ^x}}}",
		"a probe":            "vips: {web: {addresses: [10.0.0.200/24]}}\nchecks: {x: {http: {url: \"http://127.0.0.1\", match: /bin/true a}}}",
		"a check as another": "vips: {web: {addresses: [10.0.0.200/24]}}\nchecks: {x: {command: {argv: [/bin/true, a], user: daemon}}}",
		"a route":            "vips: {web: {addresses: [10.0.0.200/24], routes: [{to: 0.0.0.0/0, via: 10.0.0.66, table: 100}]}}",
		"a rule":             "vips: {web: {addresses: [10.0.0.200/24], rules: [{interface: lo, table: 100, priority: 1}]}}",
		"a network":          "vips: {web: {addresses: [10.0.0.200/24, 203.0.113.1/1]}}",
	} {
		doc := parsed(t, text)
		for _, who := range []string{api.Root, self.Username} {
			if err := (Commands{}).authorize(none, doc, who); err != nil {
				t.Errorf("%s, by %s: %v", what, who, err)
			}
		}
		if err := checkUnprivilegedChange(none, doc, nil, "operator"); err == nil ||
			!strings.Contains(err.Error(), "apply it as root") {
			t.Errorf("%s, by another: %v", what, err)
		}
		if err := checkUnprivilegedChange(doc, doc, nil, "operator"); err != nil {
			t.Errorf("%s that is there already: %v", what, err)
		}
		if err := checkUnprivilegedChange(doc, none, nil, "operator"); err != nil {
			t.Errorf("%s goes: %v", what, err)
		}
	}
	// The same words in other places are another program.
	joined := parsed(t, "vips: {web: {addresses: [10.0.0.200/24]}}\nhooks: {fault: [/bin/true, \"a b\"]}")
	split := parsed(t, "vips: {web: {addresses: [10.0.0.200/24]}}\nhooks: {fault: [/bin/true, a, b]}")
	if checkUnprivilegedChange(joined, split, nil, "operator") == nil {
		t.Error("other arguments are let through")
	}
	named := parsed(t, "vips: {web: {addresses: [10.0.0.200/24]}}\nchecks: {x: {command: {argv: [/bin/true], user: daemon}}}")
	words := parsed(t, "vips: {web: {addresses: [10.0.0.200/24]}}\nchecks: {x: {command: [/bin/true, as, daemon]}}")
	if checkUnprivilegedChange(named, words, nil, "operator") == nil {
		t.Error("a program of another user is let through as the daemon's")
	}
	// An address in a network that a host has brings no new way.
	links := []config.Link{
		{Name: "eth1", Addresses: []config.LinkAddress{{Prefix: netip.MustParsePrefix("10.0.1.1/24")}}},
		{Name: "eth2"},
	}
	for text, allowed := range map[string]bool{
		"10.0.0.201/24": true,
		"10.0.1.200/24": true,
		"10.0.1.200/25": true,
		"10.0.2.1/32":   true,
		"10.0.1.200/16": false,
		"10.0.2.1/24":   false,
		"{address: 10.0.1.200/24, interface: eth2}": false,
	} {
		if err := checkUnprivilegedChange(none, parsed(t, "vips: {web: {addresses: [10.0.0.200/24, "+text+"]}}"), links,
			"operator"); (err == nil) != allowed {
			t.Errorf("the address %s: %v", text, err)
		}
	}
}

// TestSanitizeSnapshotDocument: a snapshot may say what a configuration file may, and no more.
func TestSanitizeSnapshotDocument(t *testing.T) {
	doc := must.Get(config.ParseDocument("example", []byte(config.Example())))(t)
	long := doc
	long.MaxHold = 1 << 62
	got := must.Get(sanitizeSnapshotDocument(long))(t)
	if got.MaxHold > time.Minute {
		t.Errorf("the snapshot sets the bound on leases to %v", got.MaxHold)
	}
	if got.MaxHold = doc.MaxHold; !reflect.DeepEqual(got, doc) {
		t.Errorf("restored is\n%+v\nwant\n%+v", got, doc)
	}
	forged := doc
	forged.Groups = slices.Clone(doc.Groups)
	forged.Groups[0].Name = "web\nactive db"
	if _, err := sanitizeSnapshotDocument(forged); err == nil {
		t.Error("a name with a line break is restored: it forges a line in the FIFO of notifications")
	}
}

// TestDescribePriorityChanges: a new priority of the adverts says whom outside the cluster it takes
// the group from, or gives it to.
func TestDescribePriorityChanges(t *testing.T) {
	doc := func(priority string) fsm.Document {
		return parsed(t, "vips: {web: {addresses: [10.0.0.200/24], vrrp: {id: 51, priority: "+priority+"}}}")
	}
	heard := nodestatus.Status{
		VIPs: []nodestatus.VIPStatus{
			{
				Name: "web",
				VRRP: &nodestatus.VRRPStatus{
					Routers: []nodestatus.RouterStatus{
						{Outranked: &nodestatus.RivalStatus{From: "10.0.0.8", Priority: 150}},
					},
				},
			},
		},
	}
	for _, tc := range []struct {
		from, to string
		st       nodestatus.Status
		want     string
	}{
		{"100", "200", heard, "takes over the VIPs from external router 10.0.0.8 (priority 150)"},
		{"100", "120", heard, "priority is now 120 instead of 100"},
		{"200", "100", nodestatus.Status{}, "an external router with a priority above 100 will take over the VIPs"},
		{"100", "100", heard, ""},
	} {
		got := strings.Join(describePriorityChanges(doc(tc.from), doc(tc.to), tc.st), "\n")
		if !strings.HasSuffix(got, tc.want) || tc.want == "" && got != "" {
			t.Errorf("from %s to %s: %q, want %q", tc.from, tc.to, got, tc.want)
		}
	}
}

// TestCheckSize checks that a configuration that does not fit into a message between nodes is
// rejected with advice, unless there is no other node to send it to.
func TestCheckSize(t *testing.T) {
	doc := parsed(t, before)
	if err := checkSize(&doc, 3); err != nil {
		t.Errorf("small configuration: %v", err)
	}
	doc.Hooks.Active = []string{"/bin/true", strings.Repeat("x", 1<<20)}
	if err := checkSize(&doc, 3); err == nil || !strings.Contains(err.Error(), "use fewer groups") {
		t.Errorf("large configuration: got %v, want advice", err)
	}
	if err := checkSize(&doc, 1); err != nil {
		t.Errorf("large configuration on a single node: %v", err)
	}
}
