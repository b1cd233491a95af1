package main

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	tea "charm.land/bubbletea/v2"

	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/api"
	"github.com/quorate/quorate/internal/cli/eventtext"
	"github.com/quorate/quorate/internal/cli/statustext"
	"github.com/quorate/quorate/internal/doctor/diagnose"
	"github.com/quorate/quorate/internal/util/humanize"
	"github.com/quorate/quorate/internal/util/termui"
)

// watchedEvents is how many events the view remembers.
const watchedEvents = 200

// A watching is the view's state: what was heard, and how it is looked at. It is
// bubbletea's model: messages in, commands out.
type watching struct {
	source watched
	screen termui.Screen
	height int
	scroll int // lines above the screen

	status     core.Status
	heard      bool // there was a status
	lost       error
	difference string
	index      uint64
	events     []api.Event // oldest first
}

func newWatching(s termui.Screen, source watched) watching {
	return watching{source: source, screen: s, height: 24}
}

// Init asks for the first status and all events.
func (w watching) Init() tea.Cmd { return tea.Batch(w.source.look(0), w.source.follow(0, 0)) }

// Update takes one message.
func (w watching) Update(msg tea.Msg) (tea.Model, tea.Cmd) {
	var then tea.Cmd
	switch msg := msg.(type) {
	case tea.WindowSizeMsg:
		w.screen.Width, w.height = msg.Width, msg.Height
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
	case looked:
		w.lost, w.difference = msg.err, msg.difference
		pause := watchAgain
		if msg.err == nil {
			w.status, w.heard, pause = msg.status, true, watchEvery
		}
		then = w.source.look(pause)
	case followed:
		if msg.err != nil {
			then = w.source.follow(w.index, watchAgain)
			break
		}
		if msg.events.Index < w.index { // another cluster, or a node that lags: from the beginning
			w.events = nil
		}
		w.index = msg.events.Index
		w.remember(msg.events.Events)
		then = w.source.follow(w.index, 0)
	}
	w.scroll = min(max(w.scroll, 0), max(len(w.lines())-w.room(), 0))
	return w, then
}

// remember takes events in; one that is there already is replaced by its report.
func (w *watching) remember(more []api.Event) {
	w.events = slices.Clone(w.events)
	for _, e := range more {
		if i := slices.IndexFunc(w.events, func(o api.Event) bool { return eventtext.Same(o, e) }); i >= 0 {
			w.events[i] = e
			continue
		}
		w.events = append(w.events, e)
	}
	w.events = w.events[max(0, len(w.events)-watchedEvents):]
}

// room is how many lines there are above the last, which has the keys.
func (w watching) room() int { return max(w.height-1, 1) }

// View is the screen.
func (w watching) View() tea.View {
	lines := w.lines()
	more := max(len(lines)-w.room()-w.scroll, 0)
	lines = lines[min(w.scroll, len(lines)):]
	lines = lines[:min(len(lines), w.room())]
	for len(lines) < w.room() {
		lines = append(lines, "")
	}
	keys := "q quits"
	if more > 0 || w.scroll > 0 {
		keys += fmt.Sprintf(", ↑↓ scroll (%d more)", more)
	}
	v := tea.NewView(strings.Join(append(lines, w.screen.Paint(termui.Dim, keys)), "\n"))
	v.AltScreen = true
	v.WindowTitle = "quorate"
	return v
}

func (w watching) lines() []string {
	return strings.Split(strings.TrimRight(page(w.screen, w.text), "\n"), "\n")
}

func (w watching) text(p *termui.Page) {
	if w.lost != nil {
		p.Say(termui.Bad, "DISCONNECTED: %v", w.lost)
		what := "trying again"
		if w.heard {
			what = "what follows is from before; trying again"
		}
		p.Line("  %s", what)
		p.WriteString("\n")
	}
	if w.difference != "" {
		p.Say(termui.Warn, "%s", w.difference)
		p.WriteString("\n")
	}
	switch {
	case w.heard && w.lost == nil:
		statustext.Headline(p, w.status, diagnose.Findings(w.status))
	case !w.heard && w.lost == nil:
		p.WriteString("asking the daemon …\n")
	}
	if w.heard {
		p.Rows(w.groupRows())
		if len(w.status.Members) > 0 {
			p.WriteString("\n")
			p.Rows(w.nodeRows())
		}
	}
	if len(w.events) > 0 {
		p.WriteString("\n")
		p.Rows(eventRows(w.events))
	}
}

func (w watching) groupRows() termui.Table {
	rows := termui.Columns("GROUP", "OWNER", "STATE", "LEASE")
	for _, v := range w.status.VIPs {
		lease := termui.Cell{Text: "-"}
		if v.State == core.GroupActive && w.status.LeaseMS > 0 && w.lost == nil {
			left, whole := v.LeaseRemainingMS, w.status.LeaseMS
			lease = statustext.LeasePaint(left, whole).Cell(fmt.Sprintf("%s %3.0f ms", bar(left/whole, w.barWidth()), left))
		}
		rows.Add(v.Name, cmp.Or(v.Owner, "none"), statustext.StateCell(w.status, v), lease)
	}
	return rows
}

// barWidth leaves room for the other columns.
func (w watching) barWidth() int { return min(max(w.screen.Width/5, 6), 30) }

// bar is a part of a width, padded with dots.
func bar(part float64, columns int) string {
	full := int(min(max(part, 0), 1)*float64(columns) + 0.5)
	return strings.Repeat("█", full) + strings.Repeat("·", columns-full)
}

func (w watching) nodeRows() termui.Table {
	rows := termui.Columns("NODE", "ROLE", "HEARD", "READY", "")
	for _, m := range w.status.Members {
		rows.Add(m.Name, m.Role, termui.YesNo(m.Alive), termui.YesNo(diagnose.Counts(w.status, m)), statustext.MemberNote(w.status, m))
	}
	return rows
}

// eventRows has the latest first.
func eventRows(all []api.Event) termui.Table {
	rows := termui.Columns("EVENT", "")
	for _, e := range slices.Backward(all) {
		row := eventtext.Columns(e, e.At.Local())
		rows.Add(termui.Dim.Cell(row[0]), humanize.Joined("  ", row[1:]...))
	}
	return rows
}
