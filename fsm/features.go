package fsm

import (
	"fmt"
	"slices"
)

// A gatedSetting is a setting of the cluster configuration that requires a minimum format version.
type gatedSetting struct {
	gate  Gate
	usage string // completes a sentence whose subject is the result of firstUser
	// firstUser names the first group, health check or set of hooks that has the feature. It returns
	// "" if there is none.
	firstUser func(Document) string
}

var gatedSettings = []gatedSetting{
	{gateBGP, "uses announce: bgp", firstGroup(Group.UsesBGP)},
	{gateSharedLinkLocal, "shares a link-local address with a group on another link", firstSharedLinkLocal},
	{gateKeepConnections, "uses keep_connections", firstGroup(func(g Group) bool { return g.KeepFor > 0 })},
	{gateKeepOnFailover, "uses keep_connections_on_failover",
		firstGroup(func(g Group) bool { return g.KeepOnFailover > 0 })},
	{gateHookRetries, "uses retries for hooks", firstHooks(func(h Hooks) bool { return h.Retries > 0 })},
	{gateCheckModes, "uses selects_role or owner_only",
		firstCheck(func(c Check) bool { return c.SelectsRole || c.OwnerOnly })},
	{gateBeforeActiveHook, "uses a before_active hook",
		firstHooks(func(h Hooks) bool { return len(h.BeforeActive) > 0 })},
	{gateHookRerun, "uses rerun for hooks", firstHooks(func(h Hooks) bool { return h.Rerun != RerunAuto })},
	{gateKeepChildren, "uses keep_children",
		firstCheck(func(c Check) bool { return c.Command != nil && c.Command.KeepChildren })},
	{gatePermanentAddresses, "has a permanent address", firstGroup(Group.hasPermanentAddress)},
	{gateAdvertInterface, "uses vrrp.interface", firstGroup(func(g Group) bool { return g.VRRP.Interface != "" })},
	{gateFullWeights, "uses selects_role with a weight",
		firstCheck(func(c Check) bool { return c.SelectsRole && c.Weight != 0 })},
	{gateDaemonStopHook, "uses a stop hook", firstHooks(func(h Hooks) bool { return len(h.Stop) > 0 })},
}

// checkFeatureLevels rejects a configuration that uses a feature newer than the cluster's format
// version, because some nodes might not support it. A feature that the current configuration already
// uses is allowed: the cluster was formed with it, so all nodes support it.
func (s *State) checkFeatureLevels(d Document) error {
	for _, f := range gatedSettings {
		if f.gate.In(s.Level) || !s.Formed() {
			continue
		}
		if user := f.firstUser(d); user != "" && f.firstUser(s.Document) == "" {
			return fmt.Errorf("%w: %s %s, which requires cluster format version %d, but the cluster is at "+
				"version %d: %w", ErrBadDocument, user, f.usage, f.gate.Level(), s.Level, ErrLevelTooLow)
		}
	}
	return nil
}

func firstGroup(match func(Group) bool) func(Document) string {
	return func(d Document) string {
		if i := slices.IndexFunc(d.Groups, match); i >= 0 {
			return fmt.Sprintf("group %q", d.Groups[i].Name)
		}
		return ""
	}
}

func firstCheck(match func(Check) bool) func(Document) string {
	return func(d Document) string {
		if i := slices.IndexFunc(d.Checks, match); i >= 0 {
			return fmt.Sprintf("health check %q", d.Checks[i].Name)
		}
		return ""
	}
}

func firstHooks(match func(Hooks) bool) func(Document) string {
	return func(d Document) string {
		if match(d.Hooks) {
			return "the top-level key hooks"
		}
		return firstGroup(func(g Group) bool { return match(g.Hooks) })(d)
	}
}

// firstSharedLinkLocal names the first group that shares a link-local address with an earlier one.
func firstSharedLinkLocal(d Document) string {
	for i, first := range d.linkLocalRoots() {
		if i != first {
			return fmt.Sprintf("group %q", d.Groups[i].Name)
		}
	}
	return ""
}

func (g Group) hasPermanentAddress() bool {
	for _, spec := range g.Specs {
		if spec.Permanent {
			return true
		}
	}
	return false
}
