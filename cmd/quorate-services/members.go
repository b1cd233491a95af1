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

const mostPeers = 7 // that a configuration may name

// departed returns where the cluster's nodes are, and those that are not heard and that Kubernetes does not have. If it does not have one
// that runs, perhaps none can be found there by its name or address, and so none has departed.
func departed(st core.Status, nodes map[string]*corev1.Node) (at []string, gone []core.MemberStatus) {
	strange := false
	for _, m := range st.Members {
		if n := nodes[m.Name]; n != nil {
			at = append(at, m.Address)
			if n.Name == "" {
				gone, strange = append(gone, m), strange || m.Alive
			}
		}
	}
	if strange {
		return at, nil
	}
	return at, gone
}

// members notes where the cluster's nodes are, for those that join, and removes those that have departed. The daemon refuses that if the
// rest would have no quorum.
func (c *controller) members(ctx context.Context, st core.Status) error {
	if !c.follow {
		return nil
	}
	at, gone := departed(st, c.nodesOf(st))
	gone = slices.DeleteFunc(gone, func(m core.MemberStatus) bool { return c.refused[m.Instance].why != "" })
	if text := strings.Join(at, ","); text != c.peers {
		if err := c.put(ctx, corev1.SchemeGroupVersion.WithResource("configmaps"), "ConfigMap", "quorate-members", object{}, "data", object{"peers": text}); err != nil {
			return err
		}
		c.peers = text
	}
	if len(gone) == 0 {
		return nil
	}
	all, err := c.kube.CoreV1().Nodes().List(ctx, metav1.ListOptions{}) // what the informer knows may be old
	if err != nil {
		return err
	}
	for _, m := range gone {
		if slices.ContainsFunc(all.Items, func(n corev1.Node) bool { return isNode(m, &n) }) {
			continue
		}
		_, err := c.daemon.Remove(ctx, api.NodeRequest{Node: m.Name})
		slog.Info("a node that Kubernetes does not have any more is removed", "node", m.Name, "error", err)
		c.refused[m.Instance] = refusal{"was tried", time.Now().Add(again)}
	}
	return nil
}

// announced keeps a ServiceL2Status of MetalLB's for each Service that a node answers for. What it says cannot be changed, only replaced.
func (c *controller) announced(ctx context.Context, pl *plan) error {
	const plural = "servicel2statuses"
	have, of := map[string]bool{}, metallb.WithResource(plural)
	for _, o := range c.theirs[plural] {
		have[o.GetName()] = o.GetNamespace() == c.namespace
	}
	var g errgroup.Group
	g.SetLimit(atOnce)
	left := 50 // for one turn, so that new Services do not wait for this
	for _, cl := range pl.claims {
		name := strings.ToLower("l2-" + cl.mark[strings.LastIndex(cl.mark, "-")+1:] + "-" + cl.owner)
		if there := have[name]; cl.owner == "" || there || c.theirs[plural] == nil {
			delete(have, name)
			continue
		}
		if left--; left < 0 {
			continue
		}
		g.Go(func() error {
			return c.put(ctx, of, "ServiceL2Status", name,
				object{"metallb.io/node": cl.owner, "metallb.io/service-name": cl.svc.Name, "metallb.io/service-namespace": cl.svc.Namespace},
				"status", object{"node": cl.owner, "serviceName": cl.svc.Name, "serviceNamespace": cl.svc.Namespace})
		})
	}
	for name, ours := range have {
		if ours {
			_ = c.dynamic.Resource(of).Namespace(c.namespace).Delete(ctx, name, metav1.DeleteOptions{}) // the next time
		}
	}
	return g.Wait()
}

// peersOf finds the part of a configuration that names the nodes, in one line or in several, and address finds where one of them is.
var (
	peersOf = regexp.MustCompile(`(?m)^peers:.*(?:\n(?:[ \t\]]|- ).*)*`)
	address = regexp.MustCompile(`(?:\[[\da-fA-F:.]+\]|[\w.-]+):\d+`)
)

// configure writes the configuration of this host's daemon. It is that of the cluster, with this host among its peers, and with the
// nodes that the cluster has by now. So a new host finds it when all that formed it are gone.
func configure(from, known, to string) error {
	text, err := os.ReadFile(from)
	if err != nil {
		return err
	}
	peers := address.FindAllString(string(peersOf.Find(text)), -1)
	if peers == nil {
		return fmt.Errorf("%s must have a line such as peers: [10.0.0.21:7960, 10.0.0.22:7960, 10.0.0.23:7960]", from)
	}
	_, port, _ := net.SplitHostPort(peers[0])
	own := net.JoinHostPort(os.Getenv("HOST_IP"), port)
	if text, err := os.ReadFile(known); err == nil {
		others := slices.DeleteFunc(strings.Split(string(text), ","), func(p string) bool { return p == own })
		peers = append([]string{own}, others[:min(len(others), mostPeers-1)]...)
	} else if !slices.Contains(peers, own) {
		return fmt.Errorf("%s is not one of the nodes that form the cluster (%s): it joins when they have", own, strings.Join(peers, ", "))
	}
	return os.WriteFile(to, peersOf.ReplaceAll(text, []byte(`peers: ["`+strings.Join(peers, `", "`)+`"]`)), 0o600)
}
