package browser

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/quorate/quorate/internal/api"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/tests/testutil/background"
	"github.com/quorate/quorate/tests/testutil/eventually"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/tier"
)

var pictures = flag.String("pictures", "", "directory in which to save screenshots of the tested pages")

// A fakeNode provides the web UI with the status and events that a test sets.
type fakeNode struct {
	api.Agent
	mu     sync.Mutex
	status nodestatus.Status
	events []api.Event
	err    error
}

func (n *fakeNode) Status(context.Context) (nodestatus.Status, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	// Return a copy, because the test may change the node while the response is being encoded.
	st := n.status
	st.Members = slices.Clone(st.Members)
	st.VIPs = slices.Clone(st.VIPs)
	return st, n.err
}

func (n *fakeNode) VRRP(context.Context) (api.VRRP, error) {
	priority := uint8(100)
	return api.VRRP{Node: "n1", Neighbours: []api.VRRPNeighbour{
		{
			Device:    "eth0",
			Family:    "ipv4",
			VRID:      51,
			Address:   "10.0.0.102",
			Dialect:   "vrrp",
			Version:   3,
			Priority:  &priority,
			Addresses: []string{"10.0.0.200"},
		},
		{Device: "eth0", Family: "ipv4", VRID: 51, Address: "10.0.0.2", InCluster: true},
	}}, nil
}

func (n *fakeNode) Events(after uint64) (api.Events, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	out := api.Events{Events: []api.Event{}}
	for _, e := range n.events {
		out.Index = max(out.Index, e.Index, e.Updated)
		if max(e.Index, e.Updated) > after {
			out.Events = append(out.Events, e)
		}
	}
	return out, nil
}

func (n *fakeNode) change(f func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	f()
}

func ms(v float64) *float64 { return &v }

// hostileName is a group name that would run a script if it were rendered as HTML.
const hostileName = `<img src=x onerror=document.title='broken'>`

// healthyNode returns a node of a healthy three-node cluster with some past events.
func healthyNode(now time.Time) *fakeNode {
	at := func(ago time.Duration) time.Time { return now.Add(-ago) }
	return &fakeNode{
		status: nodestatus.Status{
			Cluster:   "prod",
			ClusterID: "fedc",
			Node:      "n1",
			Leader:    "n2",
			Quorum:    true,
			Ready:     true,
			Fence:     "bpf",
			LeaseMS:   250,
			State:     "running",
			Election:  "raft",
			Members: []nodestatus.MemberStatus{
				{Name: "n1", Address: "10.0.0.1:7950", Role: "full", Voter: true, Alive: true, Ready: true},
				{Name: "n2", Address: "10.0.0.2:7950", Role: "full", Voter: true, Alive: true, Ready: true},
				{Name: "n3", Address: "10.0.0.3:7950", Role: "full", Voter: true, Alive: true, Ready: true},
			},
			VIPs: []nodestatus.VIPStatus{
				{
					Name:          "database",
					Addresses:     []string{"10.0.0.201/24"},
					Owner:         "n2",
					Epoch:         12,
					State:         "backup",
					Open:          true,
					LeaseRecordMS: 221,
					Reason:        "drain",
					Since:         at(31 * time.Minute),
				},
				{
					Name:          hostileName,
					Addresses:     []string{"10.0.0.202/24"},
					Owner:         "n3",
					Epoch:         4,
					State:         "backup",
					Open:          true,
					LeaseRecordMS: 199,
					Reason:        "first",
					Since:         at(50 * time.Minute),
				},
				{
					Name:             "web",
					Addresses:        []string{"10.0.0.200/24", "2001:db8::200/64"},
					Owner:            "n1",
					Epoch:            20,
					State:            "active",
					Open:             true,
					LeaseRemainingMS: 231.4,
					Reason:           "owner-lost",
					Since:            at(12 * time.Minute),
				},
			},
		},
		events: []api.Event{
			{Index: 1, At: at(50 * time.Minute), Kind: "formed"},
			{Index: 2, At: at(50 * time.Minute), Kind: "leader", Node: "n2", Term: 2},
			{
				Index:  3,
				At:     at(50 * time.Minute),
				Kind:   "owner",
				Group:  "web",
				To:     "n2",
				Reason: "first",
				Phases: &api.Phases{WaitedMS: ms(4), BoundMS: ms(2), AnnouncedMS: ms(1)},
			},
			{
				Index:  4,
				At:     at(50 * time.Minute),
				Kind:   "owner",
				Group:  hostileName,
				To:     "n3",
				Reason: "first",
				Phases: &api.Phases{WaitedMS: ms(4), BoundMS: ms(2), AnnouncedMS: ms(1)},
			},
			{
				Index:  5,
				At:     at(50 * time.Minute),
				Kind:   "owner",
				Group:  "database",
				To:     "n3",
				Reason: "first",
				Phases: &api.Phases{WaitedMS: ms(4), BoundMS: ms(2), AnnouncedMS: ms(1)},
			},
			{Index: 11, At: at(31 * time.Minute), Kind: "drain", Node: "n3", By: "root@n3"},
			{
				Index:    12,
				At:       at(31 * time.Minute),
				Kind:     "owner",
				Group:    "database",
				From:     "n3",
				To:       "n2",
				Reason:   "drain",
				OutageMS: ms(8.9),
				Phases:   &api.Phases{ElectedMS: 3, WaitedMS: ms(5), BoundMS: ms(2.1), AnnouncedMS: ms(1.8)},
			},
			{
				Index:    20,
				At:       at(12 * time.Minute),
				Kind:     "owner",
				Group:    "web",
				From:     "n2",
				To:       "n1",
				Reason:   "owner-lost",
				OutageMS: ms(297),
				Phases: &api.Phases{
					DetectedMS:  254,
					ElectedMS:   33,
					WaitedMS:    ms(5.2),
					BoundMS:     ms(1.3),
					AnnouncedMS: ms(3.4),
				},
			},
		},
	}
}

// openPage serves a node's web UI and opens it in a browser. stopServer stops serving it.
func openPage(t *testing.T, n *fakeNode) (b *Browser, stopServer func()) {
	t.Helper()
	s, err := api.ListenHTTP("127.0.0.1:0", n, http.NotFoundHandler(), api.Options{
		Version: "1.2.3",
		Log:     slog.New(slog.DiscardHandler),
	})
	must.Do(t, err)
	stopServer = background.Run(t, s.Run)
	return openURL(t, "http://"+s.Address()+"/"), stopServer
}

// openURL opens a page in a browser, or skips the test if there is none.
func openURL(t *testing.T, url string) *Browser {
	t.Helper()
	path := FindChromium()
	if path == "" {
		t.Skip("Chromium is not installed: apt-get install chromium")
	}
	b, closeBrowser, err := Open(t.Context(), path, url)
	must.Do(t, err)
	t.Cleanup(closeBrowser)
	return b
}

// until waits until a JavaScript expression is true in the page.
func until(t *testing.T, b *Browser, expression string) {
	t.Helper()
	must.Do(t, b.WaitFor(expression, eventually.Slack))
}

// saveScreenshots saves a screenshot of the page in each viewport if -pictures is set.
func saveScreenshots(t *testing.T, b *Browser, name string) {
	t.Helper()
	if *pictures == "" {
		return
	}
	for _, vp := range Viewports {
		png, err := b.Screenshot(vp, false)
		if err == nil {
			err = os.WriteFile(filepath.Join(*pictures, name+"-"+vp.Name+".png"), png, 0o644)
		}
		must.Do(t, err)
	}
}

func checkConsoleEmpty(t *testing.T, b *Browser) {
	t.Helper()
	if messages := b.ConsoleMessages(); len(messages) > 0 {
		t.Errorf("the browser console has messages, want none:\n%s", strings.Join(messages, "\n"))
	}
}

// TestPage checks that the summary line of the web UI follows the cluster's state, that names are
// rendered as plain text, and that an event can be selected with the keyboard.
func TestPage(t *testing.T) {
	tier.Long(t)
	n := healthyNode(time.Now())
	b, stopServer := openPage(t, n)
	until(t, b, `document.title == "OK: all VIPs are up"`)
	until(t, b, `[...document.querySelectorAll('#groups b')].some((e) => e.textContent == `+"`"+hostileName+"`"+
		`) && !document.querySelector('img')`)
	until(t, b, `document.querySelector('#outside').children.length == 1`) // the cluster member is not listed
	until(t, b, `!document.querySelector('#vrrp').hidden`)
	saveScreenshots(t, b, "ok")

	until(t, b, `document.querySelector('.event')`) // an event must exist before one can be selected
	until(t, b, `document.querySelector('#earlier').focus() ?? true`)
	must.Do(t, b.Type("\r"))
	until(t, b, `/the owner was unreachable from a majority for a full lease.*297 ms without an owner.*`+
		`254 ms\s+detected/s.test(document.querySelector('#change').innerText)`)
	saveScreenshots(t, b, "change")
	until(t, b, `[...document.querySelectorAll('#change button')].find((e) => e.textContent == 'Zoom to outage').click() ?? true`)
	until(t, b, `document.querySelector('#lanes .detected')`)
	saveScreenshots(t, b, "zoom")

	n.change(func() {
		n.status.Quorum = false
		n.status.Leader = ""
		n.status.Members[1].Alive = false
		n.status.Members[2].Alive = false
		for i := range n.status.VIPs {
			v := &n.status.VIPs[i]
			v.Open = false
			v.State = "backup"
			v.LeaseRemainingMS = 0
			v.LeaseRecordMS = 0
		}
	})
	until(t, b, `document.querySelector('h1').innerText == 'OUTAGE n1 cannot tell whether the VIPs are up'`)
	until(t, b, `/^no quorum/.test(document.querySelector('#cause').innerText)`)
	until(t, b, `document.querySelector('#cause a').href.endsWith('/blob/main/docs/findings.md#quorum')`)
	until(t, b, `/^outage: n1 cannot tell.* no quorum/.test(document.querySelector('#said').textContent)`)
	saveScreenshots(t, b, "no-quorum")

	n.change(func() { n.err = errors.New("the loop hangs") })
	until(t, b, `/^NO ANSWER the daemon on n1 is running but does not respond/.test(document.querySelector('h1').innerText)`)
	until(t, b, `document.querySelector('#cause').innerText == ''`)
	checkConsoleEmpty(t, b)
	stopServer()
	until(t, b, `/^NO ANSWER no data from n1 for/.test(document.querySelector('h1').innerText)`)
	saveScreenshots(t, b, "lost")
}

// TestFailingCheckNamesItsNode checks that a health check that fails on a standby is attributed to
// that standby and not to the group's owner.
func TestFailingCheckNamesItsNode(t *testing.T) {
	tier.Long(t)
	n := healthyNode(time.Now())
	n.status.VIPs[0].Problem = "check postgres: connection refused" // n2 owns the group
	n.status.Members[2].Ineligible = map[string][]string{"check-failed": {"database"}}
	b, stopServer := openPage(t, n)
	defer stopServer()
	until(t, b, `[...document.querySelectorAll('#groups p')].map((p) => p.textContent).join('|') == `+
		`'On n1: check postgres: connection refused|On n3: a health check is failing'`)
	until(t, b, `[...document.querySelectorAll('#nodes li')].map((li) => li.textContent.includes('unhealthy')).join() == `+
		`'false,false,true'`)
}

// TestOutageWithUnknownStart checks that the timeline does not show a group as owned before an
// outage whose start is unknown.
func TestOutageWithUnknownStart(t *testing.T) {
	tier.Long(t)
	n := healthyNode(time.Now())
	last := &n.events[len(n.events)-1]
	last.MinOutageMS = last.OutageMS
	last.OutageMS = nil
	b, stopServer := openPage(t, n)
	defer stopServer()
	until(t, b, `/at least 297 ms without an owner/.test(document.querySelector('.event')?.innerText)`)
	until(t, b, `/^n2 from .*, then down since an unknown time$/.test(document.querySelector('#lanes .unknown')?.title)`)
}

// TestIsolatedNode checks that a node without quorum does not claim that the VIPs are down.
func TestIsolatedNode(t *testing.T) {
	tier.Long(t)
	n := healthyNode(time.Now())
	n.status.Quorum = false
	n.status.Members[1].Alive = false
	n.status.Members[2].Alive = false
	for i := range n.status.VIPs {
		n.status.VIPs[i].Open = false
		n.status.VIPs[i].State = nodestatus.GroupBackup
	}
	b, stopServer := openPage(t, n)
	defer stopServer()
	until(t, b, fmt.Sprintf(`document.querySelectorAll('#groups li.unknown').length == %d`, len(n.status.VIPs)))
	until(t, b, `/cannot tell/.test(document.title) && !/VIP (is )?down/.test(document.body.innerText)`)
	until(t, b, `/n1, now unknown/.test(document.querySelector('.lane[data-key=web]').innerText)`)

	// A node that is starting has no findings about groups.
	n.change(func() { n.status.Starting = true })
	until(t, b, `/just started/.test(document.body.innerText) && !/VIPs? (is |are )?down/.test(document.body.innerText)`)
}

// TestNoFailover checks the page while a failover would not work, and after a restart without quorum.
func TestNoFailover(t *testing.T) {
	tier.Long(t)
	n := healthyNode(time.Now())
	n.status.VIPs[2].Forecast = &nodestatus.Forecast{
		IfFails: nodestatus.Outcome{Result: nodestatus.ResultDown, Reason: "no standby"},
	}
	b, stopServer := openPage(t, n)
	defer stopServer()
	until(t, b, `document.title.endsWith('all VIPs are up; the next failover of web would not work')`)
	until(t, b, `document.querySelector('#groups .risk').innerText == 'If n1 fails, the VIPs go down: no standby.'`)

	n.change(func() {
		n.status = nodestatus.Status{Node: "n1"}
		n.status.Formation = &nodestatus.FormationStatus{AwaitingQuorum: true}
	})
	until(t, b, `/no quorum since startup.*listed once this node has a quorum/s.test(document.body.innerText)`)
	checkConsoleEmpty(t, b)
}
