package main

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	tea "charm.land/bubbletea/v2"

	"github.com/quorate/quorate/internal/api"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/termui"
)

// A recordingSource is a data source for the view. It records requests and never responds.
type recordingSource struct{ requests *[]string }

func (s recordingSource) fetchStatus(after time.Duration) tea.Cmd {
	*s.requests = append(*s.requests, fmt.Sprintf("status in %s", after))
	return func() tea.Msg { return nil }
}

func (s recordingSource) fetchEvents(index uint64, after time.Duration) tea.Cmd {
	*s.requests = append(*s.requests, fmt.Sprintf("events after %d in %s", index, after))
	return func() tea.Msg { return nil }
}

// A watchHarness drives the view with messages.
type watchHarness struct {
	t        *testing.T
	model    tea.Model
	requests []string
}

func newWatchHarness(t *testing.T, width, height int) *watchHarness {
	h := &watchHarness{t: t}
	h.model = newWatchModel(termui.Screen{}, recordingSource{&h.requests})
	h.model.Init()
	h.send(tea.WindowSizeMsg{Width: width, Height: height})
	return h
}

// send delivers a message to the view, and reports whether the view quits. It first clears the
// recorded requests.
func (h *watchHarness) send(msg tea.Msg) (quits bool) {
	h.t.Helper()
	h.requests = nil
	var cmd tea.Cmd
	h.model, cmd = h.model.Update(msg)
	if cmd != nil {
		_, quits = cmd().(tea.QuitMsg)
	}
	return quits
}

// view checks the size of the screen, and returns its text without trailing spaces.
func (h *watchHarness) view() string {
	h.t.Helper()
	w := h.model.(watchModel)
	lines := strings.Split(h.model.View().Content, "\n")
	if len(lines) != w.height {
		h.t.Errorf("the view has %d lines, want the screen height %d", len(lines), w.height)
	}
	for i, l := range lines {
		if n := utf8.RuneCountInString(l); n > w.screen.Width {
			h.t.Errorf("the view has a line of %d columns, want at most %d: %q", n, w.screen.Width, l)
		}
		lines[i] = strings.TrimRight(l, " ")
	}
	return strings.Join(lines, "\n") + "\n"
}

func at(second int) time.Time { return time.Date(2026, 11, 22, 21, 54, second, 0, time.Local) }

func watchEvents() api.Events {
	outage := 213.4
	return api.Events{Index: 31, Events: []api.Event{
		{Index: 1, At: at(1), Kind: "formed"},
		{Index: 4, At: at(2), Kind: "joined", Node: "n2"},
		{
			Index:    17,
			At:       at(40),
			Kind:     "owner",
			Group:    "web",
			From:     "n2",
			To:       "n1",
			Reason:   "owner-lost",
			OutageMS: &outage,
			Phases:   &api.Phases{DetectedMS: 180},
		},
		{Index: 31, At: at(50), Kind: "drain", Node: "n2", By: "root@n1"},
	}}
}

func TestWatchViews(t *testing.T) {
	for _, size := range []struct{ width, height int }{{40, 30}, {80, 30}, {120, 40}, {80, 8}} {
		h := newWatchHarness(t, size.width, size.height)
		out := "before anything is known\n" + h.view()
		h.send(statusMsg{status: healthyStatus()})
		h.send(eventsMsg{events: watchEvents()})
		out += "\nall well\n" + h.view()
		st := healthyStatus()
		st.VIPs[0].LeaseRemainingMS = 80
		st.VIPs[1].Open = false
		st.Members[2].Alive = false
		h.send(statusMsg{status: st})
		out += "\nnot well\n" + h.view()
		h.send(statusMsg{err: errors.New("socket /run/quorate/quorate.sock does not exist: is the daemon running?")})
		out += "\nthe daemon is gone\n" + h.view()
		goldenText(t, fmt.Sprintf("watch-%dx%d", size.width, size.height), out)
	}
}

func TestWatchSurvivesDisconnect(t *testing.T) {
	h := newWatchHarness(t, 80, 24)
	expect := func(msg tea.Msg, want string) {
		t.Helper()
		h.send(msg)
		if got := strings.Join(h.requests, ", "); got != want {
			t.Errorf("after a %T, the view requested %q, want %q", msg, got, want)
		}
	}
	expect(statusMsg{status: healthyStatus()}, "status in 150ms")
	expect(statusMsg{err: errors.New("gone")}, "status in 500ms")
	if v := h.view(); !strings.Contains(v, "DISCONNECTED: gone") || !strings.Contains(v, "web") {
		t.Errorf("view after a failed status request:\n%s\nwant \"DISCONNECTED: gone\" and the last known groups", v)
	}
	expect(statusMsg{status: healthyStatus(), versionMismatch: "the daemon is version 9"}, "status in 150ms")
	if v := h.view(); strings.Contains(v, "DISCONNECTED") || !strings.Contains(v, "is version 9") {
		t.Errorf("view after reconnecting:\n%s\nwant the version mismatch and no DISCONNECTED", v)
	}
	expect(eventsMsg{events: watchEvents()}, "events after 31 in 0s")
	expect(eventsMsg{err: errors.New("gone")}, "events after 31 in 500ms")

	// An updated event replaces its earlier version.
	again := watchEvents().Events[2]
	waited := 5.0
	again.Updated = 32
	again.Phases = &api.Phases{WaitedMS: &waited}
	expect(eventsMsg{events: api.Events{Index: 32, Events: []api.Event{again}}}, "events after 32 in 0s")
	if w := h.model.(watchModel); len(w.events) != 4 || w.events[2].Updated != 32 {
		t.Errorf("events after an update = %+v, want 4 events, the third with Updated = 32", w.events)
	}
	// A lower index means a different cluster, so the earlier events are discarded.
	expect(eventsMsg{events: api.Events{Index: 3, Events: watchEvents().Events[:1]}}, "events after 3 in 0s")
	if w := h.model.(watchModel); len(w.events) != 1 {
		t.Errorf("events after the index decreased = %+v, want only the 1 new event", w.events)
	}
}

func TestWatchLimitsEventHistory(t *testing.T) {
	h := newWatchHarness(t, 80, 24)
	var e api.Events
	for i := range uint64(3 * maxWatchEvents) {
		e.Events = append(e.Events, api.Event{Index: i, Kind: "leader", Node: "n1"})
	}
	h.send(eventsMsg{events: e})
	w := h.model.(watchModel)
	if len(w.events) != maxWatchEvents || w.events[maxWatchEvents-1].Index != 3*maxWatchEvents-1 {
		t.Errorf("the view kept %d events, want the newest %d", len(w.events), maxWatchEvents)
	}
}

func TestWatchKeys(t *testing.T) {
	h := newWatchHarness(t, 80, 8)
	h.send(statusMsg{status: healthyStatus()})
	press := func(code rune, mod tea.KeyMod) bool {
		return h.send(tea.KeyPressMsg{Code: code, Mod: mod, Text: textOf(code, mod)})
	}
	top := h.view()
	for _, down := range []rune{'j', tea.KeyDown} {
		press(down, 0)
		if h.view() == top {
			t.Errorf("the view is unchanged after pressing %q, want it to scroll down", down)
		}
		press('k', 0)
		if h.view() != top {
			t.Error("the view is not at the top after pressing k, want it to scroll back up")
		}
	}
	press(tea.KeyPgDown, 0)
	for range 20 {
		press('j', 0)
	}
	if v := h.view(); !strings.Contains(v, "n3") || !strings.Contains(v, "(0 more)") {
		t.Errorf("view after scrolling to the end:\n%s\nwant the last member n3 and \"(0 more)\"", v)
	}
	press(tea.KeyUp, 0)
	press(tea.KeyPgUp, 0)
	press('g', 0)
	if h.view() != top {
		t.Error("the view is not at the top after pressing g, want it to jump there")
	}
	press('j', 0)
	h.send(tea.WindowSizeMsg{Width: 80, Height: 60})
	if !strings.Contains(h.view(), "OK:") {
		t.Errorf("view after enlarging the screen:\n%s\nwant it scrolled back to the headline", h.view())
	}
	for name, quits := range map[string]bool{
		"q":      press('q', 0),
		"escape": press(tea.KeyEscape, 0),
		"ctrl-c": press('c', tea.ModCtrl),
	} {
		if !quits {
			t.Errorf("the view keeps running after pressing %s, want it to quit", name)
		}
	}
}

func textOf(code rune, mod tea.KeyMod) string {
	if mod == 0 && code >= ' ' && code <= '~' {
		return string(code)
	}
	return ""
}

func TestProgressBar(t *testing.T) {
	for part, want := range map[float64]string{
		-1:   "····",
		0:    "····",
		0.26: "█···",
		0.3:  "█···",
		0.5:  "██··",
		0.99: "████",
		1:    "████",
		7:    "████",
	} {
		if got := progressBar(part, 4); got != want {
			t.Errorf("progressBar(%v, 4) = %q, want %q", part, got, want)
		}
	}
}

// TestWatchWithoutTerminal checks that watch refuses to write to a pipe.
func TestWatchWithoutTerminal(t *testing.T) {
	_, socket := startDaemon(t, &fakeAgent{state: nodestatus.Status{}})
	code, _, stderr := quorate(t, "watch", "--socket", socket)
	if code != exitFailed || !strings.Contains(stderr, "requires a terminal") {
		t.Errorf("watch into a pipe: exit %d, stderr %q; want exit 1 and \"requires a terminal\"", code, stderr)
	}
}
