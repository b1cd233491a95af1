package browser

import (
	"context"
	"errors"
	"flag"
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

var pictures = flag.String("pictures", "", "a directory for pictures of what the tests see")

// A node is what the page is shown of: it says what it is told to.
type node struct {
	api.Agent
	mu     sync.Mutex
	status nodestatus.Status
	events []api.Event
	err    error
}

func (n *node) Status(context.Context) (nodestatus.Status, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	st := n.status // the answer is written while the test changes the node: it shares nothing with it
	st.Members = slices.Clone(st.Members)
	st.VIPs = slices.Clone(st.VIPs)
	return st, n.err
}

func (n *node) VRRP(context.Context) (api.VRRP, error) {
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

func (n *node) Events(after uint64) (api.Events, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	out := api.Events{Events: []api.Event{}}
	for _, e := range n.events {
		if out.Index = max(out.Index, e.Index, e.Updated); max(e.Index, e.Updated) > after {
			out.Events = append(out.Events, e)
		}
	}
	return out, nil
}

func (n *node) change(f func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	f()
}

func ms(v float64) *float64 { return &v }

// hostile is a name that would do something if it ever became HTML.
const hostile = `<img src=x onerror=document.title='broken'>`

// well is a node of three whose groups are served, with a history.
func well(now time.Time) *node {
	at := func(ago time.Duration) time.Time { return now.Add(-ago) }
	return &node{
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
					Name:          hostile,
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
				Group:  hostile,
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

// shown serves a node's page and opens it.
func shown(t *testing.T, n *node) (b *Browser, end func()) {
	t.Helper()
	path := FindChromium()
	if path == "" {
		t.Skip("no chromium here: apt-get install chromium")
	}
	s, err := api.ListenHTTP("127.0.0.1:0", n, http.NotFoundHandler(), api.Options{
		Version: "1.2.3",
		Log:     slog.New(slog.DiscardHandler),
	})
	must.Do(t, err)
	end = background.Run(t, s.Run)
	b, closeBrowser, err := Open(t.Context(), path, "http://"+s.Address()+"/")
	must.Do(t, err)
	t.Cleanup(closeBrowser)
	return b, end
}

// until waits until an expression is true in the page.
func until(t *testing.T, b *Browser, expression string) {
	t.Helper()
	must.Do(t, b.WaitFor(expression, eventually.Slack))
}

func photograph(t *testing.T, b *Browser, name string) {
	t.Helper()
	if *pictures == "" {
		return
	}
	for _, l := range Viewports {
		png, err := b.Screenshot(l, false)
		if err == nil {
			err = os.WriteFile(filepath.Join(*pictures, name+"-"+l.Name+".png"), png, 0o644)
		}
		must.Do(t, err)
	}
}

func uncomplaining(t *testing.T, b *Browser) {
	t.Helper()
	if said := b.ConsoleMessages(); len(said) > 0 {
		t.Errorf("the browser complains: %s", strings.Join(said, "\n"))
	}
}

// TestPage checks that the summary line of the web UI follows the cluster's state, that names are
// rendered as plain text, and that an event can be selected with the keyboard.
func TestPage(t *testing.T) {
	tier.Long(t)
	n := well(time.Now())
	b, end := shown(t, n)
	until(t, b, `document.title == "OK: all VIPs are up"`)
	until(t, b, `[...document.querySelectorAll('#groups b')].some((e) => e.textContent == `+"`"+hostile+"`"+
		`) && !document.querySelector('img')`)
	until(t, b, `document.querySelector('#outside').children.length == 1`) // the insider is none
	photograph(t, b, "ok")

	until(t, b, `document.querySelector('.event')`) // before that there is none to be chosen
	until(t, b, `document.querySelector('#earlier').focus() ?? true`)
	must.Do(t, b.Type("\r"))
	until(t, b, `/the owner was unreachable from a majority for a full lease.*297 ms without an owner.*254 ms\s+detected/s.test(document.querySelector('#change').innerText)`)
	photograph(t, b, "change")
	until(t, b, `[...document.querySelectorAll('#change button')].find((e) => e.textContent == 'Zoom to outage').click() ?? true`)
	until(t, b, `document.querySelector('#lanes .detected')`)
	photograph(t, b, "zoom")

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
	until(t, b, `/^OUTAGE no quorum/.test(document.querySelector('h1').innerText)`)
	until(t, b, `/^outage: no quorum/.test(document.querySelector('#said').textContent)`)
	photograph(t, b, "no-quorum")

	n.change(func() { n.err = errors.New("the loop hangs") })
	until(t, b, `/^NO ANSWER the daemon on n1 is running but does not respond/.test(document.querySelector('h1').innerText)`)
	uncomplaining(t, b)
	end()
	until(t, b, `/^NO ANSWER no data from n1 for/.test(document.querySelector('h1').innerText)`)
	photograph(t, b, "lost")
}

// TestFailingCheckNamesItsNode checks that a health check that fails on a standby is attributed to
// that standby and not to the group's owner.
func TestFailingCheckNamesItsNode(t *testing.T) {
	tier.Long(t)
	n := well(time.Now())
	n.status.VIPs[0].Problem = "check postgres: connection refused" // n2 owns the group
	n.status.Members[2].Ineligible = map[string][]string{"check-failed": {"database"}}
	b, end := shown(t, n)
	defer end()
	until(t, b, `[...document.querySelectorAll('#groups p')].map((p) => p.textContent).join('|') == `+
		`'On n1: check postgres: connection refused|On n3: a health check is failing'`)
}

// TestOutageWithUnknownStart checks that the timeline does not show a group as owned before an
// outage whose start is unknown.
func TestOutageWithUnknownStart(t *testing.T) {
	tier.Long(t)
	n := well(time.Now())
	last := &n.events[len(n.events)-1]
	last.OutageMS, last.MinOutageMS = nil, last.OutageMS
	b, end := shown(t, n)
	defer end()
	until(t, b, `/at least 297 ms without an owner/.test(document.querySelector('.event')?.innerText)`)
	until(t, b, `/^n2 from .*, then down since an unknown time$/.test(document.querySelector('#lanes .unknown')?.title)`)
}
