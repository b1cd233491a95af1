package main

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"path"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	authorizationv1 "k8s.io/api/authorization/v1"
	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	eventsv1 "k8s.io/api/events/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/cache"
	"sigs.k8s.io/yaml"

	"github.com/quorate/quorate/cmd/quorate-services/internal/firewall"
	"github.com/quorate/quorate/cmd/quorate-services/internal/service"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/api"
	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/util/slicesx"
	"github.com/quorate/quorate/tests/testutil/must"
)

// hostAdvice stands for the daemon's sentences, which must not reach a condition.
const hostAdvice = "ip address del"

// A fakeDaemon is a quorate cluster of three nodes. It keeps each group on its owner if it may, and
// otherwise assigns it to the first node with a link whose priority is not 0.
type fakeDaemon struct {
	doc       fsm.Document
	owners    map[string]string
	revision  uint64
	noQuorum  bool
	statusErr error
	applyErr  error
	conflicts []string     // VIPs that another host uses
	onHost    string       // an address that another cluster holds on n1
	unhealthy []string     // nodes on which the health checks fail
	offLink   netip.Prefix // addresses outside the nodes' subnets
	down      netip.Prefix // VIPs that no node can bring up
	unfit     string       // the reason that the nodes report for those VIPs
	moved     bool         // groups got their owners through a move

	noLink     []string                 // nodes whose interface has no carrier
	interfaces map[string]string        // the interface of each node, if it is not eth0
	subnets    map[string]string        // the subnets on eth0 of each node, separated by spaces
	editStatus func(*nodestatus.Status) // changes each status, unless it is nil

	votePriorities map[string]fsm.VotePriority
	voteRequests   int
}

func (d *fakeDaemon) Status(context.Context) (nodestatus.Status, error) {
	st := nodestatus.Status{Node: "n1", Quorum: !d.noQuorum, Revision: d.revision, FormatVersion: uint8(fsm.Level)}
	for _, n := range nodes {
		st.Members = append(st.Members, nodestatus.MemberStatus{
			Name:         n,
			Role:         "member",
			Alive:        true,
			VotePriority: string(d.votePriorities[n]),
		})
	}
	for _, g := range d.doc.Groups {
		d.place(g)
		v := nodestatus.VIPStatus{
			Name:      g.Name,
			Part:      "services",
			Addresses: []string{g.Addresses[0].String()},
			Owner:     d.owners[g.Name],
		}
		if addr := g.Addresses[0].Addr().String(); slices.Contains(d.conflicts, addr) {
			v.Conflict = &nodestatus.TakenStatus{Address: addr, MAC: "02:00:00:00:00:01"}
		}
		v.Open = v.Owner != "" && v.Conflict == nil && !d.noQuorum && !d.down.Contains(g.Addresses[0].Addr())
		if d.moved {
			v.Reason = fsm.ReasonMove.String()
		}
		d.reportLinks(&st, g, &v)
		st.VIPs = append(st.VIPs, v)
	}
	if d.editStatus != nil {
		d.editStatus(&st)
	}
	return st, d.statusErr
}

// place moves g off an owner that is excluded or has no link, if another node can take it.
func (d *fakeDaemon) place(g fsm.Group) {
	eligible := slicesx.Filter(nodes, func(n string) bool { return !g.Excludes(n) && !slices.Contains(d.noLink, n) })
	if len(eligible) > 0 && !slices.Contains(eligible, d.owners[g.Name]) {
		d.owners[g.Name] = eligible[0]
	}
}

// reportLinks adds the nodes without a link to a status. Like the daemon, it says nothing about a node
// with priority 0, or about a peer that owns the group.
func (d *fakeDaemon) reportLinks(st *nodestatus.Status, g fsm.Group, v *nodestatus.VIPStatus) {
	const reason = "no-carrier"
	v.Open = v.Open && !slices.Contains(d.noLink, v.Owner)
	for i := range st.Members {
		switch m := &st.Members[i]; {
		case !slices.Contains(d.noLink, m.Name), g.Excludes(m.Name):
		case m.Name == st.Node:
			v.ProblemCode, v.Problem = reason, hostAdvice
		case m.Name != v.Owner:
			m.Ineligible = map[string][]string{reason: append(m.Ineligible[reason], g.Name)}
		}
	}
}

func (d *fakeDaemon) Apply(ctx context.Context, req api.ApplyRequest) (api.Applied, error) {
	doc, _, err := config.ParsePart(ctx, req.Part, req.Name, []byte(req.Text))
	if d.applyErr != nil {
		err = d.applyErr
	}
	if err != nil {
		return api.Applied{}, err
	}
	owners := map[string]string{}
	var refused []api.KeyError
	for _, g := range doc.Groups {
		allowed := slicesx.Filter(nodes, func(n string) bool { p, listed := g.Priority[n]; return !listed || p > 0 })
		owners[g.Name] = d.owners[g.Name]
		if addr := g.Addresses[0].Addr().String(); addr == d.onHost {
			key := fmt.Sprintf("vips.%s.addresses[%s]", g.Name, addr)
			refused = append(refused, api.KeyError{Node: "n1", Key: key, Code: config.CodeAddressInUse, Text: hostAdvice})
		}
		for _, n := range allowed {
			if g.Interface != "" && g.Interface != cmp.Or(d.interfaces[n], "eth0") {
				key := "vips." + g.Name + ".interface"
				refused = append(refused,
					api.KeyError{Node: n, Key: key, Code: config.CodeNoInterface, Text: hostAdvice})
			}
			if g.Interface == "" && d.offLink.Contains(g.Addresses[0].Addr()) {
				key := "vips." + g.Name + ".addresses[0]"
				refused = append(refused,
					api.KeyError{Node: n, Key: key, Code: config.CodeNoSubnet, Text: hostAdvice})
			}
		}
	}
	if refused != nil {
		return api.Applied{}, &api.Error{Code: http.StatusConflict, Text: "validation failed", Keys: refused}
	}
	d.doc = doc
	d.owners = owners
	for _, g := range doc.Groups {
		d.place(g)
	}
	d.revision++
	return api.Applied{Revision: d.revision}, nil
}

func (d *fakeDaemon) Subnets(ctx context.Context) (out []api.NodeSubnets, err error) {
	st, err := d.Status(ctx)
	for _, m := range st.Members {
		reply := api.NodeSubnets{Node: m.Name}
		if subnets := strings.Fields(d.subnets[m.Name]); len(subnets) > 0 {
			reply.Interfaces = map[string][]netip.Prefix{"eth0": slicesx.Map(subnets, netip.MustParsePrefix)}
		}
		if m.Alive {
			out = append(out, reply)
		}
	}
	return out, err
}

func (d *fakeDaemon) Explain(context.Context, string) (e fsm.Explanation, err error) {
	for _, n := range nodes {
		c := fsm.Candidate{Name: n, Fit: !slices.Contains(d.noLink, n), Score: fsm.DefaultNodePriority}
		if slices.Contains(d.unhealthy, n) {
			c.Score = 1
		}
		if d.unfit != "" {
			c = fsm.Candidate{Name: n, Unfit: []string{d.unfit}, Why: []string{hostAdvice}}
		}
		e.Candidates = append(e.Candidates, c)
	}
	return e, nil
}

func (d *fakeDaemon) Move(_ context.Context, group, node string) (api.Moved, error) {
	d.owners[group] = node
	d.moved = true
	return api.Moved{}, nil
}

func (d *fakeDaemon) Remove(context.Context, api.NodeRequest) (api.Removed, error) {
	return api.Removed{}, nil
}

// A fixture runs a controller as the elected writer, one pass at a time, against a fakeDaemon and
// a minimal API server. The informer caches are the server's own storage, so they never lag.
type fixture struct {
	*controller
	t                             *testing.T
	cluster                       *fakeDaemon
	url                           string
	services, kubeNodes, endpoint cache.Store
	clock                         time.Time

	mu      sync.Mutex
	objects map[string]map[string]jsonObject // MetalLB objects, by resource and name
	saved   jsonObject                       // the ConfigMap with the saved state
	events  []string                         // "Kind/name Type Reason: note"
	broken  []string                         // resources whose requests fail
	denied  []string                         // resources that RBAC forbids
}

func newStore() cache.Store { return cache.NewStore(cache.MetaNamespaceKeyFunc) }

// newFixture returns a fixture with three nodes, the pool 10.0.0.208/28 and an advertisement.
func newFixture(t *testing.T) *fixture {
	f := &fixture{
		t:         t,
		cluster:   &fakeDaemon{},
		services:  newStore(),
		kubeNodes: newStore(),
		endpoint:  newStore(),
		objects:   map[string]map[string]jsonObject{"ipaddresspools": {}, "l2advertisements": {}},
	}
	server := httptest.NewServer(f)
	t.Cleanup(server.Close)
	f.url = server.URL
	for _, n := range nodes {
		must.Do(t, f.kubeNodes.Add(&corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: n}}))
	}
	f.putPool("lan", "addresses: [10.0.0.208/28]")
	f.putAdvertisement("")
	f.restart()
	return f
}

// restart replaces the controller by one that has nothing in memory.
func (f *fixture) restart() {
	c := newController()
	c.class = "quorate/vip"
	c.part = "services"
	c.namespace = "quorate"
	c.poolNamespaces = []string{"metallb-system"}
	c.daemon = f.cluster
	c.now = func() time.Time { return f.clock }
	c.proxyHealthURL = "http://127.0.0.1:10256/healthz"
	c.syncFirewall = func(firewall.Input) error { return nil }
	c.listIPVSAddrs = func() map[netip.Addr]bool { return nil }
	must.Do(f.t, c.connect(&rest.Config{
		Host:          f.url,
		ContentConfig: rest.ContentConfig{ContentType: "application/json"},
	}))
	c.allServices = f.services
	c.nodes = f.kubeNodes
	c.namespaces = newStore()
	c.endpointSlices = &optionalCache{f.endpoint, func() bool { return true }}
	c.missing.Store(&missingPermissions{})
	c.stateIsStale.Store(true)
	c.isLeader.Store(true)
	c.lastReconcile.Store(time.Now().Unix())
	f.controller = c
}

// pass runs one reconcile pass that also reads the pools.
func (f *fixture) pass() error {
	f.writer.poolsRefreshed = time.Time{}
	_, err := f.runPass(f.t.Context())
	return err
}

// settle runs enough passes for any change to take full effect, as if every grace period had ended.
func (f *fixture) settle() {
	f.t.Helper()
	for range 4 {
		must.Do(f.t, f.pass())
		for a := range f.writer.downSince {
			f.writer.downSince[a] = time.Now().Add(-time.Hour)
		}
		f.age(time.Hour)
	}
}

// age advances the clock of the endpoint history and of new VIPs, which otherwise stands still.
func (f *fixture) age(d time.Duration) { f.clock = f.clock.Add(d) }

func (f *fixture) put(resource, kind, namespace, name, spec string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	o := jsonObject{}
	must.Do(f.t, yaml.Unmarshal(fmt.Appendf(nil,
		"{apiVersion: metallb.io/v1beta1, kind: %s, metadata: {namespace: %s, name: %s, uid: %[3]s}, spec: {%s}}",
		kind, namespace, name, spec), &o))
	f.objects[resource][name] = o
}

func (f *fixture) putPool(name, spec string) {
	f.put("ipaddresspools", "IPAddressPool", "metallb-system", name, spec)
}

func (f *fixture) putAdvertisement(spec string) {
	f.put("l2advertisements", "L2Advertisement", "metallb-system", "all", spec)
}

// locked calls fn while the API server handles no request.
func (f *fixture) locked(fn func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	fn()
}

// addService adds a managed Service that is newer than all others. Tests edit it in place.
func (f *fixture) addService(name string, port int32) *corev1.Service {
	s := newService(name, -len(f.services.List()), "", "", port)
	s.Spec.Type = corev1.ServiceTypeLoadBalancer
	s.Spec.LoadBalancerClass = new("quorate/vip")
	must.Do(f.t, f.services.Add(s))
	return s
}

func setLoadBalancerIP(s *corev1.Service, addr string) {
	//lint:ignore SA1019 The controller supports the field.
	s.Spec.LoadBalancerIP = addr
}

// addLocalService adds a Service with the Local traffic policy and ready pods on the given nodes.
func (f *fixture) addLocalService(name string, pods ...string) *corev1.Service {
	s := f.addService(name, 80)
	s.Spec.ExternalTrafficPolicy = corev1.ServiceExternalTrafficPolicyLocal
	s.Spec.HealthCheckNodePort = 31000
	f.setPods(s, pods...)
	return s
}

// setPods sets the nodes of a Service's pods. The suffix "-terminating" marks one that still
// serves.
func (f *fixture) setPods(s *corev1.Service, pods ...string) {
	slice := &discoveryv1.EndpointSlice{
		ObjectMeta: metav1.ObjectMeta{
			Namespace: s.Namespace,
			Name:      s.Name,
			Labels:    map[string]string{discoveryv1.LabelServiceName: s.Name},
		},
	}
	for _, pod := range pods {
		node, terminating := strings.CutSuffix(pod, "-terminating")
		slice.Endpoints = append(slice.Endpoints, discoveryv1.Endpoint{
			NodeName:   &node,
			Conditions: discoveryv1.EndpointConditions{Ready: new(!terminating), Serving: new(true)},
		})
	}
	must.Do(f.t, f.endpoint.Add(slice))
}

func (f *fixture) node(name string) *corev1.Node {
	n, _, _ := f.kubeNodes.GetByKey(name)
	return n.(*corev1.Node)
}

// group returns the configured group of the VIP in a Service's status.
func (f *fixture) group(s *corev1.Service) fsm.Group {
	g, _ := slicesx.Find(f.cluster.doc.Groups, func(g fsm.Group) bool {
		return slices.Contains(service.PublishedAddrs(s), g.Addresses[0].Addr())
	})
	return g
}

// expect settles, and compares a Service's VIP, the VIP's owner and the condition with want.
func (f *fixture) expect(s *corev1.Service, want string) {
	f.t.Helper()
	f.settle()
	f.expectNow(s, want)
}

func (f *fixture) expectNow(s *corev1.Service, want string) {
	f.t.Helper()
	c := meta.FindStatusCondition(s.Status.Conditions, conditionType)
	if c == nil {
		c = &metav1.Condition{}
	}
	summary := fmt.Sprint(service.PublishedAddrs(s), " ", f.cluster.owners[f.group(s).Name],
		" ", c.Status, " ", c.Reason)
	got := strings.Join(strings.Fields(summary), " ")
	if got != want {
		f.t.Errorf("Service %s: VIPs, owner and condition = %q (message %q), want %q", s.Name, got, c.Message, want)
	}
}

// expectEvent checks that an event with the given prefix was recorded.
func (f *fixture) expectEvent(prefix string) {
	f.t.Helper()
	f.mu.Lock()
	defer f.mu.Unlock()
	if !slices.ContainsFunc(f.events, func(e string) bool { return strings.HasPrefix(e, prefix) }) {
		f.t.Errorf("want a Kubernetes event that starts with %q; recorded events:\n%s",
			prefix, strings.Join(f.events, "\n"))
	}
}

// expectHTTP checks the status of a request to the controller, and that the body has each text.
func (f *fixture) expectHTTP(path string, status int, texts ...string) {
	f.t.Helper()
	w := httptest.NewRecorder()
	f.httpHandler("").ServeHTTP(w, httptest.NewRequest(http.MethodGet, path, nil))
	missing := func(text string) bool { return !strings.Contains(w.Body.String(), text) }
	if w.Code != status || slices.ContainsFunc(texts, missing) {
		f.t.Errorf("GET %s = %d\n%s\nwant %d containing %q", path, w.Code, w.Body, status, texts)
	}
}

func (f *fixture) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	f.mu.Lock()
	defer f.mu.Unlock()
	body, _ := io.ReadAll(r.Body)
	matches := func(resource string) bool { return strings.Contains(r.URL.Path, "/"+resource) }
	w.Header().Set("Content-Type", "application/json")
	switch {
	case slices.ContainsFunc(f.broken, matches):
		w.WriteHeader(http.StatusInternalServerError)
	case slices.ContainsFunc(f.denied, matches):
		w.WriteHeader(http.StatusForbidden)
	default:
		if reply := f.handle(r.Method, r.URL.Path, body); reply != nil {
			_ = json.NewEncoder(w).Encode(reply)
		} else {
			w.WriteHeader(http.StatusNotFound)
		}
	}
}

// handle returns the reply to an API request, or nil if there is no such object.
func (f *fixture) handle(method, urlPath string, body []byte) any {
	decode := func(into any) {
		if err := json.Unmarshal(body, into); err != nil {
			f.t.Errorf("the controller sent %s %s with an invalid JSON body: %v", method, urlPath, err)
		}
	}
	last := path.Base(urlPath)
	parent := path.Base(path.Dir(urlPath))
	switch {
	case last == "services":
		return corev1.ServiceList{
			Items: slicesx.Map(listCached[corev1.Service](f.services),
				func(s *corev1.Service) corev1.Service { return *s }),
		}
	case last == "endpointslices":
		return discoveryv1.EndpointSliceList{
			Items: slicesx.Map(listCached[discoveryv1.EndpointSlice](f.endpoint),
				func(s *discoveryv1.EndpointSlice) discoveryv1.EndpointSlice { return *s }),
		}
	case last == "status" && strings.Contains(urlPath, "/services/"):
		var patch corev1.Service
		decode(&patch)
		s, _, _ := f.services.GetByKey("default/" + parent)
		s.(*corev1.Service).Status = patch.Status
		return s
	case last == "status" && strings.Contains(urlPath, "/ipaddresspools/"):
		o := f.objects["ipaddresspools"][parent]
		decode(&o)
		return o
	case f.objects[last] != nil:
		items := []jsonObject{}
		for _, o := range f.objects[last] {
			items = append(items, o)
		}
		return jsonObject{"apiVersion": "metallb.io/v1beta1", "kind": "List", "items": items}
	case last == stateName && method == http.MethodPatch:
		decode(&f.saved)
		return f.saved
	case last == stateName && f.saved != nil:
		return f.saved
	case last == "events":
		var e eventsv1.Event
		decode(&e)
		f.events = append(f.events,
			fmt.Sprintf("%s/%s %s %s: %s", e.Regarding.Kind, e.Regarding.Name, e.Type, e.Reason, e.Note))
		return e
	case last == "selfsubjectaccessreviews":
		var review authorizationv1.SelfSubjectAccessReview
		decode(&review)
		review.Status.Allowed = !slices.Contains(f.denied, review.Spec.ResourceAttributes.Resource)
		return review
	}
	return nil
}
