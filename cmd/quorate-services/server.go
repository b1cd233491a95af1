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

const atOnce = 16 // writes to the API server at a time

// The definitions of MetalLB that are read, if the API server has them, and those of them that we do not do.
var (
	metallb = schema.GroupVersion{Group: "metallb.io", Version: "v1beta1"}
	byBGP   = []string{"bgpadvertisements", "bgppeers", "bfdprofiles", "communities"}
	read    = append([]string{"ipaddresspools", "l2advertisements", "servicel2statuses"}, byBGP...)
)

// An object is one of JSON.
type object = map[string]any

// A server is what Kubernetes' API server has.
type server struct {
	namespace   string
	kube        kubernetes.Interface
	dynamic     dynamic.Interface
	allServices cache.Store
	nodes       cache.Store
	namespaces  cache.Store
	known       []cache.InformerSynced
	theirs      map[string][]unstructured.Unstructured // objects of MetalLB, by their plural
	asked       time.Time
	said        map[types.UID]string // events about them
}

// watch follows the objects of one kind in the API server. It does without the client's factory of informers, which brings the code
// for all kinds: that takes a minute to compile.
func (s *server) watch(ctx context.Context, plural string, kind runtime.Object, changed cache.ResourceEventHandler) cache.Store {
	store, informer := cache.NewInformerWithOptions(cache.InformerOptions{ObjectType: kind, Handler: changed,
		ListerWatcher: cache.NewListWatchFromClient(s.kube.CoreV1().RESTClient(), plural, metav1.NamespaceAll, fields.Everything())})
	s.known = append(s.known, informer.HasSynced)
	go informer.RunWithContext(ctx)
	return store
}

// stored returns the objects that an informer knows.
func stored[T any](s cache.Store) []*T {
	return slicesx.Map(s.List(), func(o any) *T { return o.(*T) })
}

// look asks for the objects of MetalLB, whose definitions may come and go.
func (s *server) look(ctx context.Context) (fresh bool, err error) {
	if time.Since(s.asked) < 2*time.Second {
		return false, nil
	}
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	next := map[string][]unstructured.Unstructured{}
	for _, plural := range read {
		list, err := s.dynamic.Resource(metallb.WithResource(plural)).List(ctx, metav1.ListOptions{ResourceVersion: "0"}) // which costs the server little
		if err == nil {
			next[plural] = append([]unstructured.Unstructured{}, list.Items...) // not nil
		} else if !apierrors.IsNotFound(err) {
			return false, err
		}
	}
	s.theirs, s.asked = next, time.Now()
	return true, nil
}

func (s *server) ask(ctx context.Context) (all []*corev1.Service, err error) {
	ctx, cancel := context.WithTimeout(ctx, patience)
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
func (s *server) publish(ctx context.Context, all []write) (late bool, err error) {
	var g errgroup.Group
	var missed atomic.Bool
	g.SetLimit(atOnce)
	for _, w := range all {
		g.Go(func() error {
			next := w.next.Status
			patch, err := json.Marshal(object{"metadata": map[string]string{"resourceVersion": w.was.ResourceVersion}, // it is refused over another one
				"status": object{"conditions": next.Conditions, "loadBalancer": object{"ingress": next.LoadBalancer.Ingress}}})
			if err == nil {
				_, err = s.kube.CoreV1().Services(w.was.Namespace).Patch(ctx, w.was.Name, types.MergePatchType, patch, metav1.PatchOptions{}, "status")
			}
			if apierrors.IsConflict(err) || apierrors.IsNotFound(err) {
				missed.Store(true)
				return nil
			}
			if kind := corev1.EventTypeNormal; err == nil && w.says.Reason != "" {
				if w.says.Status == metav1.ConditionFalse {
					kind = corev1.EventTypeWarning
				}
				s.tell(ctx, w.was, kind, w.says.Reason, w.says.Message)
			}
			return err
		})
	}
	err = g.Wait()
	return missed.Load(), err
}

// tell writes an event about an object. One that is lost is no reason to do anything again.
func (s *server) tell(ctx context.Context, about metav1.Object, kind, reason, note string) {
	ref := corev1.ObjectReference{APIVersion: "v1", Kind: "Service", Namespace: about.GetNamespace(), Name: about.GetName(), UID: about.GetUID()}
	if u, ok := about.(*unstructured.Unstructured); ok {
		ref.APIVersion, ref.Kind = u.GetAPIVersion(), u.GetKind()
	}
	if _, err := s.kube.EventsV1().Events(ref.Namespace).Create(ctx, &eventsv1.Event{ObjectMeta: metav1.ObjectMeta{GenerateName: ref.Name + "-"},
		EventTime: metav1.NowMicro(), ReportingController: "quorate", ReportingInstance: "quorate-services", Action: "Announce", Regarding: ref,
		Type: kind, Reason: reason, Note: note[:min(len(note), 1000)]}, metav1.CreateOptions{}); err != nil {
		slog.Warn("an event was not written", "about", ref.Namespace+"/"+ref.Name, "note", note, "error", err)
	}
}

// warn says once what is wrong with an object of MetalLB's.
func (s *server) warn(ctx context.Context, about unstructured.Unstructured, text string) {
	if s.said[about.GetUID()] != text {
		s.said[about.GetUID()] = text
		s.tell(ctx, &about, corev1.EventTypeWarning, "NotDone", text)
	}
}

// theirPools returns the pools of MetalLB's objects. nodes are the cluster's, by their names there.
func (s *server) theirPools(ctx context.Context, nodes map[string]*corev1.Node) (out []*pool) {
	namespaces := stored[corev1.Namespace](s.namespaces)
	objects := s.theirs["ipaddresspools"]
	from := decode[addressPool](objects)
	for i := range from {
		p, err := from[i].pool(namespaces)
		if err != nil {
			s.warn(ctx, objects[i], "is not used: "+err.Error())
			p = &pool{}
		}
		out = append(out, p)
	}
	objects = s.theirs["l2advertisements"]
	for i, a := range decode[advertisement](objects) {
		if err := a.announce(from, out, nodes); err != nil {
			s.warn(ctx, objects[i], "is not used: "+err.Error())
		}
	}
	for _, plural := range byBGP {
		for _, o := range s.theirs[plural] {
			s.warn(ctx, o, "quorate announces Services on the nodes' LANs only, by L2Advertisements, and not by BGP")
		}
	}
	return out
}

// nodesOf returns Kubernetes' nodes by the names that they have in the cluster. One that Kubernetes does not have is empty.
func (s *server) nodesOf(st core.Status) map[string]*corev1.Node {
	all := stored[corev1.Node](s.nodes)
	out := map[string]*corev1.Node{}
	for _, m := range st.Members {
		if m.Role == "member" {
			out[m.Name] = &corev1.Node{}
			for _, n := range all {
				if isNode(m, n) {
					out[m.Name] = n
				}
			}
		}
	}
	return out
}

func isNode(m core.MemberStatus, n *corev1.Node) bool {
	at, _ := netip.ParseAddrPort(m.Address)
	return n.Name == m.Name || slices.ContainsFunc(n.Status.Addresses, func(a corev1.NodeAddress) bool { return a.Address == at.Addr().String() })
}

// put writes an object of ours, whether it is there or not.
func (s *server) put(ctx context.Context, of schema.GroupVersionResource, kind, name string, labels object, key string, value object) error {
	o := &unstructured.Unstructured{Object: object{"apiVersion": of.GroupVersion().String(), "kind": kind, key: value, "metadata": object{"name": name, "labels": labels}}}
	r, by := s.dynamic.Resource(of).Namespace(s.namespace), metav1.ApplyOptions{FieldManager: "quorate", Force: true}
	_, err := r.Apply(ctx, name, o, by)
	if err == nil && key == "status" {
		_, err = r.ApplyStatus(ctx, name, o, by)
	}
	return err
}
