package agent

import (
	"errors"
	"fmt"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/clock"
	"github.com/quorate/quorate/internal/util/slicesx"
	"github.com/quorate/quorate/vipctl"
)

// lifetime returns the address lifetime to give to the kernel. If the BPF fence enforces the lease,
// it is the constant backstopLifetime. Otherwise it is a whole number of seconds that expires
// before the lease deadline even if the clock is being slewed, or zero if too little time is left.
func (a *Agent) lifetime(until election.Instant) time.Duration {
	if !a.cfg.Core.LifetimeFence {
		return backstopLifetime
	}
	return clock.ShortenForSlew(until.Sub(a.cfg.Now())).Truncate(time.Second)
}

// install adds addresses, routes and rules to the host. If address lifetimes enforce the lease
// ("fence: lifetime"), it recomputes the lifetime for each address, because the kernel counts from
// the moment at which it processes that address.
func (a *Agent) install(r core.Resources, until election.Instant) error {
	if r.IsEmpty() {
		return nil
	}
	parts := []core.Resources{r}
	if a.cfg.Core.LifetimeFence {
		parts = parts[:0]
		for _, p := range r.Addrs {
			parts = append(parts, core.Resources{Addrs: []vipctl.Address{p}})
		}
		parts = append(parts, core.Resources{RoutesAndRules: r.RoutesAndRules})
	}
	for _, part := range parts {
		lifetime := a.lifetime(until)
		if lifetime <= 0 {
			return fmt.Errorf("add %v: the lease has expired", r.Addrs)
		}
		if part.IsEmpty() {
			continue
		}
		if err := a.cfg.Host.Install(part, lifetime); err != nil {
			return err
		}
	}
	return nil
}

// A hostOp is a request to add or remove addresses, routes and rules (core.Ensure), plus a time by
// which all earlier updates of the fence were complete.
type hostOp struct {
	core.Ensure
	fenceWrittenAt election.Instant
}

// isRemoveOnly reports whether the operation installs nothing.
func (op hostOp) isRemoveOnly() bool { return op.Resources.IsEmpty() }

// isAddrsOnly reports whether the operation involves no routes or rules. Only such operations can
// be merged, because the interface of a route can depend on the addresses of its group.
func (op hostOp) isAddrsOnly() bool { return len(op.RoutesAndRules)+len(op.Remove.RoutesAndRules) == 0 }

// runHostOps executes a batch, merging its address-only operations into one. If the merged
// operation fails, each operation is retried separately.
func (a *Agent) runHostOps(ops []hostOp) {
	merged := core.Ensure{RelayFor: ops[0].RelayFor}
	canMerge := func(op hostOp) bool { return op.isAddrsOnly() && op.RelayFor == merged.RelayFor }
	for _, op := range ops {
		if canMerge(op) {
			merged.Addrs = append(merged.Addrs, op.Addrs...)
			merged.Remove.Addrs = append(merged.Remove.Addrs, op.Remove.Addrs...)
		}
	}
	// Do not merge: each group's address lifetime depends on its own lease deadline.
	separately := a.cfg.Core.LifetimeFence
	if ops[0].isRemoveOnly() {
		// Do not merge: a standalone node resets each group's connections before the removal.
		separately = a.cfg.Standalone != nil
	}
	mergedOK := len(ops) > 1 && !separately && a.ensure(hostOp{Ensure: merged}).Err == nil
	for _, op := range ops {
		if mergedOK && canMerge(op) {
			a.postEnsureResult(op, core.EnsureResult{Removed: op.Remove})
			continue
		}
		a.postEnsureResult(op, a.ensure(op))
	}
	// Setting up the connection relay (keep_connections) can be slow, so it runs last. Otherwise it
	// would delay the results above, which the core needs before it announces the VIPs.
	op, relays := slicesx.Find(ops, func(op hostOp) bool { return op.RelayFor > 0 && len(op.Addrs) > 0 })
	if relays && a.cfg.Relay != nil {
		a.warnIfRelayFailed(op.Group, a.cfg.Relay.Prepare())
	}
}

// ensure removes the unwanted resources of an operation and then installs the wanted ones.
func (a *Agent) ensure(op hostOp) (res core.EnsureResult) {
	removed := core.ZonedAddrs(op.Remove.Addrs)
	// A standalone node has no fence, so it must reset TCP connections before it removes the
	// addresses.
	if a.cfg.Standalone != nil && op.ResetConns && len(removed) > 0 {
		a.warnIfResetFailed(op.Group, a.cfg.Host.ResetConnections(removed, standaloneResetTimeout))
	}
	if op.RelayFor > 0 && op.isRemoveOnly() && len(removed) > 0 {
		err := a.cfg.Relay.RetainConns(op.Remove.Addrs, op.RelayFor)
		a.warnIfRelayFailed(op.Group, err)
		if err != nil {
			defer a.cleanUpDeparted(op.Group, removed)
		}
	}
	if !op.Remove.IsEmpty() {
		res.Err = a.cfg.Host.Remove(op.Remove)
	}
	if res.Err == nil {
		res.Removed = op.Remove
	}
	res.Err = errors.Join(res.Err, a.install(op.Resources, op.Until))
	if a.cfg.Relay != nil && len(op.Addrs) > 0 && res.Err == nil {
		a.warnIfRelayFailed(op.Group, a.cfg.Relay.Reclaim(op.Addrs))
	}
	return res
}

// warnIfRelayFailed logs a warning if err is not nil.
func (a *Agent) warnIfRelayFailed(group string, err error) {
	if err != nil {
		a.warn("keep "+group, "failed to keep open connections (keep_connections)", "group", group, "error", err)
	}
}

// postEnsureResult reports the result of a host operation to the core. If the operation removed a
// group's VIPs, which the fence already blocks, the report is delayed until this node's queued
// announcements have been sent or dropped. Otherwise one of them could arrive after the next
// owner's announcements.
func (a *Agent) postEnsureResult(op hostOp, res core.EnsureResult) {
	res.Group = op.Group
	res.Gen = op.Gen
	res.FenceClosedAt = op.fenceWrittenAt
	if op.ResetConns && res.Err == nil && a.cfg.Standalone == nil {
		a.cleanUpDeparted(op.Group, core.ZonedAddrs(op.Remove.Addrs))
	}
	if !op.isRemoveOnly() || op.Group == "" {
		a.Post(res)
		return
	}
	a.postAfterLANFlush(res)
}

// postAfterLANFlush posts ev to the event loop once all announcements that are now queued for the
// LAN have been sent or dropped.
//
//quorate:rule flush-announcements-before-release
func (a *Agent) postAfterLANFlush(ev core.Event) { a.cfg.Executor.SubmitLAN(func() { a.Post(ev) }) }
