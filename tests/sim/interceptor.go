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
	savedBacklog  raftmodel.Backlog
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

func (p packet) matches(kind, from, to string) bool {
	return matches(kind, p.kind) && matches(from, p.from.node.Name) && matches(to, p.to.node.Name)
}

// addRule adds a rule that takes precedence over all earlier ones.
func (ic *interceptor) addRule(action ruleAction, kind, from, to string) {
	ic.rules = append(ic.rules, interceptRule{action, kind, from, to})
}

// intercept applies the rules to a datagram and reports whether it was dropped or delayed.
func (ic *interceptor) intercept(w *World, from, to *host, msg any) bool {
	p := packet{messageKind(msg), from, to, msg}
	action := actionPass
	for _, r := range ic.rules {
		if p.matches(r.kind, r.from, r.to) {
			action = r.action
		}
	}
	ic.recordLast(p)
	switch action {
	case actionDelay:
		ic.delayed = append(ic.delayed, p)
		w.tracef("%s from %s to %s is delayed", p.kind, p.from.node.Name, p.to.node.Name)
	case actionDrop:
		w.tracef("%s from %s to %s is dropped", p.kind, p.from.node.Name, p.to.node.Name)
	}
	return action != actionPass
}

func (ic *interceptor) recordLast(p packet) {
	for i, o := range ic.last {
		if o.kind == p.kind && o.from == p.from && o.to == p.to {
			ic.last[i] = p
			return
		}
	}
	ic.last = append(ic.last, p)
}

// deliver delivers the matching delayed datagrams, and lets future matching datagrams pass.
func (ic *interceptor) deliver(w *World, kind, from, to string) {
	var left []packet
	for _, p := range ic.delayed {
		if !p.matches(kind, from, to) {
			left = append(left, p)
			continue
		}
		p.deliver(w)
	}
	ic.delayed = left
	ic.addRule(actionPass, kind, from, to)
}

func (p packet) deliver(w *World) {
	w.tracef("%s from %s is delivered to %s", p.kind, p.from.node.Name, p.to.node.Name)
	w.after(time.Microsecond, func() { p.to.post(core.Datagram{Message: p.message}) })
}

// repeat delivers a duplicate of the most recent datagram of a kind between two hosts.
func (ic *interceptor) repeat(w *World, kind string, from, to *host) {
	for _, p := range ic.last {
		if p.kind == kind && p.from == from && p.to == to {
			p.deliver(w)
		}
	}
}

// hasDelayed reports whether any delayed datagram matches.
func (ic *interceptor) hasDelayed(kind, from, to string) bool {
	for _, p := range ic.delayed {
		if p.matches(kind, from, to) {
			return true
		}
	}
	return false
}
