package main

import (
	"context"
	"encoding/json"
	"log/slog"
	"net/netip"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
	corev1 "k8s.io/api/core/v1"
	eventsv1 "k8s.io/api/events/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/cache"

	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/util/slicesx"
)

const maxConcurrentWrites = 16 // limit on parallel writes to the API server

// The MetalLB resources that are read if the API server defines them. The BGP resources are not
// supported, and are read only to warn about them.
var (
	metalLBGroupVersion = schema.GroupVersion{Group: "metallb.io", Version: "v1beta1"}
	bgpResources        = []string{"bgpadvertisements", "bgppeers", "bfdprofiles", "communities"}
	metalLBResources    = append([]string{"ipaddresspools", "l2advertisements", "servicel2statuses"}, bgpResources...)
)

// A jsonObject is a generic JSON object.
type jsonObject = map[string]any

// A kubeAPI holds the clients for the Kubernetes API server and the objects cached from it.
type kubeAPI struct {
	namespace        string
	kube             kubernetes.Interface
	dynamic          dynamic.Interface
	allServices      cache.Store
	nodes            cache.Store
	namespaces       cache.Store
	informersSynced  []cache.InformerSynced
	metalLBObjects   map[string][]unstructured.Unstructured // keyed by plural resource name
	metalLBRefreshed time.Time
	lastWarning      map[types.UID]string // the last warning event for each MetalLB object
}

// watch starts an informer for one kind of object and returns its cache. It avoids client-go's
// informer factory, which pulls in the code for every kind and takes a minute to compile.
func (s *kubeAPI) watch(ctx context.Context, plural string, kind runtime.Object, changed cache.ResourceEventHandler) cache.Store {
	store, informer := cache.NewInformerWithOptions(cache.InformerOptions{ObjectType: kind, Handler: changed,
		ListerWatcher: cache.NewListWatchFromClient(s.kube.CoreV1().RESTClient(), plural, metav1.NamespaceAll, fields.Everything())})
	s.informersSynced = append(s.informersSynced, informer.HasSynced)
	go informer.RunWithContext(ctx)
	return store
}

// listCached returns the objects in an informer's cache.
func listCached[T any](s cache.Store) []*T {
	return slicesx.Map(s.List(), func(o any) *T { return o.(*T) })
}

// refreshMetalLB lists the MetalLB objects, at most once every two seconds, and reports whether it
// did. It polls because their resource definitions can be installed or removed at any time.
func (s *kubeAPI) refreshMetalLB(ctx context.Context) (refreshed bool, err error) {
	if time.Since(s.metalLBRefreshed) < 2*time.Second {
		return false, nil
	}
	ctx, cancel := context.WithTimeout(ctx, waitTimeout)
	defer cancel()
	next := map[string][]unstructured.Unstructured{}
	for _, plural := range metalLBResources {
		// Resource version 0 lets the API server answer from its cache, which is cheap.
		list, err := s.dynamic.Resource(metalLBGroupVersion.WithResource(plural)).List(ctx, metav1.ListOptions{ResourceVersion: "0"})
		if err == nil {
			// Non-nil even if empty, to show that the resource is defined.
			next[plural] = append([]unstructured.Unstructured{}, list.Items...)
		} else if !apierrors.IsNotFound(err) {
			return false, err
		}
	}
	s.metalLBObjects, s.metalLBRefreshed = next, time.Now()
	return true, nil
}

func (s *kubeAPI) listServices(ctx context.Context) (all []*corev1.Service, err error) {
	ctx, cancel := context.WithTimeout(ctx, waitTimeout)
	defer cancel()
	list, err := s.kube.CoreV1().Services("").List(ctx, metav1.ListOptions{})
	if err != nil {
		return nil, err
	}
	for i := range list.Items {
		all = append(all, &list.Items[i])
	}
	return all, nil
}

// patchStatuses writes the status updates and records an event for each changed condition.
// conflicted reports that a Service was modified or deleted in the meantime, and is left for the
// next pass.
func (s *kubeAPI) patchStatuses(ctx context.Context, all []statusUpdate) (conflicted bool, err error) {
	var g errgroup.Group
	var missed atomic.Bool
	g.SetLimit(maxConcurrentWrites)
	for _, w := range all {
		g.Go(func() error {
			next := w.desired.Status
			// The patch fails if the Service has changed since it was read.
			patch, err := json.Marshal(jsonObject{"metadata": map[string]string{"resourceVersion": w.current.ResourceVersion},
				"status": jsonObject{"conditions": next.Conditions, "loadBalancer": jsonObject{"ingress": next.LoadBalancer.Ingress}}})
			if err == nil {
				_, err = s.kube.CoreV1().Services(w.current.Namespace).Patch(ctx, w.current.Name, types.MergePatchType, patch, metav1.PatchOptions{}, "status")
			}
			if apierrors.IsConflict(err) || apierrors.IsNotFound(err) {
				missed.Store(true)
				return nil
			}
			if kind := corev1.EventTypeNormal; err == nil && w.newCondition.Reason != "" {
				if w.newCondition.Status == metav1.ConditionFalse {
					kind = corev1.EventTypeWarning
				}
				s.recordEvent(ctx, w.current, kind, w.newCondition.Reason, w.newCondition.Message)
			}
			return err
		})
	}
	err = g.Wait()
	return missed.Load(), err
}

// recordEvent creates a Kubernetes event for an object. A failure is logged and not retried.
func (s *kubeAPI) recordEvent(ctx context.Context, obj metav1.Object, kind, reason, note string) {
	ref := corev1.ObjectReference{APIVersion: "v1", Kind: "Service", Namespace: obj.GetNamespace(), Name: obj.GetName(), UID: obj.GetUID()}
	if u, ok := obj.(*unstructured.Unstructured); ok {
		ref.APIVersion, ref.Kind = u.GetAPIVersion(), u.GetKind()
	}
	if _, err := s.kube.EventsV1().Events(ref.Namespace).Create(ctx, &eventsv1.Event{ObjectMeta: metav1.ObjectMeta{GenerateName: ref.Name + "-"},
		EventTime: metav1.NowMicro(), ReportingController: "quorate", ReportingInstance: "quorate-services", Action: "Announce", Regarding: ref,
		Type: kind, Reason: reason, Note: note[:min(len(note), 1000)]}, metav1.CreateOptions{}); err != nil {
		slog.Warn("an event was not written", "about", ref.Namespace+"/"+ref.Name, "note", note, "error", err)
	}
}

// warnOnce records a warning event for a MetalLB object, unless text repeats the object's last
// warning.
func (s *kubeAPI) warnOnce(ctx context.Context, obj unstructured.Unstructured, text string) {
	if s.lastWarning[obj.GetUID()] != text {
		s.lastWarning[obj.GetUID()] = text
		s.recordEvent(ctx, &obj, corev1.EventTypeWarning, "NotDone", text)
	}
}

// metalLBPools returns the pools that the MetalLB objects define. nodes is keyed by quorate member
// name.
func (s *kubeAPI) metalLBPools(ctx context.Context, nodes map[string]*corev1.Node) (out []*pool) {
	namespaces := listCached[corev1.Namespace](s.namespaces)
	objects := s.metalLBObjects["ipaddresspools"]
	specs := decodeObjects[addressPool](objects)
	for i := range specs {
		p, err := specs[i].toPool(namespaces)
		if err != nil {
			s.warnOnce(ctx, objects[i], "is not used: "+err.Error())
			p = &pool{}
		}
		out = append(out, p)
	}
	objects = s.metalLBObjects["l2advertisements"]
	for i, a := range decodeObjects[l2Advertisement](objects) {
		if err := a.applyToPools(specs, out, nodes); err != nil {
			s.warnOnce(ctx, objects[i], "is not used: "+err.Error())
		}
	}
	for _, plural := range bgpResources {
		for _, o := range s.metalLBObjects[plural] {
			s.warnOnce(ctx, o, "quorate announces Services on the nodes' LANs only, by L2Advertisements, and not by BGP")
		}
	}
	return out
}

// nodesByMemberName returns the Kubernetes node of each member, keyed by quorate member name. A
// member that is unknown to Kubernetes maps to an empty Node.
func (s *kubeAPI) nodesByMemberName(st nodestatus.Status) map[string]*corev1.Node {
	all := listCached[corev1.Node](s.nodes)
	out := map[string]*corev1.Node{}
	for _, m := range st.Members {
		if m.Role == "member" {
			out[m.Name] = &corev1.Node{}
			for _, n := range all {
				if memberMatchesNode(m, n) {
					out[m.Name] = n
				}
			}
		}
	}
	return out
}

func memberMatchesNode(m nodestatus.MemberStatus, n *corev1.Node) bool {
	addr, _ := netip.ParseAddrPort(m.Address)
	return n.Name == m.Name || slices.ContainsFunc(n.Status.Addresses, func(a corev1.NodeAddress) bool { return a.Address == addr.Addr().String() })
}

// applyObject creates or updates an object in this program's namespace, using server-side apply.
func (s *kubeAPI) applyObject(ctx context.Context, resource schema.GroupVersionResource, kind, name string, labels jsonObject, key string, value jsonObject) error {
	o := &unstructured.Unstructured{Object: jsonObject{"apiVersion": resource.GroupVersion().String(), "kind": kind, key: value, "metadata": jsonObject{"name": name, "labels": labels}}}
	r, opts := s.dynamic.Resource(resource).Namespace(s.namespace), metav1.ApplyOptions{FieldManager: "quorate", Force: true}
	_, err := r.Apply(ctx, name, o, opts)
	if err == nil && key == "status" {
		_, err = r.ApplyStatus(ctx, name, o, opts)
	}
	return err
}
