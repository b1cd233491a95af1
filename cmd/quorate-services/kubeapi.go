package main

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"net/netip"
	"slices"
	"sync/atomic"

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

	"github.com/quorate/quorate/cmd/quorate-services/internal/object"
	"github.com/quorate/quorate/cmd/quorate-services/internal/service"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/util/slicesx"
)

const (
	maxConcurrentWrites = 16   // limit on parallel writes to the API server
	maxEventNote        = 1000 // bytes; the API server accepts up to 1024
)

// A jsonObject is a generic JSON object.
type jsonObject = map[string]any

// A kubeAPI holds the clients for the Kubernetes API server and the objects cached from it.
type kubeAPI struct {
	namespace       string
	kube            kubernetes.Interface
	dynamic         dynamic.Interface
	allServices     cache.Store
	nodes           cache.Store
	namespaces      cache.Store
	informersSynced []cache.InformerSynced
	// These caches are nil until the controller is known to have permission to fill them.
	endpointSlices, stateConfigMap *optionalCache
}

// An optionalCache holds objects that the controller can do without.
type optionalCache struct {
	cache.Store
	hasSynced cache.InformerSynced
}

func (c *optionalCache) isReady() bool { return c != nil && c.hasSynced() }

// startInformer starts an informer and returns its cache. It avoids client-go's informer factory,
// which pulls in the code for every kind and takes a minute to compile.
func startInformer(ctx context.Context, options cache.InformerOptions) *optionalCache {
	store, informer := cache.NewInformerWithOptions(options)
	go informer.RunWithContext(ctx)
	return &optionalCache{store, informer.HasSynced}
}

// watch starts an informer for a core resource that the controller needs, and returns its cache.
func (k *kubeAPI) watch(
	ctx context.Context, plural string, kind runtime.Object, changed cache.ResourceEventHandler,
) cache.Store {
	c := startInformer(ctx, cache.InformerOptions{
		ObjectType: kind,
		Handler:    changed,
		ListerWatcher: cache.NewListWatchFromClient(k.kube.CoreV1().RESTClient(), plural, metav1.NamespaceAll,
			fields.Everything()),
	})
	k.informersSynced = append(k.informersSynced, c.hasSynced)
	return c.Store
}

// cachesSynced reports whether the caches of all required resources have been filled.
func (k *kubeAPI) cachesSynced() bool {
	return !slices.ContainsFunc(k.informersSynced, func(hasSynced cache.InformerSynced) bool { return !hasSynced() })
}

// onChange returns an event handler that calls fn with each added, updated or deleted object.
func onChange(fn func(obj any)) cache.ResourceEventHandler {
	return cache.ResourceEventHandlerFuncs{AddFunc: fn, UpdateFunc: func(_, obj any) { fn(obj) }, DeleteFunc: fn}
}

// listCached returns the objects in an informer's cache.
func listCached[T any](s cache.Store) []*T {
	return slicesx.Map(s.List(), func(o any) *T { return o.(*T) })
}

func (k *kubeAPI) listServices(ctx context.Context) (all []*corev1.Service, err error) {
	ctx, cancel := context.WithTimeout(ctx, waitTimeout)
	defer cancel()
	list, err := k.kube.CoreV1().Services("").List(ctx, metav1.ListOptions{})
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
func (k *kubeAPI) patchStatuses(ctx context.Context, all []statusUpdate) (conflicted bool, err error) {
	var g errgroup.Group
	var missed atomic.Bool
	g.SetLimit(maxConcurrentWrites)
	for _, w := range all {
		g.Go(func() error {
			next := w.desired.Status
			// The patch fails if the Service has changed since it was read.
			patch, err := json.Marshal(jsonObject{
				"metadata": map[string]string{"resourceVersion": w.current.ResourceVersion},
				"status": jsonObject{
					"conditions":   next.Conditions,
					"loadBalancer": jsonObject{"ingress": next.LoadBalancer.Ingress},
				},
			})
			if err == nil {
				_, err = k.kube.CoreV1().Services(w.current.Namespace).Patch(ctx, w.current.Name, types.MergePatchType,
					patch, metav1.PatchOptions{}, "status")
			}
			if apierrors.IsConflict(err) || apierrors.IsNotFound(err) {
				missed.Store(true)
				return nil
			}
			if err != nil {
				return fmt.Errorf("update the status of Service %s: %w", service.Key(w.current), err)
			}
			if w.event.reason != "" {
				k.recordEvent(ctx, object.Ref("v1", "Service", w.current), w.event)
			}
			return nil
		})
	}
	err = g.Wait()
	return missed.Load(), err
}

// An event is the content of a Kubernetes event.
type event struct{ kind, reason, note string }

// recordEvent creates a Kubernetes event for an object. A failure is logged and not retried.
func (k *kubeAPI) recordEvent(ctx context.Context, ref corev1.ObjectReference, e event) {
	record := &eventsv1.Event{
		ObjectMeta:          metav1.ObjectMeta{GenerateName: ref.Name + "-"},
		EventTime:           metav1.NowMicro(),
		ReportingController: "quorate",
		ReportingInstance:   "quorate-services",
		Action:              "Announce",
		Regarding:           ref,
		Type:                e.kind,
		Reason:              e.reason,
		Note:                e.note[:min(len(e.note), maxEventNote)],
	}
	events := k.kube.EventsV1().Events(cmp.Or(ref.Namespace, metav1.NamespaceDefault))
	if _, err := events.Create(ctx, record, metav1.CreateOptions{}); err != nil {
		name := ref.Namespace + "/" + ref.Name
		slog.Warn("cannot record event", "object", name, "note", e.note, "error", err)
	}
}

// nodesByMemberName returns the Kubernetes node of each member, keyed by quorate member name. A
// member that is unknown to Kubernetes maps to an empty Node.
func (k *kubeAPI) nodesByMemberName(st nodestatus.Status) map[string]*corev1.Node {
	all := listCached[corev1.Node](k.nodes)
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
	hasAddr := func(a corev1.NodeAddress) bool { return a.Address == addr.Addr().String() }
	return n.Name == m.Name || slices.ContainsFunc(n.Status.Addresses, hasAddr)
}

// applyObject creates or updates an object in this program's namespace, using server-side apply.
func (k *kubeAPI) applyObject(
	ctx context.Context,
	resource schema.GroupVersionResource,
	kind, name string,
	labels jsonObject,
	key string,
	value jsonObject,
) error {
	o := &unstructured.Unstructured{
		Object: jsonObject{
			"apiVersion": resource.GroupVersion().String(),
			"kind":       kind,
			key:          value,
			"metadata":   jsonObject{"name": name, "labels": labels},
		},
	}
	r := k.dynamic.Resource(resource).Namespace(k.namespace)
	opts := metav1.ApplyOptions{FieldManager: "quorate", Force: true}
	_, err := r.Apply(ctx, name, o, opts)
	if err == nil && key == "status" {
		_, err = r.ApplyStatus(ctx, name, o, opts)
	}
	return err
}
