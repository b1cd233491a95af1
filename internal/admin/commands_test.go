package admin

import (
	"errors"
	"net/netip"
	"os/user"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/quorate/quorate/election/peerlink"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/api"
	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/tests/testutil/must"
)

// mustParse parses a cluster configuration as quorate apply does.
func mustParse(t *testing.T, text string) fsm.Document {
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
	a, b := mustParse(t, before), mustParse(t, after)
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
		t.Errorf("Diff(before, after) differs (-want +got):\n%s", d)
	}
	// The order of the groups does not matter.
	a.Groups[0], a.Groups[2] = a.Groups[2], a.Groups[0]
	if got := Diff(a, mustParse(t, before)); got != "" {
		t.Errorf("Diff of the same groups in a different order is not empty:\n%s", got)
	}
	a.MaxHold = time.Minute
	want = "\n-# maximum lease plus grace period of any node: 5s\n+# maximum lease plus grace period of any node: 1m0s\n"
	if got := Diff(mustParse(t, before), a); !strings.Contains(got, want) {
		t.Errorf("Diff after raising MaxHold = %q, want it to contain %q", got, want)
	}
}

func TestEffects(t *testing.T) {
	a, b := mustParse(t, before), mustParse(t, after)
	want := []string{
		"db: removed, with 10.0.0.202/24",
		"web: 10.0.0.201/24 removed, 10.0.0.204/24 added; the owner stays and obtains a new lease",
		"ftp: added, with 10.0.0.205/24",
	}
	if d := cmp.Diff(want, describeEffects(a, b)); d != "" {
		t.Errorf("describeEffects(before, after) differs (-want +got):\n%s", d)
	}
	for name, tc := range map[string]struct {
		change func(*fsm.Group)
		want   string
	}{
		"priority": {func(g *fsm.Group) { g.Priority = map[string]uint8{"n1": 0} },
			"mail: its addresses are unchanged"},
		"interface": {func(g *fsm.Group) { g.Interface = "eth1" }, "mail: the interface changes; the owner stays"},
		"vmac":      {func(g *fsm.Group) { g.VMAC = true }, "mail: the MAC address changes; the owner stays"},
	} {
		b := mustParse(t, before)
		tc.change(&b.Groups[2])
		if got := describeEffects(a, b); len(got) != 1 || !strings.HasPrefix(got[0], tc.want) {
			t.Errorf("describeEffects after a change of %s = %q, want one line that starts with %q", name, got, tc.want)
		}
	}
	order := mustParse(t, before)
	order.Groups[0].Addresses = []netip.Prefix{order.Groups[0].Addresses[1], order.Groups[0].Addresses[0]}
	if got := describeEffects(a, order); len(got) != 1 ||
		!strings.Contains(got[0], "the order of its addresses changes") {
		t.Errorf("describeEffects after swapping two addresses = %q, want one line saying that their order changes",
			got)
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
			t.Fatalf("diffHunk(%q, %q) transforms %q into %q, want the first argument into the second", a, b, from, to)
		}
	})
}

// Access to the API socket must not let a user act as root, or read data that only root can read.
func TestCheckUnprivilegedChange(t *testing.T) {
	self := must.Get(user.Current())(t)
	const web = "vips: {web: {addresses: [10.0.0.200/24]}}\n"
	none := mustParse(t, web)
	for name, text := range map[string]string{
		"a command check":     web + "checks: {x: {command: [/bin/true, a]}}",
		"a hook":              web + "hooks: {fault: [/bin/true, a]}",
		"a group hook":        "vips: {web: {addresses: [10.0.0.200/24], hooks: {backup: [/bin/true, a]}}}",
		"a file check":        web + "checks: {x: {file: {path: /bin/true a, match: ^x}}}",
		"an HTTP check":       web + "checks: {x: {http: {url: \"http://127.0.0.1\", match: /bin/true a}}}",
		"a check with a user": web + "checks: {x: {command: {argv: [/bin/true, a], user: daemon}}}",
		"a route":             "vips: {web: {addresses: [10.0.0.200/24], routes: [{to: 0.0.0.0/0, via: 10.0.0.66, table: 100}]}}",
		"a rule":              "vips: {web: {addresses: [10.0.0.200/24], rules: [{interface: lo, table: 100, priority: 1}]}}",
		"a permanent VIP":     "vips: {web: {addresses: [10.0.0.200/24, {address: \"2001:db8::1/128\", permanent: true}]}}",
		"a new subnet":        "vips: {web: {addresses: [10.0.0.200/24, 203.0.113.1/1]}}",
	} {
		doc := mustParse(t, text)
		for _, username := range []string{api.Root, self.Username} {
			if err := (Commands{}).authorize(t.Context(), none, doc, username); err != nil {
				t.Errorf("adding %s as privileged user %s = %v, want no error", name, username, err)
			}
		}
		if err := checkUnprivilegedChange(none, doc, nil, "operator"); err == nil ||
			!strings.Contains(err.Error(), "apply it as root") {
			t.Errorf("adding %s as an unprivileged user = %v, want an error that says to apply it as root", name, err)
		}
		if err := checkUnprivilegedChange(doc, doc, nil, "operator"); err != nil {
			t.Errorf("keeping %s as an unprivileged user = %v, want no error", name, err)
		}
		if err := checkUnprivilegedChange(doc, none, nil, "operator"); err != nil {
			t.Errorf("removing %s as an unprivileged user = %v, want no error", name, err)
		}
	}
	// The same words, split into different arguments, make a different command.
	joined := mustParse(t, web+"hooks: {fault: [/bin/true, \"a b\"]}")
	split := mustParse(t, web+"hooks: {fault: [/bin/true, a, b]}")
	if checkUnprivilegedChange(joined, split, nil, "operator") == nil {
		t.Error(`an unprivileged user may split a hook's argument "a b" into two, want an error`)
	}
	named := mustParse(t, web+"checks: {x: {command: {argv: [/bin/true], user: daemon}}}")
	words := mustParse(t, web+"checks: {x: {command: [/bin/true, as, daemon]}}")
	if checkUnprivilegedChange(named, words, nil, "operator") == nil {
		t.Error("an unprivileged user may make another user's check command run as the daemon's user, want an error")
	}
	// An address in one of the host's subnets adds no new route.
	links := []config.Link{
		{Name: "eth1", Addresses: []config.LinkAddress{{Prefix: netip.MustParsePrefix("10.0.1.1/24")}}},
		{Name: "eth2"},
	}
	for text, allowed := range map[string]bool{
		"10.0.0.201/24": true,
		"10.0.1.200/24": true,
		"10.0.1.200/25": true,
		"10.0.1.200/32": true,
		"10.0.2.1/32":   false,
		"10.0.1.200/16": false,
		"10.0.2.1/24":   false,
		"{address: 10.0.1.200/24, interface: eth2}": false,
	} {
		doc := mustParse(t, "vips: {web: {addresses: [10.0.0.200/24, "+text+"]}}")
		if err := checkUnprivilegedChange(none, doc, links, "operator"); (err == nil) != allowed {
			t.Errorf("adding the VIP %s as an unprivileged user = %v, want allowed: %v", text, err, allowed)
		}
	}
}

// A snapshot must not be able to express more than a configuration file can.
func TestSanitizeSnapshotDocument(t *testing.T) {
	doc := must.Get(config.ParseDocument("example", []byte(config.Example())))(t)
	long := doc
	long.MaxHold = 1 << 62
	got := must.Get(sanitizeSnapshotDocument(long))(t)
	if got.MaxHold > time.Minute {
		t.Errorf("sanitizeSnapshotDocument with a huge MaxHold returned MaxHold = %v, want at most 1m", got.MaxHold)
	}
	got.MaxHold = doc.MaxHold
	if !reflect.DeepEqual(got, doc) {
		t.Errorf("sanitizeSnapshotDocument of the example configuration =\n%+v\nwant it unchanged:\n%+v", got, doc)
	}
	forged := doc
	forged.Groups = slices.Clone(doc.Groups)
	forged.Groups[0].Name = "web\nactive db"
	if _, err := sanitizeSnapshotDocument(forged); err == nil {
		t.Error("sanitizeSnapshotDocument accepted a group name with a newline, which would forge a FIFO line; want an error")
	}
}

// The description of a new VRRP priority names the external router that would lose or gain the
// VIPs.
func TestDescribePriorityChanges(t *testing.T) {
	doc := func(priority string) fsm.Document {
		return mustParse(t, "vips: {web: {addresses: [10.0.0.200/24], vrrp: {id: 51, priority: "+priority+"}}}")
	}
	withRival := nodestatus.Status{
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
		{"100", "200", withRival, "takes over the VIPs from external router 10.0.0.8 (priority 150)"},
		{"100", "120", withRival, "priority is now 120 instead of 100"},
		{"200", "100", nodestatus.Status{}, "an external router with a priority above 100 will take over the VIPs"},
		{"100", "100", withRival, ""},
	} {
		got := strings.Join(describePriorityChanges(doc(tc.from), doc(tc.to), tc.st), "\n")
		if !strings.HasSuffix(got, tc.want) || tc.want == "" && got != "" {
			t.Errorf("describePriorityChanges from priority %s to %s = %q, want the suffix %q (no text if that is empty)",
				tc.from, tc.to, got, tc.want)
		}
	}
}

// TestCheckSize checks that a configuration that does not fit into a message between nodes is
// rejected with advice, unless there is no other node to send it to.
func TestCheckSize(t *testing.T) {
	doc := mustParse(t, before)
	if err := checkSize(&doc, 3); err != nil {
		t.Errorf("checkSize(small configuration, 3 nodes) = %v, want no error", err)
	}
	doc.Hooks.Active = []string{"/bin/true", strings.Repeat("x", 1<<20)}
	if err := checkSize(&doc, 3); err == nil || !strings.Contains(err.Error(), "use fewer groups") {
		t.Errorf("checkSize(1 MiB configuration, 3 nodes) = %v, want an error that advises to use fewer groups", err)
	}
	if err := checkSize(&doc, 1); err != nil {
		t.Errorf("checkSize(1 MiB configuration, 1 node) = %v, want no error", err)
	}
}

// TestValidationErrors checks that a peer's error gets its key and position.
func TestValidationErrors(t *testing.T) {
	_, locate, err := config.ParsePart(t.Context(), "", "f.yaml", []byte(before))
	must.Do(t, err)
	const key = "vips.web.interface"
	reply := peerlink.Validation{
		Errors: []string{"any wording"}, ErrorKeys: []string{key}, ErrorCodes: []string{"no-interface"},
	}
	err = errors.Join(validationErrors("n2", reply, locate)...)
	want := api.KeyError{Node: "n2", Key: key, Text: reply.Errors[0], Code: "no-interface"}
	if got, _ := errors.AsType[api.KeyError](err); got != want || !strings.HasPrefix(err.Error(), "n2: f.yaml:3:") {
		t.Errorf("validationErrors() = %q with %#v, want n2: f.yaml:3 with %#v", err, got, want)
	}
}

// A stored keep differs from the default of a group with a role check. A restore must preserve it,
// and a diff must name both values.
func TestStoredKeepWithRoleCheck(t *testing.T) {
	parse := func(keys string) fsm.Document {
		return mustParse(t, "vips: {db: {addresses: [10.0.0.1/24], checks: [primary]"+keys+"}}\n"+
			"checks: {primary: {process: a, selects_role: true}}")
	}
	for _, value := range []fsm.AllFailPolicy{0, fsm.AllFailKeep} {
		stored := parse("")
		stored.Groups[0].WhenAllFail = value
		restored := must.Get(sanitizeSnapshotDocument(stored))(t)
		if got := restored.Groups[0].WhenAllFail; got != fsm.AllFailKeep {
			t.Errorf("when_all_fail after restoring the stored value %d = %s, want keep", value, got)
		}
		if got := Diff(stored, parse(", when_all_fail: keep")); got != "" {
			t.Errorf("Diff(stored value %d, file with keep) = %q, want no difference", value, got)
		}
		const want = "-    when_all_fail: keep\n+    when_all_fail: release\n"
		if got := Diff(stored, parse("")); !strings.HasSuffix(got, want) {
			t.Errorf("Diff(stored value %d, file without the key) = %q, want it to end with %q", value, got, want)
		}
	}
}
