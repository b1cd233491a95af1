package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/quorate/quorate/internal/api"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/util/slicesx"
)

const maxApplyAttempts = 12 // configurations to try in one reconcile pass

// applyConfig writes this controller's part of the cluster configuration. If a node refuses a VIP,
// applyConfig excludes that combination of VIP, interface and node, and retries.
func (c *controller) applyConfig(
	ctx context.Context, st nodestatus.Status, all []*corev1.Service,
) (pl *plan, err error) {
	for range maxApplyAttempts {
		pl = c.buildPlan(st, all)
		groups := pl.desiredGroups()
		c.logLimited("close the ports of new VIPs in advance", c.closeNewVIPs(ctx, st, groups))
		if len(c.writer.lateMembers) > 0 {
			pl = c.buildPlan(st, all)
			groups = pl.desiredGroups()
		}
		text := pl.renderConfig(groups)
		a, applyErr := c.daemon.Apply(ctx, api.ApplyRequest{
			Name:         "services",
			Part:         c.part,
			Text:         text,
			BaseRevision: st.Revision,
		})
		if applyErr == nil {
			logApplied(a, len(groups))
			c.writer.appliedConfig = text
			c.writer.appliedRevision = a.Revision
			return pl, nil
		}
		err = applyErr
		refused := new(api.Error)
		if !errors.As(err, &refused) {
			break
		}
		if recorded := c.recordRefusals(pl, groups, refused.Keys); !recorded {
			break
		}
	}
	return nil, fmt.Errorf("apply the cluster configuration: %w", err)
}

// logApplied logs an applied configuration.
func logApplied(a api.Applied, vips int) {
	slog.Info("applied cluster configuration", "revision", a.Revision, "vips", vips, "effects", len(a.Effects))
}

// recordRefusals records which nodes refused which VIPs, given the offending keys of a rejected
// configuration. It reports whether any refusal is new, in which case the next plan will differ.
//
// A node that cannot hold a VIP is excluded for that VIP. If no node can hold the VIP, or the VIP
// itself is invalid, the Service is left out of the configuration.
func (c *controller) recordRefusals(pl *plan, all []group, keys []api.KeyError) (learned bool) {
	exclude := func(target any, reason string) bool {
		_, known := c.refusals[target]
		if !known {
			c.refusals[target] = refusal{reason, time.Now().Add(retryInterval)}
			learned = true
		}
		return !known
	}
	for _, e := range keys {
		g, found := slicesx.Find(all, func(g group) bool { return strings.HasPrefix(e.Key+".", "vips."+g.name+".") })
		if !found {
			continue
		}
		if e.Code == "" {
			slog.Warn("the daemon rejected a VIP", "vip", g.addr, "node", e.Node, "error", e.Text)
		}
		reason := pl.explainRejection(g, e)
		rejection := "was rejected by " + cmp.Or(pl.nodeName(e.Node), "the cluster") + ": " + reason
		excludedNode := e.Node != "" && exclude(placementKey{g.addr, g.Interface, e.Node}, reason)
		if !excludedNode && !exclude(g.addr, rejection) {
			// The address is already barred from new allocations, but a Service that has it as its
			// VIP keeps it. Exclude the VIP on all nodes as well.
			exclude(placementKey{addr: g.addr}, rejection)
		}
		if pl.isRefusedEverywhere(g) {
			reason = "was rejected by every node: " + reason
			exclude(g.addr, reason)
			for _, s := range g.services {
				exclude(familyKey{s.UID, g.addr.Is4()}, fmt.Sprintf("VIP %s %s", g.addr, reason))
			}
		}
	}
	return learned
}
