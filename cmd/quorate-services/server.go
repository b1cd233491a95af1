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

	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/util/slicesx"
)

const maxConcurrentWrites = 16 // writes to the API server at a time

// The definitions of MetalLB that are read, if the API server has them, and those of them that we do not do.
var (
	metalLBGroupVersion = schema.GroupVersion{Group: "metallb.io", Version: "v1beta1"}
	bgpResources        = []string{"bgpadvertisements", "bgppeers", "bfdprofiles", "communities"}
	metalLBResources    = append([]string{"ipaddresspools", "l2advertisements", "servicel2statuses"}, bgpResources...)
)

// An object is one of JSON.
type jsonObject = map[string]any

// A server is what Kubernetes' API server has.
type kubeAPI struct {
	namespace        string
	kube             kubernetes.Interface
	dynamic          dynamic.Interface
	allServices      cache.Store
	nodes            cache.Store
	namespaces       cache.Store
	informersSynced  []cache.InformerSynced
	metalLBObjects   map[string][]unstructured.Unstructured // objects of MetalLB, by their plural
	metalLBRefreshed time.Time
	lastWarning      map[types.UID]string // events about them
}

// watch follows the objects of one kind in the API server. It does without the client's factory of informers, which brings the code
// for all kinds: that takes a minute to compile.
func (s *kubeAPI) watch(ctx context.Context, plural string, kind runtime.Object, changed cache.ResourceEventHandler) cache.Store {
	store, informer := cache.NewInformerWithOptions(cache.InformerOptions{ObjectType: kind, Handler: changed,
		ListerWatcher: cache.NewListWatchFromClient(s.kube.CoreV1().RESTClient(), plural, metav1.NamespaceAll, fields.Everything())})
	s.informersSynced = append(s.informersSynced, informer.HasSynced)
	go informer.RunWithContext(ctx)
	return store
}

// stored returns the objects that an informer knows.
func listCached[T any](s cache.Store) []*T {
	return slicesx.Map(s.List(), func(o any) *T { return o.(*T) })
}

// look asks for the objects of MetalLB, whose definitions may come and go.
func (s *kubeAPI) refreshMetalLB(ctx context.Context) (refreshed bool, err error) {
	if time.Since(s.metalLBRefreshed) < 2*time.Second {
		return false, nil
	}
	ctx, cancel := context.WithTimeout(ctx, waitTimeout)
	defer cancel()
	next := map[string][]unstructured.Unstructured{}
	for _, plural := range metalLBResources {
		list, err := s.dynamic.Resource(metalLBGroupVersion.WithResource(plural)).List(ctx, metav1.ListOptions{ResourceVersion: "0"}) // which costs the server little
		if err == nil {
			next[plural] = append([]unstructured.Unstructured{}, list.Items...) // not nil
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

// publish changes the status of Services, and says so in events. late reports whether one has changed meanwhile, and comes next time.
func (s *kubeAPI) patchStatuses(ctx context.Context, all []statusUpdate) (conflicted bool, err error) {
	var g errgroup.Group
	var missed atomic.Bool
	g.SetLimit(maxConcurrentWrites)
	for _, w := range all {
		g.Go(func() error {
			next := w.desired.Status
			patch, err := json.Marshal(jsonObject{"metadata": map[string]string{"resourceVersion": w.current.ResourceVersion}, // it is refused over another one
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

// tell writes an event about an object. One that is lost is no reason to do anything again.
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

// warn says once what is wrong with an object of MetalLB's.
func (s *kubeAPI) warnOnce(ctx context.Context, obj unstructured.Unstructured, text string) {
	if s.lastWarning[obj.GetUID()] != text {
		s.lastWarning[obj.GetUID()] = text
		s.recordEvent(ctx, &obj, corev1.EventTypeWarning, "NotDone", text)
	}
}

// theirPools returns the pools of MetalLB's objects. nodes are the cluster's, by their names there.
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

// nodesOf returns Kubernetes' nodes by the names that they have in the cluster. One that Kubernetes does not have is empty.
func (s *kubeAPI) nodesByMemberName(st core.Status) map[string]*corev1.Node {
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

func memberMatchesNode(m core.MemberStatus, n *corev1.Node) bool {
	addr, _ := netip.ParseAddrPort(m.Address)
	return n.Name == m.Name || slices.ContainsFunc(n.Status.Addresses, func(a corev1.NodeAddress) bool { return a.Address == addr.Addr().String() })
}

// put writes an object of ours, whether it is there or not.
func (s *kubeAPI) applyObject(ctx context.Context, resource schema.GroupVersionResource, kind, name string, labels jsonObject, key string, value jsonObject) error {
	o := &unstructured.Unstructured{Object: jsonObject{"apiVersion": resource.GroupVersion().String(), "kind": kind, key: value, "metadata": jsonObject{"name": name, "labels": labels}}}
	r, opts := s.dynamic.Resource(resource).Namespace(s.namespace), metav1.ApplyOptions{FieldManager: "quorate", Force: true}
	_, err := r.Apply(ctx, name, o, opts)
	if err == nil && key == "status" {
		_, err = r.ApplyStatus(ctx, name, o, opts)
	}
	return err
}
