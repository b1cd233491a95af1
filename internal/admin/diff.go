package admin

import (
	"context"
	"fmt"
	"maps"
	"net/netip"
	"reflect"
	"slices"
	"strings"

	"github.com/aymanbagabas/go-udiff"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/api"
	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/util/humanize"
	"github.com/quorate/quorate/internal/util/slicesx"
)

// Diff returns a unified diff of two cluster configurations, in configuration file syntax. It has
// one hunk for each changed group, health check or set of hooks, and is empty if nothing changed.
func Diff(a, b fsm.Document) string {
	text, _ := diffUnlessDone(context.Background(), a, b) // fails only if the context is done
	return text
}

// diffUnlessDone is like Diff, but gives up when ctx is done. The largest configurations take seconds.
func diffUnlessDone(ctx context.Context, a, b fsm.Document) (string, error) {
	var out strings.Builder
	before := renderSections(ctx, a)
	after := renderSections(ctx, b)
	if err := ctx.Err(); err != nil {
		return "", err
	}
	all := maps.Clone(before)
	maps.Copy(all, after)
	for _, name := range slices.Sorted(maps.Keys(all)) {
		if before[name] != after[name] {
			fmt.Fprintf(&out, "@@ %s @@\n%s", name, diffHunk(before[name], after[name]))
		}
	}
	return out.String(), nil
}

// renderSections renders each section of d as a separate configuration file, keyed by the section's
// path. The result is incomplete if ctx is done.
func renderSections(ctx context.Context, d fsm.Document) map[string]string {
	// MaxHold has no configuration key. It is the longest lease plus grace period of all
	// configuration files applied so far.
	out := map[string]string{"lease": fmt.Sprintf("# maximum lease plus grace period of any node: %s\n", d.MaxHold)}
	for _, g := range d.Groups {
		if ctx.Err() != nil {
			return out
		}
		out["vips."+g.Name] = string(config.RenderGroup(g, d.Checks))
	}
	for _, c := range d.Checks {
		if ctx.Err() != nil {
			return out
		}
		out["checks."+c.Name] = string(config.Render(config.Config{Document: fsm.Document{Checks: []fsm.Check{c}}}))
	}
	if d.Hooks.Any() {
		out["hooks"] = string(config.Render(config.Config{Document: fsm.Document{Hooks: d.Hooks}}))
	}
	return out
}

// diffHunk returns a diff of two different texts with full context. Each line is prefixed with a
// space, - or +.
func diffHunk(a, b string) string {
	// Fails only if the edits belong to a different text.
	text, _ := udiff.ToUnified("", "", a, udiff.Lines(a, b), len(a))
	_, lines, _ := strings.Cut(text, " @@\n")
	return lines
}

// describeEffects returns one line for each group that is added, removed or changed between a and
// b.
func describeEffects(a, b fsm.Document) []string {
	out := []string{}
	for _, g := range a.Groups {
		if _, stays := b.Group(g.Name); !stays {
			out = append(out, fmt.Sprintf("%s: removed, with %s", g.Name, formatPrefixes(g.Addresses)))
		}
	}
	for _, g := range b.Groups {
		old, existed := a.Group(g.Name)
		switch {
		case !existed:
			out = append(out, fmt.Sprintf("%s: added, with %s", g.Name, formatPrefixes(g.Addresses)))
		case !fsm.SameVIPConfig(old, g):
			out = append(out, g.Name+": "+describeBindingChange(old, g)+"; the owner stays and obtains a new lease")
		case !reflect.DeepEqual(old, g):
			out = append(out, g.Name+": its addresses are unchanged")
		}
	}
	return out
}

// removedActiveVIPs returns the VIPs of a that are currently served and are missing from b.
func removedActiveVIPs(a, b fsm.Document, st nodestatus.Status) []string {
	var active []netip.Addr
	for _, g := range a.Groups {
		if api.FindGroup(st, g.Name).Open {
			active = append(active, g.Addrs()...)
		}
	}
	return humanize.Strings(slicesx.Difference(active, b.Addrs()))
}

// describePriorityChanges returns one line for each group whose VRRP priority changes. The line
// notes whether a router outside the cluster would gain or lose the VIPs, based on the adverts that
// this node receives.
func describePriorityChanges(a, b fsm.Document, st nodestatus.Status) (out []string) {
	for _, g := range b.Groups {
		old, existed := a.Group(g.Name)
		bothUseVRRP := existed && old.VRRP.ID != 0 && g.VRRP.ID != 0
		if !bothUseVRRP || old.VRRP.Priority == g.VRRP.Priority {
			continue
		}
		text := fmt.Sprintf("%s: VRRP priority is now %d instead of %d", g.Name, g.VRRP.Priority, old.VRRP.Priority)
		switch rival := outrankingRouter(st, g.Name); {
		case rival != nil && rival.Priority < g.VRRP.Priority:
			text += fmt.Sprintf(", so the cluster takes over the VIPs from external router %s (priority %d)",
				rival.From, rival.Priority)
		case rival == nil && g.VRRP.Priority < old.VRRP.Priority:
			text += fmt.Sprintf("; an external router with a priority above %d will take over the VIPs",
				g.VRRP.Priority)
		}
		out = append(out, text)
	}
	return out
}

// outrankingRouter returns the router outside the cluster that currently holds a group's VIPs, or
// nil if this node sees none.
func outrankingRouter(st nodestatus.Status, group string) *nodestatus.RivalStatus {
	v := api.FindGroup(st, group)
	if v.VRRP == nil {
		return nil
	}
	for _, r := range v.VRRP.Routers {
		if r.Outranked != nil {
			return r.Outranked
		}
	}
	return nil
}

// describeBindingChange describes how the addresses and interface of a group differ between a and
// b.
func describeBindingChange(a, b fsm.Group) string {
	var parts []string
	if removed := slicesx.Difference(a.Addresses, b.Addresses); len(removed) > 0 {
		parts = append(parts, formatPrefixes(removed)+" removed")
	}
	if added := slicesx.Difference(b.Addresses, a.Addresses); len(added) > 0 {
		parts = append(parts, formatPrefixes(added)+" added")
	}
	switch {
	case a.Interface != b.Interface:
		parts = append(parts, "the interface changes")
	case a.VMAC != b.VMAC || b.VMAC && a.VRRP.ID != b.VRRP.ID:
		parts = append(parts, "the MAC address changes")
	case len(parts) == 0 && slices.ContainsFunc(b.Addresses, func(p netip.Prefix) bool {
		return a.AddressSettings(p.Addr()) != b.AddressSettings(p.Addr())
	}):
		parts = append(parts, "the options of an address change")
	case len(parts) == 0:
		parts = append(parts, "the order of its addresses changes")
	}
	return humanize.Join(parts)
}

func formatPrefixes(p []netip.Prefix) string { return humanize.Join(humanize.Strings(p)) }
