package main

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"os"
	"regexp"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/quorate/quorate/internal/api"
	"github.com/quorate/quorate/internal/nodestatus"
)

const maxPeers = 7 // the most peers that can form a cluster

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
	if text := strings.Join(addrs, ","); text != c.publishedPeers {
		if err := c.applyObject(ctx, corev1.SchemeGroupVersion.WithResource("configmaps"), "ConfigMap",
			membersConfigMap, jsonObject{}, "data", jsonObject{"peers": text}); err != nil {
			return err
		}
		c.publishedPeers = text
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

// peersPattern matches the peers list of a configuration file, written on one line or on several.
// hostPortPattern matches one address in that list.
var (
	peersPattern    = regexp.MustCompile(`(?m)^peers:.*(?:\n(?:[ \t\]]|- ).*)*`)
	hostPortPattern = regexp.MustCompile(`(?:\[[\da-fA-F:.]+\]|[\w.-]+):\d+`)
)

// writeDaemonConfig writes the configuration file for this host's daemon to outFile. It copies the
// cluster's shared templateFile and, if membersFile exists, replaces the peers with this host and
// the current members. A new host can therefore find the cluster even after all of the original
// nodes are gone.
func writeDaemonConfig(templateFile, membersFile, outFile string) error {
	text, err := os.ReadFile(templateFile)
	if err != nil {
		return err
	}
	peers := hostPortPattern.FindAllString(string(peersPattern.Find(text)), -1)
	if peers == nil {
		return fmt.Errorf("%s must have a line such as peers: [10.0.0.21:7960, 10.0.0.22:7960, 10.0.0.23:7960]",
			templateFile)
	}
	_, port, _ := net.SplitHostPort(peers[0])
	self := net.JoinHostPort(os.Getenv("HOST_IP"), port)
	if text, err := os.ReadFile(membersFile); err == nil {
		others := slices.DeleteFunc(strings.Split(string(text), ","), func(p string) bool { return p == self })
		peers = append([]string{self}, others[:min(len(others), maxPeers-1)]...)
	} else if !slices.Contains(peers, self) {
		return fmt.Errorf("%s is not one of the nodes that form the cluster (%s): it joins when they have",
			self, strings.Join(peers, ", "))
	}
	peersLine := `peers: ["` + strings.Join(peers, `", "`) + `"]`
	return os.WriteFile(outFile, peersPattern.ReplaceAll(text, []byte(peersLine)), 0o600)
}
