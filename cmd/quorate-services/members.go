package main

import (
	"context"
	"log/slog"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/quorate/quorate/cmd/quorate-services/internal/bootstrap"
	"github.com/quorate/quorate/internal/api"
	"github.com/quorate/quorate/internal/nodestatus"
)

// findDepartedMembers returns the node addresses of the members that have not left the DaemonSet,
// and the departed members: those that are both unreachable and unknown to Kubernetes. It reports
// none as departed if a running member is unknown to Kubernetes, because that suggests that members
// cannot be matched to Kubernetes nodes by name or address in this cluster.
func findDepartedMembers(
	st nodestatus.Status, nodes map[string]*corev1.Node,
) (addrs []string, gone []nodestatus.MemberStatus) {
	unmatchedAlive := false
	for _, m := range st.Members {
		n := nodes[m.Name]
		if n == nil {
			continue
		}
		if m.Alive || !isLeaving(m) { // a joining node tries only the first few addresses
			addrs = append(addrs, m.Address)
		}
		if n.Name == "" {
			gone = append(gone, m)
			unmatchedAlive = unmatchedAlive || m.Alive
		}
	}
	if unmatchedAlive {
		return addrs, nil
	}
	return addrs, gone
}

// syncMembers publishes the members' node addresses for joining nodes, and removes departed members
// from the cluster. The daemon refuses a removal that would leave the remaining nodes without a
// quorum.
func (c *controller) syncMembers(ctx context.Context, st nodestatus.Status) error {
	if !c.syncNodes {
		return nil
	}
	addrs, gone := findDepartedMembers(st, c.nodesByMemberName(st))
	gone = slices.DeleteFunc(gone, func(m nodestatus.MemberStatus) bool { return c.refusals[m.Instance].reason != "" })
	if text := strings.Join(addrs, ","); text != c.writer.publishedPeers {
		if err := c.applyObject(ctx, corev1.SchemeGroupVersion.WithResource("configmaps"), "ConfigMap",
			bootstrap.MembersConfigMap, jsonObject{}, "data", jsonObject{"peers": text}); err != nil {
			return err
		}
		c.writer.publishedPeers = text
	}
	if len(gone) == 0 {
		return nil
	}
	// The informer cache may be stale.
	all, err := c.kube.CoreV1().Nodes().List(ctx, metav1.ListOptions{})
	if err != nil {
		return err
	}
	for _, m := range gone {
		if slices.ContainsFunc(all.Items, func(n corev1.Node) bool { return memberMatchesNode(m, &n) }) {
			continue
		}
		_, err := c.daemon.Remove(ctx, api.NodeRequest{Node: m.Name})
		if err != nil {
			slog.Warn("cannot remove a member whose Kubernetes node was deleted; will retry",
				"node", m.Name, "error", err)
		} else {
			slog.Info("removed a member whose Kubernetes node was deleted", "node", m.Name)
		}
		c.refusals[m.Instance] = refusal{"removal was attempted", time.Now().Add(retryInterval)}
	}
	return nil
}
