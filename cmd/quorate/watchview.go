package main

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	tea "charm.land/bubbletea/v2"

	"github.com/quorate/quorate/internal/api"
	"github.com/quorate/quorate/internal/cli/render"
	"github.com/quorate/quorate/internal/doctor/diagnose"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/termui"
	"github.com/quorate/quorate/internal/util/humanize"
)

// maxWatchEvents is the number of recent events that the view keeps.
const maxWatchEvents = 200

// A watchModel is the Bubble Tea model of `quorate watch`. It holds the latest data from the daemon
// and the state of the viewport.
type watchModel struct {
	source watchSource
	screen termui.Screen
	height int
	scroll int // number of lines scrolled off the top

	status          nodestatus.Status
	hasStatus       bool // whether a status has been received
	statusErr       error
	versionMismatch string
	index           uint64
	events          []api.Event // oldest first
}

func newWatchModel(s termui.Screen, source watchSource) watchModel {
	return watchModel{source: source, screen: s, height: 24}
}

// Init implements tea.Model. It requests the initial status and all events.
func (w watchModel) Init() tea.Cmd {
	return tea.Batch(w.source.fetchStatus(0), w.source.fetchEvents(0, 0))
}

// Update implements tea.Model. It handles key presses, resizes and responses from the daemon, and
// schedules the next request.
func (w watchModel) Update(msg tea.Msg) (tea.Model, tea.Cmd) {
	var next tea.Cmd
	switch msg := msg.(type) {
	case tea.WindowSizeMsg:
		w.screen.Width = msg.Width
		w.height = msg.Height
	case tea.KeyPressMsg:
		switch msg.String() {
		case "q", "esc", "ctrl+c":
			return w, tea.Quit
		case "down", "j":
			w.scroll++
		case "up", "k":
			w.scroll--
		case "pgdown", "space":
			w.scroll += w.height - 1
		case "pgup":
			w.scroll -= w.height - 1
		case "home", "g":
			w.scroll = 0
		}
	case statusMsg:
		w.statusErr = msg.err
		w.versionMismatch = msg.versionMismatch
		pause := watchRetryInterval
		if msg.err == nil {
			w.status = msg.status
			w.hasStatus = true
			pause = watchInterval
		}
		next = w.source.fetchStatus(pause)
	case eventsMsg:
		if msg.err != nil {
			next = w.source.fetchEvents(w.index, watchRetryInterval)
			break
		}
		// The index went backwards (a different cluster or a lagging node), so start over.
		if msg.events.Index < w.index {
			w.events = nil
		}
		w.index = msg.events.Index
		w.mergeEvents(msg.events.Events)
		next = w.source.fetchEvents(w.index, 0)
	}
	w.scroll = min(max(w.scroll, 0), max(len(w.lines())-w.contentHeight(), 0))
	return w, next
}

// mergeEvents adds incoming events to the history. A newer version of a known event replaces the
// old one.
func (w *watchModel) mergeEvents(incoming []api.Event) {
	w.events = slices.Clone(w.events)
	for _, e := range incoming {
		if i := slices.IndexFunc(w.events, func(o api.Event) bool { return render.IsSameEvent(o, e) }); i >= 0 {
			w.events[i] = e
			continue
		}
		w.events = append(w.events, e)
	}
	w.events = w.events[max(0, len(w.events)-maxWatchEvents):]
}

// contentHeight returns the number of lines available above the key help on the last line.
func (w watchModel) contentHeight() int { return max(w.height-1, 1) }

// View implements tea.Model. It renders the visible lines and the key help.
func (w watchModel) View() tea.View {
	lines := w.lines()
	more := max(len(lines)-w.contentHeight()-w.scroll, 0)
	lines = lines[min(w.scroll, len(lines)):]
	lines = lines[:min(len(lines), w.contentHeight())]
	for len(lines) < w.contentHeight() {
		lines = append(lines, "")
	}
	keys := "q quits"
	if more > 0 || w.scroll > 0 {
		keys += fmt.Sprintf(", ↑↓ scroll (%d more)", more)
	}
	v := tea.NewView(strings.Join(append(lines, w.screen.Render(termui.Dim, keys)), "\n"))
	v.AltScreen = true
	v.WindowTitle = "quorate"
	return v
}

func (w watchModel) lines() []string {
	return strings.Split(strings.TrimRight(renderPage(w.screen, w.render), "\n"), "\n")
}

func (w watchModel) render(p *termui.Page) {
	if w.statusErr != nil {
		p.StyledLine(termui.Bad, "DISCONNECTED: %v", w.statusErr)
		what := "retrying"
		if w.hasStatus {
			what = "showing the last known state; retrying"
		}
		p.Line("  %s", what)
		p.WriteString("\n")
	}
	if w.versionMismatch != "" {
		p.StyledLine(termui.Warn, "%s", w.versionMismatch)
		p.WriteString("\n")
	}
	switch {
	case w.hasStatus && w.statusErr == nil:
		render.WriteHeadline(p, w.status, diagnose.Findings(w.status))
	case !w.hasStatus && w.statusErr == nil:
		p.WriteString("connecting to the daemon …\n")
	}
	if w.hasStatus {
		p.AddTable(w.groupRows())
		if len(w.status.Members) > 0 {
			p.WriteString("\n")
			p.AddTable(w.nodeRows())
		}
	}
	if len(w.events) > 0 {
		p.WriteString("\n")
		p.AddTable(eventRows(w.events))
	}
}

func (w watchModel) groupRows() termui.Table {
	rows := termui.NewTable("GROUP", "OWNER", "LOCAL-STATE", "LEASE")
	for _, v := range w.status.VIPs {
		lease := termui.Cell{Text: "-"}
		if v.State == nodestatus.GroupActive && w.status.LeaseMS > 0 && w.statusErr == nil {
			remaining := v.LeaseRemainingMS
			total := w.status.LeaseMS
			text := fmt.Sprintf("%s %3.0f ms", progressBar(remaining/total, w.barWidth()), remaining)
			lease = render.LeaseStyle(remaining, total).Cell(text)
		}
		rows.Add(v.Name, cmp.Or(v.Owner, "none"), render.GroupStateCell(w.status, v), lease)
	}
	return rows
}

// barWidth returns a width for the lease bar that leaves space for the other columns.
func (w watchModel) barWidth() int { return min(max(w.screen.Width/5, 6), 30) }

// progressBar returns a bar of the given width, filled to fraction and padded with dots.
func progressBar(fraction float64, columns int) string {
	full := int(min(max(fraction, 0), 1)*float64(columns) + 0.5)
	return strings.Repeat("█", full) + strings.Repeat("·", columns-full)
}

func (w watchModel) nodeRows() termui.Table {
	rows := termui.NewTable("NODE", "ROLE", "ALIVE", "READY", "")
	votes := diagnose.NewVoteView(w.status)
	unhealthy := diagnose.UnhealthyNodes(w.status)
	for _, m := range w.status.Members {
		rows.Add(m.Name, m.Role, termui.YesNo(m.Alive), termui.YesNo(votes.IsMemberReady(m)),
			render.MemberLabels(w.status, m, unhealthy))
	}
	return rows
}

// eventRows returns the table of events, newest first.
func eventRows(all []api.Event) termui.Table {
	rows := termui.NewTable("EVENT", "")
	for _, e := range slices.Backward(all) {
		row := render.EventColumns(e, e.At.Local())
		rows.Add(termui.Dim.Cell(row[0]), humanize.JoinNonEmpty("  ", row[1:]...))
	}
	return rows
}
