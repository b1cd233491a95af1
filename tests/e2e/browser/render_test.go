package browser

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"regexp"
	"testing"
	"time"

	"github.com/quorate/quorate/internal/api"
	"github.com/quorate/quorate/internal/api/webui"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/util/syncx"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/tier"
)

type object = map[string]any

// openStream opens the page with a live stream that repeats fixed messages, so that the test does
// not depend on the diagnosis.
func openStream(t *testing.T, live object, events []api.Event) *Browser {
	t.Helper()
	messages := fmt.Sprintf("event: events\ndata: %s\n\nevent: status\ndata: %s\n\n",
		must.Get(json.Marshal(object{"events": events}))(t), must.Get(json.Marshal(live))(t))
	mux := http.NewServeMux()
	for path, serve := range webui.Files() {
		mux.HandleFunc(path, serve)
	}
	mux.HandleFunc("/v1/live", func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "text/event-stream")
		for range syncx.Ticks(r.Context(), 500*time.Millisecond) {
			fmt.Fprint(w, messages)
			w.(http.Flusher).Flush()
		}
	})
	server := httptest.NewServer(mux)
	t.Cleanup(server.Close)
	return openURL(t, server.URL)
}

// incident returns a status message in which the owner of database fails its health check, and the
// state of web is unknown.
func incident(now time.Time) object {
	members := healthyNode(now).status.Members
	members[1].Paths = []nodestatus.PathStatus{
		{Network: "first", Address: "10.0.0.2:7950", State: "down"},
		{Network: "second", Address: "10.1.0.2:7950", State: "up"},
	}
	return object{
		"at":             now,
		"verdict":        "warning",
		"what":           "the check `postgres` fails on n2",
		"do":             "run `quorate explain database`",
		"headline":       "all VIPs are up; the next failover would not work",
		"manual_url":     "/manual/",
		"basis":          "",
		"outside":        []object{},
		"unknown_groups": []string{"web"},
		"findings": []object{
			{
				"id": "cause", "grade": "warning", "what": "the check `postgres` fails on n2",
				"consequences": []string{"no standby"},
			},
			{"id": "effect", "grade": "warning", "what": "a consequence", "caused_by": []string{"cause"}},
			{
				"id": "other", "grade": "warning", "what": "n3 is drained", "do": "run `quorate undrain n3`",
				"page": "docs/findings.md#standby", "consequences": []string{"n3 takes no group"},
			},
		},
		"status": object{"node": "n1", "leader": "n2", "lease_ms": 250, "members": members, "vips": []object{
			{
				"name": "database", "addresses": []string{"10.0.0.201/24"}, "owner": "n2", "lease_remaining_ms": 200,
				"open": true, "owner_failing": true, "problem": "see `" + hostileName + "`",
			},
			{
				"name": "web", "addresses": []string{"10.0.0.200/24"}, "owner": "n1", "lease_remaining_ms": 0,
				"presumed_open": true,
			},
		}},
	}
}

// TestIncident checks how the page shows an incident after many changes of owner, on a phone.
func TestIncident(t *testing.T) {
	tier.Long(t)
	now := time.Now()
	events := healthyNode(now).events
	for i := range 60 {
		at := now.Add(time.Duration(i-60) * 10 * time.Second)
		events = append(events, api.Event{Index: uint64(30 + i), At: at, Kind: "reopened", Group: "web", To: "n1"})
	}
	b := openStream(t, incident(now), events)
	until(t, b, `document.querySelector('#lanes .count')`)
	must.Do(t, b.SetViewport(Viewport{Name: "small phone", Width: 360, Height: 740, Phone: true}))

	texts := func(selector string) string {
		return fmt.Sprintf(`[...document.querySelectorAll(%q)].map((e) => e.textContent).join('|')`, selector)
	}
	const overlaps = `[...document.querySelectorAll('.count')].some((count) =>
		[...document.querySelectorAll('.count, .held')].some((other) => {
			const a = count.getBoundingClientRect(), b = other.getBoundingClientRect();
			return other != count && a.left < b.right && b.left < a.right && a.top < b.bottom && b.top < a.bottom;
		}))`
	for _, tc := range []struct{ name, expression, want string }{
		{"title", "document.title", "WARNING: all VIPs are up; the next failover would not work"},
		{"first sections", texts("main > section:nth-child(-n+2) h2"), "Groups|Other findings"},
		{"finding IDs", texts(".finding-id"), "[cause]|[other]"},
		{"link", "document.querySelector('#finding-list a').getAttribute('href')", "/manual/docs/findings.md#standby"},
		{"consequences of the first finding", texts("#cause .consequence"), "consequence: no standby"},
		{"other consequences", texts("#finding-list .consequence"), "consequence: n3 takes no group"},
		{"commands", texts("code"), "postgres|quorate explain database|" + hostileName + "|quorate undrain n3"},
		{"page has backticks", "document.body.innerText.includes('`')", "false"},
		{"number of other findings", "document.querySelector('#finding-list').children.length", "1"},
		{"owners", texts("#groups span:has(.chip)"), "n2 unhealthy|n1 state unknown"},
		{"first problem", texts("#groups p:first-of-type"), "On n2: a health check is failing"},
		{"paths", texts("#nodes .soft div"), "10.0.0.2:7950 down|10.1.0.2:7950 up"},
		{"leases", texts("#groups .lease"), "lease valid|lease unknown"},
		{"page shows a VIP as down", "document.body.innerText.includes('VIP down')", "false"},
		{"page mentions VRRP", "document.body.innerText.includes('VRRP')", "false"},
		{"counters of the cluster's lane", texts(`.lane[data-key=" cluster"] .count`), "×2"},
		{"a counter overlaps another or a node name", overlaps, "false"},
	} {
		if got := must.Get(b.Eval(tc.expression))(t); got != tc.want {
			t.Errorf("%s = %q, want %q", tc.name, got, tc.want)
		}
	}
	checkConsoleEmpty(t, b)
	saveScreenshots(t, b, "incident")
}

// TestOutageStart checks that a VIP that is down shows the start of the outage, not its last move.
func TestOutageStart(t *testing.T) {
	tier.Long(t)
	now := time.Now()
	moved := now.Add(-time.Hour)
	began := now.Add(-time.Minute).Truncate(time.Minute).Add(42 * time.Second)
	group := func(name string) object {
		return object{"name": name, "addresses": []string{}, "owner": "n2", "lease_remaining_ms": 0, "since": moved}
	}
	known := group("known")
	known["down_since"] = began
	live := incident(now)
	live["status"].(object)["vips"] = []object{known, group("unknown")}
	b := openStream(t, live, nil)
	until(t, b, `document.querySelectorAll('#groups li').length == 2`)
	const times = `[...document.querySelectorAll('#groups li')].map((e) => e.querySelector('.since')?.textContent).join('|')`
	want := regexp.MustCompile(`^down since [^|]*:42\|$`)
	if got := must.Get(b.Eval(times))(t); !want.MatchString(got) {
		t.Errorf("the times of an outage with a known and an unknown start = %q, want a match of %s", got, want)
	}
	checkConsoleEmpty(t, b)
}

// TestNodeAddressOnPhone checks that a long name or state of a node does not break its address.
func TestNodeAddressOnPhone(t *testing.T) {
	tier.Long(t)
	live := incident(time.Now())
	live["status"].(object)["leader"] = "n1"
	live["status"].(object)["members"] = []nodestatus.MemberStatus{
		{Name: "n1", Address: "192.168.100.101:7950", Voter: true, Alive: true, Ready: true, Drained: true},
		{Name: "ip-10-0-0-2.eu-west-1.internal", Address: "192.168.100.102:7950", Voter: true, Alive: true, Ready: true},
		{Name: "n3", Address: "[2001:db8:100::103]:7950", Role: "witness", Alive: true},
	}
	b := openStream(t, live, nil)
	until(t, b, `document.querySelectorAll('#nodes li').length == 3`)
	must.Do(t, b.SetViewport(Viewport{Name: "small phone", Width: 360, Height: 740, Phone: true}))
	const lines = `[...document.querySelectorAll('#nodes .chip + .soft')].map((address) => {
		const text = document.createRange();
		text.selectNodeContents(address);
		return text.getClientRects().length;
	}).join(' ')`
	if got, want := must.Get(b.Eval(lines))(t), "1 1 1"; got != want {
		t.Errorf("number of lines of each node address = %s, want %s", got, want)
	}
	checkConsoleEmpty(t, b)
	saveScreenshots(t, b, "addresses")
}

// TestWithoutHeadline checks that the first finding takes the place of the headline on a node that
// has none, such as a standalone VRRP router.
func TestWithoutHeadline(t *testing.T) {
	tier.Long(t)
	live := incident(time.Now())
	delete(live, "headline")
	b := openStream(t, live, nil)
	until(t, b, `document.title == 'WARNING: the check postgres fails on n2'`)
	until(t, b, `document.querySelector('#cause .message').innerText == '[cause]'`)
}
