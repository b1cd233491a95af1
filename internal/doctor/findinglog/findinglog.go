// Package findinglog logs when the findings of a node's status begin and end, for operators who
// alert on logs. It leaves out what passes by itself within seconds, and limits its rate.
package findinglog

import (
	"cmp"
	"context"
	"log/slog"
	"maps"
	"slices"
	"time"

	"github.com/quorate/quorate/internal/doctor/diagnose"
	"github.com/quorate/quorate/internal/finding"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/util/humanize"
)

const (
	// endDelay is how long a condition must be absent to count as ended.
	endDelay = 5 * time.Second
	// flapWindow replaces endDelay for a condition that has returned within this time after its end.
	flapWindow = time.Minute
	// startupGrace is how long a daemon may take to find its cluster before anything is logged.
	startupGrace = 30 * time.Second
	// maxLinesPerMinute applies to each log level, so that warnings cannot crowd out errors.
	maxLinesPerMinute = 30
)

// A kind identifies a finding, apart from its groups.
type kind struct {
	id      finding.ID
	code    nodestatus.Code
	subject nodestatus.Subject
	verdict finding.Severity
}

// A key identifies a condition: a finding for one group, or for none. Findings are tracked by group
// because the status merges and splits them as the number of affected groups changes.
type key struct {
	kind
	group string
}

type condition struct {
	firstSeen, lastSeen time.Time
	presentFor          time.Duration // excludes the gaps
	absentSince         time.Time     // zero while the condition is present
	endedAt             time.Time     // when the end was logged; zero until then
	begun               bool          // the beginning was logged, here or at its source
	flapping            bool
}

// A Logger logs the changes in a node's findings. It is not safe for concurrent use.
type Logger struct {
	log        *slog.Logger
	conditions map[key]*condition

	startedAt, updatedAt time.Time
	wasReady             bool

	minuteStart time.Time
	lines       map[slog.Level]int // number of lines requested since minuteStart
}

// New returns a Logger that writes to log.
func New(log *slog.Logger) *Logger {
	return &Logger{log: log, conditions: map[key]*condition{}, lines: map[slog.Level]int{}}
}

// Update logs the findings that have begun or ended. Call it every few seconds with the node's
// complete status, and never from the event loop: the time that it takes grows with the groups.
func (l *Logger) Update(now time.Time, s nodestatus.Status) {
	l.update(now, &s, diagnose.Findings(s))
}

func (l *Logger) update(now time.Time, s *nodestatus.Status, findings []diagnose.Finding) {
	if l.startedAt.IsZero() {
		l.startedAt = now
	}
	standalone := s.Election == nodestatus.ElectionVRRP
	l.wasReady = l.wasReady || s.Quorum && s.Ready || standalone
	starting := !l.wasReady && now.Sub(l.startedAt) < startupGrace
	if starting || s.State == nodestatus.NodeStopping {
		return
	}
	for _, f := range findings {
		if due := l.observe(now, f); len(due) > 0 {
			l.begin(now, s, f, due)
		}
	}
	// A node without quorum cannot tell whether most findings still apply.
	if s.Quorum || standalone {
		l.endAbsent(now)
	}
	l.updatedAt = now
}

// observe records that f is present, and returns its conditions whose beginning is due to be logged.
func (l *Logger) observe(now time.Time, f diagnose.Finding) (due []key) {
	groups := f.Groups
	if len(groups) == 0 {
		groups = []string{""}
	}
	for _, group := range groups {
		k := key{kind{f.ID, f.Code, f.Subject, f.Severity.Verdict()}, group}
		c := l.conditions[k]
		switch {
		case c == nil || !c.endedAt.IsZero():
			c = &condition{firstSeen: now, flapping: c != nil}
			l.conditions[k] = c
		case c.lastSeen.Before(now):
			c.presentFor += now.Sub(l.updatedAt)
		}
		c.markPresent(now)
		if !c.begun && c.presentFor >= beginDelay(f) {
			due = append(due, k)
		}
		// A finding that has become more severe has not ended.
		for k.verdict--; k.verdict >= finding.Warning; k.verdict-- {
			if milder := l.conditions[k]; milder != nil {
				milder.markPresent(now)
			}
		}
	}
	return due
}

func (c *condition) markPresent(now time.Time) {
	c.lastSeen = now
	c.absentSince = time.Time{}
}

// begin logs one line for the given conditions of f. If the rate limit forbids that, they stay due.
func (l *Logger) begin(now time.Time, s *nodestatus.Status, f diagnose.Finding, due []key) {
	logged := loggedAtSource(s, f)
	if logged == beginningAndEnd {
		return
	}
	if logged == nothing {
		level := slog.LevelWarn
		if f.Severity >= finding.Outage {
			level = slog.LevelError
		}
		if !l.allow(now, level) {
			return
		}
		attrs := appendNonEmpty(describe(due), "what", f.Message)
		attrs = appendNonEmpty(attrs, "do", f.Advice)
		if len(f.CausedBy) > 0 {
			attrs = append(attrs, slog.Any("caused_by", f.CausedBy))
		}
		l.log.LogAttrs(context.Background(), level, "finding began", attrs...)
	}
	for _, k := range due {
		l.conditions[k].begun = true
	}
}

// endAbsent logs the end of the conditions that have been absent for long enough, in one line for
// each kind.
func (l *Logger) endAbsent(now time.Time) {
	ended := l.sweep(now)
	for _, k := range slices.SortedFunc(maps.Keys(ended), compareKinds) {
		if !l.allow(now, slog.LevelInfo) {
			return
		}
		var lasted time.Duration
		for _, one := range ended[k] {
			c := l.conditions[one]
			c.endedAt = now
			lasted = max(lasted, c.absentSince.Sub(c.firstSeen))
		}
		attrs := append(describe(ended[k]), slog.Duration("lasted", lasted.Round(time.Second)))
		l.log.LogAttrs(context.Background(), slog.LevelInfo, "finding ended", attrs...)
	}
}

// sweep returns the conditions whose end is due to be logged, and deletes those that no longer matter.
func (l *Logger) sweep(now time.Time) map[kind][]key {
	ended := map[kind][]key{}
	for k, c := range l.conditions {
		if c.absentSince.IsZero() && c.lastSeen.Before(now) {
			c.absentSince = now
		}
		delay := endDelay
		if c.flapping && c.begun {
			delay = flapWindow
		}
		switch {
		case !c.endedAt.IsZero():
			if now.Sub(c.endedAt) >= flapWindow {
				delete(l.conditions, k)
			}
		case c.absentSince.IsZero() || now.Sub(c.absentSince) < delay:
		case c.begun:
			ended[k.kind] = append(ended[k.kind], k)
		default:
			delete(l.conditions, k)
		}
	}
	return ended
}

// compareKinds sorts the most severe kind first.
func compareKinds(a, b kind) int {
	return cmp.Or(cmp.Compare(b.verdict, a.verdict), cmp.Compare(a.code, b.code),
		cmp.Compare(a.subject.Node, b.subject.Node))
}

// allow reports whether the rate limit permits a line. It logs the first refusal in each minute.
func (l *Logger) allow(now time.Time, level slog.Level) bool {
	if now.Sub(l.minuteStart) >= time.Minute {
		l.minuteStart = now
		clear(l.lines)
	}
	l.lines[level]++
	if l.lines[level] == maxLinesPerMinute+1 {
		l.log.Log(context.Background(), level, "too many findings to log in this minute; run `quorate status`")
	}
	return l.lines[level] <= maxLinesPerMinute
}

// describe returns the attributes that identify conditions of one kind.
func describe(keys []key) []slog.Attr {
	k := keys[0]
	attrs := []slog.Attr{
		slog.String("id", string(k.id)),
		slog.String("code", string(k.code)),
		slog.String("grade", k.verdict.String()),
	}
	attrs = appendNonEmpty(attrs, "node", k.subject.Node)
	attrs = appendNonEmpty(attrs, "to", k.subject.To)
	attrs = appendNonEmpty(attrs, "link", k.subject.Interface)
	if len(keys) == 1 {
		return appendNonEmpty(attrs, "group", k.group)
	}
	var groups []string
	for _, k := range keys {
		groups = append(groups, k.group)
	}
	slices.Sort(groups)
	return append(attrs, slog.String("groups", humanize.JoinTruncated(groups)))
}

func appendNonEmpty(attrs []slog.Attr, key, value string) []slog.Attr {
	if value == "" {
		return attrs
	}
	return append(attrs, slog.String(key, value))
}
