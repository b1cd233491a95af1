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

	"golang.org/x/sync/errgroup"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/api"
)

const maxPeers = 7 // that a configuration may name

// departed returns where the cluster's nodes are, and those that are not heard and that Kubernetes does not have. If it does not have one
// that runs, perhaps none can be found there by its name or address, and so none has departed.
func findDepartedMembers(st core.Status, nodes map[string]*corev1.Node) (addrs []string, gone []core.MemberStatus) {
	unmatchedAlive := false
	for _, m := range st.Members {
		if n := nodes[m.Name]; n != nil {
			addrs = append(addrs, m.Address)
			if n.Name == "" {
				gone, unmatchedAlive = append(gone, m), unmatchedAlive || m.Alive
			}
		}
	}
	if unmatchedAlive {
		return addrs, nil
	}
	return addrs, gone
}

// members notes where the cluster's nodes are, for those that join, and removes those that have departed. The daemon refuses that if the
// rest would have no quorum.
func (c *controller) syncMembers(ctx context.Context, st core.Status) error {
	if !c.syncNodes {
		return nil
	}
	addrs, gone := findDepartedMembers(st, c.nodesByMemberName(st))
	gone = slices.DeleteFunc(gone, func(m core.MemberStatus) bool { return c.refusals[m.Instance].reason != "" })
	if text := strings.Join(addrs, ","); text != c.publishedPeers {
		if err := c.applyObject(ctx, corev1.SchemeGroupVersion.WithResource("configmaps"), "ConfigMap", "quorate-members", jsonObject{}, "data", jsonObject{"peers": text}); err != nil {
			return err
		}
		c.publishedPeers = text
	}
	if len(gone) == 0 {
		return nil
	}
	all, err := c.kube.CoreV1().Nodes().List(ctx, metav1.ListOptions{}) // what the informer knows may be old
	if err != nil {
		return err
	}
	for _, m := range gone {
		if slices.ContainsFunc(all.Items, func(n corev1.Node) bool { return memberMatchesNode(m, &n) }) {
			continue
		}
		_, err := c.daemon.Remove(ctx, api.NodeRequest{Node: m.Name})
		slog.Info("a node that Kubernetes does not have any more is removed", "node", m.Name, "error", err)
		c.refusals[m.Instance] = refusal{"was tried", time.Now().Add(retryInterval)}
	}
	return nil
}

// announced keeps a ServiceL2Status of MetalLB's for each Service that a node answers for. What it says cannot be changed, only replaced.
func (c *controller) syncL2Statuses(ctx context.Context, pl *plan) error {
	const plural = "servicel2statuses"
	existing, resource := map[string]bool{}, metalLBGroupVersion.WithResource(plural)
	for _, o := range c.metalLBObjects[plural] {
		existing[o.GetName()] = o.GetNamespace() == c.namespace
	}
	var g errgroup.Group
	g.SetLimit(maxConcurrentWrites)
	budget := 50 // for one turn, so that new Services do not wait for this
	for _, cl := range pl.claims {
		name := strings.ToLower("l2-" + cl.groupPrefix[strings.LastIndex(cl.groupPrefix, "-")+1:] + "-" + cl.owner)
		if exists := existing[name]; cl.owner == "" || exists || c.metalLBObjects[plural] == nil {
			delete(existing, name)
			continue
		}
		if budget--; budget < 0 {
			continue
		}
		g.Go(func() error {
			return c.applyObject(ctx, resource, "ServiceL2Status", name,
				jsonObject{"metallb.io/node": cl.owner, "metallb.io/service-name": cl.svc.Name, "metallb.io/service-namespace": cl.svc.Namespace},
				"status", jsonObject{"node": cl.owner, "serviceName": cl.svc.Name, "serviceNamespace": cl.svc.Namespace})
		})
	}
	for name, owned := range existing {
		if owned {
			_ = c.dynamic.Resource(resource).Namespace(c.namespace).Delete(ctx, name, metav1.DeleteOptions{}) // the next time
		}
	}
	return g.Wait()
}

// peersOf finds the part of a configuration that names the nodes, in one line or in several, and address finds where one of them is.
var (
	peersPattern    = regexp.MustCompile(`(?m)^peers:.*(?:\n(?:[ \t\]]|- ).*)*`)
	hostPortPattern = regexp.MustCompile(`(?:\[[\da-fA-F:.]+\]|[\w.-]+):\d+`)
)

// configure writes the configuration of this host's daemon. It is that of the cluster, with this host among its peers, and with the
// nodes that the cluster has by now. So a new host finds it when all that formed it are gone.
func writeDaemonConfig(templateFile, membersFile, outFile string) error {
	text, err := os.ReadFile(templateFile)
	if err != nil {
		return err
	}
	peers := hostPortPattern.FindAllString(string(peersPattern.Find(text)), -1)
	if peers == nil {
		return fmt.Errorf("%s must have a line such as peers: [10.0.0.21:7960, 10.0.0.22:7960, 10.0.0.23:7960]", templateFile)
	}
	_, port, _ := net.SplitHostPort(peers[0])
	self := net.JoinHostPort(os.Getenv("HOST_IP"), port)
	if text, err := os.ReadFile(membersFile); err == nil {
		others := slices.DeleteFunc(strings.Split(string(text), ","), func(p string) bool { return p == self })
		peers = append([]string{self}, others[:min(len(others), maxPeers-1)]...)
	} else if !slices.Contains(peers, self) {
		return fmt.Errorf("%s is not one of the nodes that form the cluster (%s): it joins when they have", self, strings.Join(peers, ", "))
	}
	return os.WriteFile(outFile, peersPattern.ReplaceAll(text, []byte(`peers: ["`+strings.Join(peers, `", "`)+`"]`)), 0o600)
}
