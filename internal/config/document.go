package config

import (
	"context"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"net/url"
	"slices"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/config/values"
	"github.com/quorate/quorate/internal/config/yamlfile"
	"github.com/quorate/quorate/internal/util/slicesx"
)

// Problem is an error or warning about a cluster configuration. It has no file position, because
// the configuration need not come from a file.
type Problem struct {
	Code  string // kind of problem, such as CodeNoSubnet; empty for most
	Path  string // key path, such as vips.web.on_quorum_loss
	Text  string // description of the problem
	Value string // offending value; empty if there is none to show
	Hint  string // how to fix the problem
}

// String formats the path, description, value and hint on one line.
func (p Problem) String() string {
	e := Error{Text: p.Text, Value: p.Value, Hint: p.Hint, Path: p.Path}
	return e.Error()
}

// checkDocumentOnly validates a file from which only the cluster configuration is used.
func (c *checker) checkDocumentOnly() {
	if c.cfg.Election == ElectVRRP {
		c.reject(c.root.child("election"), "standalone VRRP routers have no cluster configuration",
			"edit vips in the configuration file of each router")
		return
	}
	c.checkTiming()
	c.cfg.Lease = 0 // each node sets its own lease, so it is not part of the cluster configuration
	for _, p := range SizeProblems(&c.cfg.Document) {
		c.reject(c.root.child(p.Path), p.Text, p.Hint)
	}
	c.checkDocument()
}

// Size limits of a cluster. With more groups, exchanging the group lists between nodes would take
// so long that leases could expire. The address limit is the capacity of one host's fence, because
// the last surviving node holds every VIP. A node that has a larger configuration from an earlier
// version keeps running with it.
const (
	MaxGroups    = 2000
	maxAddresses = 4096
)

// SizeProblems returns a problem for each limit on the number of groups or addresses that doc
// exceeds.
func SizeProblems(doc *fsm.Document) (out []Problem) {
	if groups := len(doc.Groups); groups > MaxGroups {
		out = append(out, Problem{
			Path: "vips",
			Text: fmt.Sprintf("has %d groups, but a cluster supports at most %d", groups, MaxGroups),
			Hint: "merge groups whose VIPs can move together, or move some groups to another cluster",
		})
	}
	if addresses := len(doc.Addrs()) + countVirtualMACs(doc); addresses > maxAddresses {
		out = append(out, Problem{
			Path: "vips",
			Hint: "move some groups to another cluster",
			Text: fmt.Sprintf("has %d addresses including virtual MAC addresses, but the fence supports at most %d per host",
				addresses, maxAddresses),
		})
	}
	return out
}

// countVirtualMACs returns the number of distinct virtual router MAC addresses in doc. Like VIPs,
// they take up entries in the fence.
func countVirtualMACs(doc *fsm.Document) int {
	all := map[string]bool{}
	for _, g := range doc.Groups {
		for _, a := range g.Addresses {
			if g.VMAC {
				all[fmt.Sprint(g.VRRP.ID, a.Addr().Is6())] = true
			}
		}
	}
	return len(all)
}

// checkDocument validates the cluster-wide part of the file: health checks, hooks and groups.
func (c *checker) checkDocument() {
	doc := &c.cfg.Document
	c.resolveDependentKeys()
	c.checkDocumentRules()
	c.checkHooks(c.root.child("hooks"), &doc.Hooks)
	c.checkGroups()
	if !c.HasErrors() && !c.IsDone() { // the warnings of an invalid file are not shown
		c.warnAll(allWarnings(*doc))
	}
}

// ErrorFor converts a problem into an error that carries the position of the problem's key in the
// configuration file.
func (c *Config) ErrorFor(p Problem) *Error {
	return c.file.Error(c.byPath.pos(p.Path), p.Path, p.Text, p.Value, p.Hint)
}

// ParseDocument parses the cluster configuration from a complete configuration file, or from a file
// that contains only vips, checks and hooks. It also validates the lease and fence keys, because
// they determine MaxHold. It ignores the other node-local keys. It does not verify that the advert
// interval is long enough: that depends on each node's lease and is left to
// AdvertIntervalWarnings.
//
// The name is used only in messages. The returned error wraps one *Error per problem. The revision
// of the result is zero.
func ParseDocument(name string, b []byte) (fsm.Document, error) {
	doc, _, err := ParseDocumentWithPositions(context.Background(), name, b)
	return doc, err
}

// ParsePart is like ParseDocumentWithPositions, but assigns the parsed groups and health checks to
// part, a named subset of the cluster configuration that can be replaced on its own (see
// fsm.Document.WithPart). A named part must not have top-level hooks.
func ParsePart(
	ctx context.Context, part, name string, b []byte,
) (doc fsm.Document, locate Locator, err error) {
	if text, hint := values.CheckName(part); part != "" && text != "" {
		return doc, nil, fmt.Errorf("part %q: the name %s: %s", part, text, hint)
	}
	if doc, locate, err = ParseDocumentWithPositions(ctx, name, b); err != nil {
		return doc, nil, err
	}
	if part != "" && doc.Hooks.Any() {
		return doc, nil, fmt.Errorf("hooks: top-level hooks run for the groups of every part: move them into the "+
			"groups of part %s, or apply them without --part", part)
	}
	doc.Part = part
	for i := range doc.Groups {
		doc.Groups[i].Part = part
	}
	for i := range doc.Checks {
		doc.Checks[i].Part = part
	}
	return doc, locate, nil
}

// A Locator returns the position of a key in a file as FILE:LINE:COLUMN, or "" if it is unknown.
type Locator func(path string) string

// ParseDocumentWithPositions is like ParseDocument, and also returns a Locator for the file. It
// stops early, and returns the context's error, if ctx is done.
func ParseDocumentWithPositions(
	ctx context.Context, name string, b []byte,
) (doc fsm.Document, locate Locator, err error) {
	r := &yamlfile.Report{
		File:          yamlfile.File{Name: name},
		EmptyFileHint: "add vips with at least one group",
		Cancelled:     ctx.Err,
	}
	cfg, err := parseAndCheck(r, b, Host{}, true)
	if err != nil {
		return doc, nil, err
	}
	return cfg.Document, func(path string) string {
		if pos := cfg.byPath.pos(path); pos.Line > 0 {
			return fmt.Sprintf("%s:%d:%d", name, pos.Line, pos.Column)
		}
		return ""
	}, nil
}

// Warnings returns the settings in doc that are valid but probably unintended, such as those that
// give up the single-owner guarantee or have no effect. It is a pure function. After maxNotes
// warnings, a last one counts the rest.
func Warnings(doc fsm.Document) []Problem {
	all := allWarnings(doc)
	if len(all) <= maxNotes {
		return all
	}
	return append(slices.Clone(all[:maxNotes]), omittedNotes(len(all)-maxNotes, "warnings"))
}

func allWarnings(doc fsm.Document) []Problem {
	used := map[string]bool{}
	for _, g := range doc.Groups {
		for _, name := range g.Checks {
			used[name] = true
		}
	}
	out := pasteWarnings(Config{Document: doc})
	targets := map[string]netip.Addr{}
	for _, k := range doc.Checks {
		if !k.OwnerOnly { // the owner may probe its own VIP
			targets[k.Name] = healthCheckTarget(k)
		}
		path := "checks." + k.Name
		if !used[k.Name] {
			out = append(out, Problem{
				Path: path,
				Text: "no group uses this health check, so it has no effect",
				Hint: "add checks: [" + k.Name + "] to a group, or remove the health check",
			})
		}
		if k.Timeout > k.Interval {
			out = append(out, Problem{
				Path:  path + ".timeout",
				Value: FormatDuration(k.Timeout),
				Text: fmt.Sprintf("raises the detection time to %s, because runs do not overlap and the timeout "+
					"is longer than the interval (%s)", FormatDuration(k.DetectionTime()), FormatDuration(k.Interval)),
				Hint: "use less than " + FormatDuration(k.Interval) + ", or increase the interval",
			})
		}
	}
	for _, g := range doc.Groups {
		vips := slicesx.Set(g.Addrs())
		for _, name := range g.Checks {
			if addr := targets[name]; vips[addr] {
				out = append(out, Problem{
					Path:  "checks." + name,
					Value: addr.String(),
					Text: "probes a VIP of group " + g.Name + ", so every node tests the owner's service instead of " +
						"its own, and all nodes fail together",
					Hint: "use 127.0.0.1 or another address that is local on every host",
				})
			}
		}
		out = append(out, groupWarnings(g)...)
		out = append(out, stopHookWarnings(&doc, &g)...)
	}
	return append(out, priorityWarnings(doc)...)
}

// healthCheckTarget returns the IP address that a health check probes. It returns the zero Addr if
// the check probes a host name or does not use the network.
func healthCheckTarget(k fsm.Check) netip.Addr {
	host, _, err := net.SplitHostPort(k.TCP)
	if err != nil {
		host = k.ICMP
	}
	if k.HTTP != nil {
		if u, err := url.Parse(k.HTTP.URL); err == nil {
			host = u.Hostname()
		}
	}
	addr, _ := netip.ParseAddr(host) // a host name yields the zero Addr
	return addr.Unmap()
}

func groupWarnings(g fsm.Group) []Problem {
	var out []Problem
	warn := func(key, text, value, hint string) {
		out = append(out, Problem{Path: "vips." + g.Name + "." + key, Text: text, Value: value, Hint: hint})
	}
	if g.OnQuorumLoss == fsm.QuorumLossHold {
		warn("on_quorum_loss", "ALLOWS SPLIT BRAIN for this group: a partitioned owner keeps its VIPs without a lease "+
			"while the majority assigns the group to another node, so two hosts hold the VIPs and each receives "+
			"some of the connections", g.OnQuorumLoss.String(),
			"use release or omit the key, unless two owners are better than none for this service")
	}
	if g.Placement < fsm.PlacementPriority || g.Placement == fsm.PlacementSpread {
		for _, name := range slices.Sorted(maps.Keys(g.Priority)) {
			if g.Priority[name] != 0 {
				warn("priority", fmt.Sprintf("has no effect with placement: %s, except that priority 0 excludes a node",
					max(g.Placement, fsm.PlacementLeader)), "",
					"set placement: priority, or list only the nodes with priority 0")
				break
			}
		}
	}
	if g.Weight > 1 && g.Placement != fsm.PlacementSpread {
		warn("weight", "has no effect without placement: spread", fmt.Sprint(g.Weight),
			"set placement: spread, or remove the key")
	}
	if g.WhenAllFail == fsm.AllFailRelease && len(g.Checks) == 0 && len(g.TrackInterfaces) == 0 {
		warn("when_all_fail", "has no effect, because the group has no checks or track_interfaces",
			g.WhenAllFail.String(),
			"add a health check or a tracked interface, or remove the key")
	}
	for _, t := range g.TrackInterfaces {
		if t.Interface == g.Interface {
			out = append(out, Problem{
				Path:  trackPath(g.Name, t.Interface),
				Value: t.Interface,
				Hint:  "remove it",
				Text:  "is the group's own interface, which is always tracked",
			})
		}
	}
	return out
}

// CheckDocument validates a cluster configuration against the network interfaces and the local
// configuration, cfg, of a member that may own its groups. It is a pure function.
func CheckDocument(cfg *Config, doc fsm.Document, links []Link) []Problem {
	h := &hostChecker{cfg: cfg, links: WithoutVIPs(doc, links), groups: doc.Groups}
	used := map[virtualRouterKey]string{}
	for _, g := range doc.Groups {
		// This host never owns the group, so it needs no interface for it.
		if g.Excludes(cfg.Node) {
			for _, a := range g.Addresses {
				h.checkStaticVIP(g, a)
			}
			continue
		}
		h.checkGroup(g, used)
		h.checkPermanent(g)
		if g.KeepOnFailover > 0 && cfg.Fence == Lifetime {
			h.addCoded(CodeNeedsBPFFence, "vips."+g.Name+".keep_connections_on_failover",
				"cannot be used on a node with fence: lifetime, which cannot relay connections",
				"", "remove the key, use fence: bpf, or give this node priority 0")
		}
	}
	return h.problems
}
