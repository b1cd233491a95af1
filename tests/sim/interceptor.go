package sim

import (
	"fmt"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/tests/sim/raftmodel"
)

// An interceptor lets a Story drop, delay and replay individual datagrams.
type interceptor struct {
	rules         []interceptRule
	delayed       []packet
	last          []packet // most recent packet for each kind, sender and receiver
	savedSnapshot *raftmodel.Snapshot
	savedTerm     uint64
}

// A packet is a decoded datagram in flight.
type packet struct {
	kind     string
	from, to *host
	message  any
}

// A ruleAction is the action that an interceptRule applies to a matching datagram.
type ruleAction uint8

const (
	_ ruleAction = iota
	actionPass
	actionDrop
	actionDelay
)

// An interceptRule matches datagrams by kind, sender and receiver. The pattern "*" matches
// anything.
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

// addRule adds a rule that takes precedence over all earlier ones.
func (p *interceptor) addRule(action ruleAction, kind, from, to string) {
	p.rules = append(p.rules, interceptRule{action, kind, from, to})
}

// intercept applies the rules to a datagram and reports whether it was dropped or delayed.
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

// deliver delivers the matching delayed datagrams, and lets future matching datagrams pass.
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

// repeat delivers a duplicate of the most recent datagram of a kind between two hosts.
func (p *interceptor) repeat(w *World, kind string, from, to *host) {
	for _, l := range p.last {
		if l.kind == kind && l.from == from && l.to == to {
			l.deliver(w)
		}
	}
}

// hasDelayed reports whether any delayed datagram matches.
func (p *interceptor) hasDelayed(kind, from, to string) bool {
	for _, l := range p.delayed {
		if l.matches(kind, from, to) {
			return true
		}
	}
	return false
}
