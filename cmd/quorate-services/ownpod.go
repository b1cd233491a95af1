package main

import (
	"context"
	"fmt"
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"

	"github.com/quorate/quorate/cmd/quorate-services/internal/bootstrap"
	"github.com/quorate/quorate/internal/api"
	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/util/loglimit"
	"github.com/quorate/quorate/internal/util/syncx"
)

const (
	ownPodInterval = 2 * time.Second
	// leasePart is an empty part of the cluster configuration. See ownPod.allowLease.
	leasePart = "kubernetes-lease"
)

// An ownPod does for the daemon in this pod what an operator does on a host after a change of the
// node address or of the lease, and before the node is retired (see leave.go).
type ownPod struct {
	name, node    string
	address       netip.Addr   // the node address in the daemon's configuration file
	secondNetwork netip.Prefix // invalid if there is none
	daemon        daemonClient
	hostAddrs     func() ([]netip.Addr, error)
	getNode       func(context.Context, string, metav1.GetOptions) (*corev1.Node, error)
	getPod        func(context.Context, string, metav1.GetOptions) (*corev1.Pod, error)
	getDaemonSet  func(context.Context, string, metav1.GetOptions) (*appsv1.DaemonSet, error)
	deletePod     func(context.Context, string, metav1.DeleteOptions) error
	caches        *kubeAPI // only for the nodes
}

// newOwnPod returns nil if this program does not run in a pod of the DaemonSet.
func (c *controller) newOwnPod(cfg *rest.Config, socket string) (*ownPod, error) {
	text, _ := os.ReadFile(filepath.Join(filepath.Dir(socket), bootstrap.HostIPFile))
	address, _ := netip.ParseAddr(string(text))
	p := &ownPod{
		name:      os.Getenv("POD_NAME"),
		node:      os.Getenv("NODE_NAME"),
		address:   address,
		daemon:    c.daemon,
		hostAddrs: config.HostAddresses,
		caches:    &c.kubeAPI,
	}
	if p.name == "" || p.node == "" || !address.IsValid() {
		return nil, nil
	}
	text, _ = os.ReadFile(filepath.Join(filepath.Dir(socket), bootstrap.ConfigFile))
	p.secondNetwork = bootstrap.SecondNetwork(text)
	// The controller's HTTP/2 connection hangs once its source address is gone. With HTTP/1.1 this
	// client has its own connection, and replaces it after a timeout.
	cfg = rest.CopyConfig(cfg)
	cfg.NextProtos = []string{"http/1.1"}
	client, err := kubernetes.NewForConfig(cfg)
	if err != nil {
		return nil, err
	}
	p.getNode = client.CoreV1().Nodes().Get
	p.getPod = client.CoreV1().Pods(c.namespace).Get
	p.getDaemonSet = client.AppsV1().DaemonSets(c.namespace).Get
	p.deletePod = client.CoreV1().Pods(c.namespace).Delete
	return p, nil
}

// run returns when ctx is canceled.
func (p *ownPod) run(ctx context.Context) {
	var logLimit loglimit.Limiter
	try := func(task string, step func(context.Context) (bool, error)) bool {
		ctx, cancel := context.WithTimeout(ctx, waitTimeout)
		defer cancel()
		done, err := step(ctx)
		if err != nil && logLimit.Allow(task+loglimit.Kind(err)) {
			slog.Warn("cannot "+task+"; will retry", "error", err)
		}
		return done
	}
	var leaseAllowed, deleted bool
	for syncx.Sleep(ctx, ownPodInterval) {
		if !leaseAllowed {
			leaseAllowed = try("raise the cluster's maximum lease", p.allowLease)
		}
		if !deleted {
			deleted = try("follow the node's new address", p.followAddress)
		}
	}
}

// followAddress deletes this pod if the node has a new address, so that the next pod is configured
// and probed with that address. Whether the node may vote there is up to the other voters.
func (p *ownPod) followAddress(ctx context.Context) (deleted bool, err error) {
	local, err := p.hostAddrs()
	if err != nil || slices.Contains(local, p.address) {
		return false, err
	}
	node, err := p.getNode(ctx, p.node, metav1.GetOptions{})
	if err != nil {
		return false, err
	}
	next := hostIPOf(node)
	if !slices.Contains(local, next) {
		return false, nil // the kubelet has not reported a new address yet
	}
	if p.secondNetwork.Contains(next) {
		return false, nil // the first network has failed, and the daemon runs on the second
	}
	// While the node has no address of its own, the kubelet may report a VIP. A daemon that is not
	// running holds none.
	st, _ := p.daemon.Status(ctx)
	for _, v := range st.VIPs {
		if slices.Contains(v.Addrs(), next) {
			return false, nil
		}
	}
	if err := p.deletePod(ctx, p.name, metav1.DeleteOptions{}); err != nil {
		return false, err
	}
	slog.Info("the node has a new address; replacing this pod", "address", next, "was", p.address)
	return true, nil
}

// hostIPOf returns the status.hostIP that a new pod on the node would have.
func hostIPOf(node *corev1.Node) netip.Addr {
	for _, kind := range []corev1.NodeAddressType{corev1.NodeInternalIP, corev1.NodeExternalIP} {
		for _, entry := range node.Status.Addresses {
			if a, err := netip.ParseAddr(entry.Address); err == nil && entry.Type == kind {
				return a
			}
		}
	}
	return netip.Addr{}
}

// allowLease makes sure that the voters accept the daemon's lease. They reject a lease that exceeds
// those of all applied files, so a rollout of a longer one would leave no node that can hold a VIP.
// Applying an empty part raises that maximum, and changes nothing else.
func (p *ownPod) allowLease(ctx context.Context) (done bool, err error) {
	st, _ := p.daemon.Status(ctx) // the controller reports an unreachable daemon
	if !st.Quorum {
		return false, nil
	}
	const noGroups = "vips: {}\n"
	lease := time.Duration(st.LeaseMS * float64(time.Millisecond))
	text := noGroups + fmt.Sprintf("lease: %s\nfence: %s\n", lease, st.Fence)
	needed, err := config.ParseDocument(leasePart, []byte(text))
	if err != nil {
		return false, err
	}
	byDefault, err := config.ParseDocument(leasePart, []byte(noGroups))
	if err == nil && needed.MaxHold > byDefault.MaxHold {
		_, err = p.daemon.Apply(ctx, api.ApplyRequest{Name: leasePart, Part: leasePart, Text: text})
	}
	return err == nil, err
}
