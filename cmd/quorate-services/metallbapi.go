package main

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"reflect"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"

	"github.com/quorate/quorate/cmd/quorate-services/internal/object"
	"github.com/quorate/quorate/cmd/quorate-services/internal/pool"
	"github.com/quorate/quorate/internal/util/slicesx"
	"github.com/quorate/quorate/internal/util/syncx"
)

const (
	// The MetalLB resources are polled, because their definitions can be installed or removed at
	// any time.
	poolPollInterval = 2 * time.Second
	bgpPollInterval  = 10 * time.Second
	// A warning is repeated after this long, because Kubernetes deletes events after an hour.
	warningRepeatInterval = 30 * time.Minute
	// maxWritesPerPass limits each kind of secondary write, so that new Services are not delayed.
	maxWritesPerPass = 50
)

var (
	poolResource = pool.GroupVersion.WithResource("ipaddresspools")
	// The BGP resources are read only to warn that they are not supported. BGPPeers are read in
	// their storage version, because any other version needs MetalLB's conversion webhook.
	bgpResources = []schema.GroupVersionResource{
		pool.GroupVersion.WithResource("bgpadvertisements"),
		pool.GroupVersion.WithResource("bfdprofiles"),
		pool.GroupVersion.WithResource("communities"),
		{Group: "metallb.io", Version: "v1beta2", Resource: "bgppeers"},
	}
)

// listObjects lists a resource in one namespace, or in all. defined is false if the API server does
// not have the resource.
func (k *kubeAPI) listObjects(
	ctx context.Context, resource schema.GroupVersionResource, namespace string,
) (items []unstructured.Unstructured, defined bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, waitTimeout)
	defer cancel()
	// Resource version 0 lets the API server answer from its cache, which is cheap.
	list, err := k.dynamic.Resource(resource).Namespace(namespace).List(ctx, metav1.ListOptions{ResourceVersion: "0"})
	if apierrors.IsNotFound(err) {
		return nil, false, nil
	}
	if err != nil {
		return nil, false, fmt.Errorf("list %s: %w", resource.GroupResource(), err)
	}
	return list.Items, true, nil
}

// refreshPools reads the pools and advertisements, and updates the active ones. vips lists the VIPs
// in use. After an error, the previous pools and advertisements remain active.
func (c *controller) refreshPools(ctx context.Context, vips []netip.Addr) error {
	pools, _, err := c.listObjects(ctx, poolResource, metav1.NamespaceAll)
	var ads []unstructured.Unstructured
	if err == nil {
		ads, _, err = c.listObjects(ctx, pool.GroupVersion.WithResource("l2advertisements"), metav1.NamespaceAll)
	}
	if err != nil {
		// Pools from flags work without any access to the MetalLB resources.
		c.writer.poolsKnown = c.writer.poolsKnown || len(c.pools) > 0 && apierrors.IsForbidden(err)
		return err
	}
	var misplaced []object.Warning
	trusted := func(o unstructured.Unstructured) bool {
		if o.GetNamespace() == c.namespace || slices.Contains(c.poolNamespaces, o.GetNamespace()) {
			return true
		}
		namespaces := strings.Join(append([]string{c.namespace}, c.poolNamespaces...), ", ")
		problem := fmt.Errorf("quorate reads pools and advertisements only from the namespaces %s; "+
			"move the object, or add its namespace to --pool-namespaces", namespaces)
		misplaced = append(misplaced, pool.NotApplied(o.GetKind(), &o, false, problem))
		return false
	}
	c.writer.poolObjects = slicesx.Filter(pools, trusted)
	previous := c.writer.state.Config
	c.writer.state.Config, c.writer.poolWarnings = c.writer.state.Update(pool.Decode[pool.IPAddressPool](c.writer.poolObjects),
		pool.Decode[pool.L2Advertisement](slicesx.Filter(ads, trusted)), vips)
	if !reflect.DeepEqual(previous, c.writer.state.Config) {
		clear(c.refusals) // the edit may be the fix that a condition asked for
	}
	c.writer.poolWarnings = append(c.writer.poolWarnings, misplaced...)
	c.writer.poolsKnown = true
	return nil
}

// A warningLog holds the time at which each current warning was last recorded as an event.
type warningLog map[object.Warning]time.Time

// record creates an event for each of the current warnings that is new or due to be repeated.
func (l *warningLog) record(ctx context.Context, kube *kubeAPI, current []object.Warning) {
	next := warningLog{}
	budget := maxWritesPerPass
	for _, w := range current {
		next[w] = (*l)[w]
		if time.Since(next[w]) > warningRepeatInterval && budget > 0 {
			kube.recordEvent(ctx, w.Ref, event{corev1.EventTypeWarning, w.Reason, w.Note})
			next[w] = time.Now()
			budget--
		}
	}
	*l = next
}

// warnAboutBGP records a warning on each of MetalLB's BGP objects until ctx is canceled. It runs
// apart from reconciliation, so that a resource that cannot be listed delays no Service.
func (c *controller) warnAboutBGP(ctx context.Context) {
	const note = "This object is ignored: quorate announces Services only at layer 2, through L2Advertisements, " +
		"and not over BGP"
	var log warningLog
	for more := true; more; more = syncx.Sleep(ctx, bgpPollInterval) {
		var warnings []object.Warning
		for _, resource := range bgpResources {
			items, _, _ := c.listObjects(ctx, resource, metav1.NamespaceAll) // an error only costs a warning
			for _, o := range items {
				ref := object.Ref(o.GetAPIVersion(), o.GetKind(), &o)
				warnings = append(warnings, object.Warning{Ref: ref, Reason: pool.ReasonNotApplied, Note: note})
			}
		}
		log.record(ctx, &c.kubeAPI, warnings)
	}
}

// poolUsage holds the number of assigned and available addresses of a pool, for IPv4 and IPv6.
type poolUsage struct {
	namespace, name     string // the namespace is empty for a pool from a flag
	assigned, available [2]int64
}

// poolUsage returns the usage of each pool that is not retired. Pools from flags with the same name
// count as one.
func (pl *plan) poolUsage() (out []poolUsage) {
	used := map[netip.Addr]bool{}
	for _, addrs := range []map[netip.Addr]string{pl.reserved, pl.foreign} {
		for a := range addrs {
			used[a] = false
		}
	}
	for a := range pl.externalIPUsers {
		used[a] = false
	}
	for a := range pl.claimsByAddr {
		used[a] = true
	}
	for _, p := range pl.pools.Merged() {
		u := poolUsage{namespace: p.Namespace, name: p.Name, available: [2]int64{p.Size(true), p.Size(false)}}
		for a, assigned := range used {
			if !p.Contains(a) {
				continue
			}
			family := a.BitLen() / 128
			u.available[family]--
			if assigned {
				u.assigned[family]++
			}
		}
		out = append(out, u)
	}
	return out
}

// syncPoolStatuses writes the usage of each IPAddressPool to its status, in MetalLB's format.
func (c *controller) syncPoolStatuses(ctx context.Context, usage []poolUsage) (err error) {
	budget := maxWritesPerPass
	for _, o := range c.writer.poolObjects {
		// An invalid pool has no usage, and therefore no available addresses.
		u, _ := slicesx.Find(usage, func(u poolUsage) bool {
			return u.namespace == o.GetNamespace() && u.name == o.GetName()
		})
		want := jsonObject{
			"assignedIPv4":  u.assigned[0],
			"assignedIPv6":  u.assigned[1],
			"availableIPv4": u.available[0],
			"availableIPv6": u.available[1],
		}
		have, _ := o.Object["status"].(jsonObject)
		current := !slices.ContainsFunc(slices.Collect(maps.Keys(want)), func(key string) bool {
			return have[key] != want[key]
		})
		if current || budget == 0 {
			continue
		}
		budget--
		patch, _ := json.Marshal(jsonObject{"status": want})
		_, patchErr := c.dynamic.Resource(poolResource).Namespace(o.GetNamespace()).Patch(ctx, o.GetName(),
			types.MergePatchType, patch, metav1.PatchOptions{}, "status")
		if patchErr != nil && !apierrors.IsNotFound(patchErr) {
			err = errors.Join(err, fmt.Errorf("update the status of IPAddressPool %s/%s: %w",
				o.GetNamespace(), o.GetName(), patchErr))
		}
	}
	return err
}

// syncL2Statuses maintains a MetalLB ServiceL2Status object for each Service whose VIP is being
// served. The status of such an object is immutable, so a change replaces the object.
func (c *controller) syncL2Statuses(ctx context.Context, pl *plan) error {
	resource := pool.GroupVersion.WithResource("servicel2statuses")
	items, defined, err := c.listObjects(ctx, resource, c.namespace)
	if !defined {
		return err
	}
	obsolete := map[string]bool{}
	for _, o := range items {
		obsolete[o.GetName()] = true
	}
	var g errgroup.Group
	g.SetLimit(maxConcurrentWrites)
	budget := maxWritesPerPass
	for _, cl := range pl.claims {
		name, status := cl.l2Status(c.writer.state.interfaceTable)
		if cl.owner == "" || obsolete[name] {
			delete(obsolete, name)
			continue
		}
		budget--
		if budget < 0 {
			continue
		}
		g.Go(func() error {
			return c.applyObject(ctx, resource, "ServiceL2Status", name,
				jsonObject{
					"metallb.io/node":              cl.owner,
					"metallb.io/service-name":      cl.svc.Name,
					"metallb.io/service-namespace": cl.svc.Namespace,
				},
				"status", status)
		})
	}
	for name := range obsolete {
		// A failed delete is retried in a later pass.
		_ = c.dynamic.Resource(resource).Namespace(c.namespace).Delete(ctx, name, metav1.DeleteOptions{})
	}
	return g.Wait()
}

// l2Status returns the name and the status of the Service's ServiceL2Status object. As with MetalLB,
// the status lists the interfaces to which the advertisements limit the VIPs on their node, and none
// if there is no limit.
func (c *claim) l2Status(table interfaceTable) (name string, status jsonObject) {
	name = strings.ToLower("l2-" + c.groupPrefix[strings.LastIndex(c.groupPrefix, "-")+1:] + "-" + c.owner)
	status = jsonObject{"node": c.owner, "serviceName": c.svc.Name, "serviceNamespace": c.svc.Namespace}
	var interfaces []string
	for _, a := range c.addrs {
		_, announced := table.Interfaces[a]
		names := table.arpOn(a, c.owner)
		if announced && len(names) == 0 {
			return name, status
		}
		interfaces = sortedUnion(interfaces, names)
	}
	status["interfaces"] = slicesx.Map(interfaces, func(iface string) jsonObject { return jsonObject{"name": iface} })
	sum := sha256.Sum256(fmt.Append(nil, interfaces))
	return fmt.Sprintf("%s-%x", name, sum[:3]), status
}
