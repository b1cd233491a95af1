package fsm

import (
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/internal/util/enum"
)

// maxHookRetries limits Hooks.Retries. At one retry per minute, it lasts about a week.
const maxHookRetries = 10000

// Hooks are commands, each given as an argv, that run when a group changes state on a node. An
// empty command is skipped.
type Hooks struct {
	Active, Backup, Fault []string `secret:"arguments"`
	// Time after which the command and its children are killed; 10 ms to 1 h if any hook is set.
	Timeout time.Duration
	// How often a failed Active command is retried; 0 to 10000. See AllowsRetry.
	Retries int `json:",omitempty"`
	// BeforeActive must succeed on a new owner before the VIPs come up there. It starts after the
	// Backup or Fault command has finished on the previous owner.
	BeforeActive []string `json:",omitempty" secret:"arguments"`
	// Rerun says when the commands run again without a change of state.
	Rerun RerunPolicy `json:",omitempty"`
	// Stop runs once when a member's daemon stops, after all other commands, whether or not the
	// member held the group.
	Stop []string `json:",omitempty" secret:"arguments"`
}

// A RerunPolicy says when hooks run again although the state of their group has not changed.
type RerunPolicy uint8

const (
	RerunAuto   RerunPolicy = iota // see Hooks.EffectiveRerun
	RerunNever                     // only at an operator's request
	RerunQuorum                    // after the node regains quorum, and after a failed hook is changed
	RerunPeer                      // like RerunQuorum, and on the owner after an unreachable member returns
)

// String returns the policy as written in a configuration file.
func (r RerunPolicy) String() string {
	return enum.Name(r+1, "rerun", "auto", "never", "quorum", "peer")
}

// cloudAddressHook is the file name of the shipped hook that moves a cloud address. A host that
// was unreachable may have taken the address in the meantime, so the hook depends on RerunPeer.
const cloudAddressHook = "cloud-address"

// EffectiveRerun returns h.Rerun with RerunAuto resolved: to RerunPeer if the Active command names
// the shipped program cloud-address, and to RerunQuorum otherwise.
func (h Hooks) EffectiveRerun() RerunPolicy {
	if h.Rerun != RerunAuto {
		return h.Rerun
	}
	if h.runsCloudAddress() {
		return RerunPeer
	}
	return RerunQuorum
}

// AllowsRetry reports whether a failed Active command that has been retried n times runs again.
// Clients cannot reach a VIP until cloud-address has succeeded, so by default it has no limit.
func (h Hooks) AllowsRetry(n int) bool {
	isUnlimited := h.Retries == 0 && h.Rerun != RerunNever && h.runsCloudAddress()
	return isUnlimited || n < h.Retries
}

func (h Hooks) runsCloudAddress() bool {
	// The program may follow a wrapper, such as env.
	return slices.ContainsFunc(h.Active, func(arg string) bool { return strings.HasSuffix("/"+arg, "/"+cloudAddressHook) })
}

// Any reports whether at least one hook is set.
func (h Hooks) Any() bool {
	return len(h.BeforeActive)+len(h.Active)+len(h.Backup)+len(h.Fault)+len(h.Stop) > 0
}

// forEach calls fn with the configuration key and argv of each hook that is set.
func (h Hooks) forEach(fn func(key string, argv []string)) {
	keys := []string{"before_active", "active", "backup", "fault", "stop"}
	for i, argv := range [][]string{h.BeforeActive, h.Active, h.Backup, h.Fault, h.Stop} {
		if len(argv) > 0 {
			fn(keys[i], argv)
		}
	}
}

// HasBeforeActive reports whether a before_active hook, the group's own or the cluster-wide one,
// applies to g.
func (d *Document) HasBeforeActive(g *Group) bool {
	return len(g.Hooks.BeforeActive)+len(d.Hooks.BeforeActive) > 0
}

// validate reports problems with the hooks' commands and settings.
func (h Hooks) validate(s section) {
	h.forEach(s.checkArgv)
	if h.Any() {
		checkRange(s, "timeout", h.Timeout, minTimeout, maxDelay)
	}
	checkRange(s, "retries", h.Retries, 0, maxHookRetries)
	checkEnum(s, "rerun", h.Rerun, 0, RerunPeer)
}

// validateBeforeActive rejects the settings of group g, whose section is s, that cannot work with a
// before_active hook.
func (d *Document) validateBeforeActive(s section, g *Group) {
	const problem = "cannot be combined with a before_active hook, which waits until the service has stopped on " +
		"the previous owner"
	switch {
	case !d.HasBeforeActive(g):
	case g.KeepOnFailover > 0: // implies keep_connections
		s.addProblem("keep_connections_on_failover", g.KeepOnFailover, problem)
	case g.KeepFor > 0:
		s.addProblem("keep_connections", g.KeepFor, problem)
	}
}
