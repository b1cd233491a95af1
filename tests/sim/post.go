package sim

import (
	"fmt"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/tests/sim/raftmodel"
)

// A post is what a story does with single datagrams.
type interceptor struct {
	rules         []interceptRule
	delayed       []packet
	last          []packet // the last of each kind, sender and receiver
	savedSnapshot *raftmodel.Snapshot
	savedTerm     uint64
}

// A letter is one datagram on its way.
type packet struct {
	kind     string
	from, to *host
	message  any
}

// A handling is what becomes of a datagram.
type ruleAction uint8

const (
	_ ruleAction = iota
	actionPass
	actionDrop
	actionDelay
)

// A postRule is for datagrams of a kind between two hosts; "*" is any.
type interceptRule struct {
	action         ruleAction
	kind, from, to string
}

func messageKind(msg any) string {
	switch msg.(type) {
	case election.Renewal:
		return "renewal"
	case election.Answer:
		return "answer"
	case election.Release:
		return "release"
	}
	return fmt.Sprintf("%T", msg)
}

func matches(pattern, s string) bool { return pattern == "*" || pattern == s }

func (l packet) matches(kind, from, to string) bool {
	return matches(kind, l.kind) && matches(from, l.from.node.Name) && matches(to, l.to.node.Name)
}

// rule has the newest word on what it matches.
func (p *interceptor) addRule(action ruleAction, kind, from, to string) {
	p.rules = append(p.rules, interceptRule{action, kind, from, to})
}

// takes reports whether a datagram is not to be delivered now.
func (p *interceptor) intercept(w *World, from, to *host, msg any) bool {
	l := packet{messageKind(msg), from, to, msg}
	action := actionPass
	for _, r := range p.rules {
		if l.matches(r.kind, r.from, r.to) {
			action = r.action
		}
	}
	p.recordLast(l)
	switch action {
	case actionDelay:
		p.delayed = append(p.delayed, l)
		w.tracef("%s of %s to %s is kept", l.kind, l.from.node.Name, l.to.node.Name)
	case actionDrop:
		w.tracef("%s of %s to %s is dropped", l.kind, l.from.node.Name, l.to.node.Name)
	}
	return action != actionPass
}

func (p *interceptor) recordLast(l packet) {
	for i, o := range p.last {
		if o.kind == l.kind && o.from == l.from && o.to == l.to {
			p.last[i] = l
			return
		}
	}
	p.last = append(p.last, l)
}

// deliver brings what was kept, and keeps no more of it.
func (p *interceptor) deliver(w *World, kind, from, to string) {
	var left []packet
	for _, l := range p.delayed {
		if !l.matches(kind, from, to) {
			left = append(left, l)
			continue
		}
		l.deliver(w)
	}
	p.delayed = left
	p.addRule(actionPass, kind, from, to)
}

func (l packet) deliver(w *World) {
	w.tracef("%s of %s comes to %s", l.kind, l.from.node.Name, l.to.node.Name)
	w.after(time.Microsecond, func() { l.to.post(core.Datagram{Message: l.message}) })
}

// repeat brings the last datagram of a kind once more.
func (p *interceptor) repeat(w *World, kind string, from, to *host) {
	for _, l := range p.last {
		if l.kind == kind && l.from == from && l.to == to {
			l.deliver(w)
		}
	}
}

// has reports whether something like that is kept.
func (p *interceptor) hasDelayed(kind, from, to string) bool {
	for _, l := range p.delayed {
		if l.matches(kind, from, to) {
			return true
		}
	}
	return false
}
