package main

import (
	"errors"
	"fmt"
	"io"
	"math"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	rbacv1 "k8s.io/api/rbac/v1"
	"sigs.k8s.io/yaml"

	"github.com/quorate/quorate/tests/testutil/must"
)

func TestOptionalResourcesBlockNothing(t *testing.T) {
	f := newFixture(t)
	f.locked(func() {
		f.broken = []string{"bgppeers", "bgpadvertisements", "servicel2statuses", "events", "lan/status"}
	})
	f.expect(f.addService("web", 80), "[10.0.0.208] n1 True Answered")
	f.expectHTTP("/readyz", http.StatusOK)
}

func TestMissingPermissions(t *testing.T) {
	f := newFixture(t)
	web := f.addService("web", 80)
	deny := func(resources ...string) {
		f.locked(func() { f.denied = resources })
		f.missing.Store(new(must.Get(f.checkPermissions(t.Context()))(t)))
	}
	deny("nodes", "leases")
	f.expect(web, "[]")
	f.expectHTTP("/readyz", http.StatusServiceUnavailable, "list, watch nodes",
		"get, update leases (coordination.k8s.io) named quorate-services in namespace quorate")

	// The controller works without the permissions that the previous release did not grant.
	deny("configmaps", "endpointslices")
	f.expect(web, "[10.0.0.208] n1 True Answered")
	f.expectHTTP("/readyz", http.StatusOK, "warning: missing RBAC permission to list, watch endpointslices")
	f.expectHTTP("/metrics", http.StatusOK, "quorate_services_missing_permissions 3")
}

// TestManifestsGrantPermissions checks that the shipped RBAC rules cover every permission in use.
func TestManifestsGrantPermissions(t *testing.T) {
	var roles []rbacv1.Role
	manifests := must.Get(os.ReadFile("../../deploy/kubernetes/services/access.yaml"))(t)
	for text := range strings.SplitSeq(string(manifests), "\n---\n") {
		var role rbacv1.Role
		must.Do(t, yaml.Unmarshal([]byte(text), &role))
		roles = append(roles, role)
	}
	c := &controller{syncNodes: true, kubeAPI: kubeAPI{namespace: "quorate"}}
	for _, p := range c.permissions() {
		for _, verb := range p.verbs {
			grants := func(r rbacv1.PolicyRule) bool {
				named := r.ResourceNames == nil || slices.Contains(r.ResourceNames, p.name)
				return named && slices.Contains(r.Verbs, verb) && slices.Contains(r.APIGroups, p.group) &&
					slices.Contains(r.Resources, p.resource)
			}
			if !slices.ContainsFunc(roles, func(r rbacv1.Role) bool {
				return (r.Kind == "ClusterRole" || p.namespace != "") && slices.ContainsFunc(r.Rules, grants)
			}) {
				t.Errorf("no rule in access.yaml grants the verb %q, which the controller needs for: %s", verb, p)
			}
		}
	}
}

func TestFailingControllerIsNotReady(t *testing.T) {
	f := newFixture(t)
	running := f.addService("running", 80)
	f.settle()
	f.cluster.applyErr = errors.New("disk full")
	added := f.addService("added", 80)
	if f.pass() == nil {
		t.Fatal("the reconcile pass succeeded although Apply fails, want an error")
	}
	f.failure.Load().since = time.Now().Add(-time.Hour)
	_ = f.pass()
	f.expectHTTP("/readyz", http.StatusServiceUnavailable, "disk full")
	f.expectNow(running, "[10.0.0.208] n1 True Answered")
	f.expectNow(added, "[] False ControllerError")
	f.cluster.applyErr = nil
	f.expect(added, "[10.0.0.209] n1 True Answered")
	f.expectHTTP("/readyz", http.StatusOK)
}

func TestNoQuorumIsReported(t *testing.T) {
	f := newFixture(t)
	web := f.addService("web", 80)
	f.settle()
	f.cluster.noQuorum = true
	if err := f.pass(); err == nil || f.eligible.Load() {
		t.Fatalf("without a quorum, the reconcile pass returned %v with eligible = %t, want an error and false",
			err, f.eligible.Load())
	}
	f.expectNow(web, "[10.0.0.208] n1 True Answered") // another instance may still take over

	f.leaseWatch.changedAt = time.Now().Add(-time.Hour)
	f.leaseWatch.checked = time.Time{}
	_ = f.pass()
	f.expectNow(web, "[10.0.0.208] n1 False NoQuorum")
	f.expectEvent("Service/web Warning NoQuorum")
	f.expectHTTP("/metrics", http.StatusOK, `quorate_services{answered="no"} 1`, "quorate_services_ready 0")
	f.expectHTTP("/readyz", http.StatusServiceUnavailable, "no quorum")

	f.cluster.noQuorum = false
	f.expect(web, "[10.0.0.208] n1 True Answered")
}

// TestRenewedLeaseIsNotVacant checks that a node in the minority reports no outage while an
// instance in the majority renews the Lease.
func TestRenewedLeaseIsNotVacant(t *testing.T) {
	var w leaseWatch
	now := time.Unix(1, 0)
	for version := range 60 {
		now = now.Add(leaseWatchInterval)
		if w.observe(now, fmt.Sprint(version)) {
			t.Fatalf("observe(version %d) reports the Lease vacant while it is being renewed, want it held", version)
		}
	}
	if w.observe(now.Add(leaseDuration), "59") || !w.observe(now.Add(leaseVacancyTimeout), "59") {
		t.Error("for an unrenewed Lease, observe() reports it vacant at leaseDuration " +
			"or held at leaseVacancyTimeout, want the opposite")
	}
}

func TestPoolStatus(t *testing.T) {
	f := newFixture(t)
	f.putPool("lan", `addresses: [10.0.0.208/28, "2001:db8::/64"]`)
	f.addService("web", 80)
	f.settle()
	f.locked(func() {
		status := f.objects["ipaddresspools"]["lan"]["status"].(jsonObject)
		if status["assignedIPv4"] != 1.0 || status["availableIPv4"] != 15.0 || status["assignedIPv6"] != 0.0 ||
			status["availableIPv6"] != float64(math.MaxInt64) {
			t.Errorf("pool status = %v, want 1 assigned and 15 available IPv4 addresses, and 0 and MaxInt64 for IPv6",
				status)
		}
	})
	f.expectHTTP("/metrics", http.StatusOK,
		`quorate_services_pool_addresses{pool_namespace="metallb-system",pool="lan",family="ipv4",state="available"} 15`)
}

// TestDaemonMetrics checks that the daemon's socket receives nothing but a request for the metrics.
func TestDaemonMetrics(t *testing.T) {
	socket := filepath.Join(t.TempDir(), "s")
	daemon := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprint(w, r.Method, " ", r.URL, r.Header.Get("X-Test"))
	})}
	go daemon.Serve(must.Get(net.Listen("unix", socket))(t))
	defer daemon.Close()
	w := httptest.NewRecorder()
	r := httptest.NewRequest(http.MethodGet, "/daemon/metrics?x=1", nil)
	r.Header.Set("X-Test", "header")
	newController().httpHandler(socket).ServeHTTP(w, r)
	if body, _ := io.ReadAll(w.Body); string(body) != "GET /metrics" {
		t.Errorf("the daemon received %q, want \"GET /metrics\" without the query or headers", body)
	}
}

// TestAlertsAndManual checks that the alerts use only metrics that exist, that the manual lists
// every metric and alert, and that the alerts pass their tests if promtool is installed.
func TestAlertsAndManual(t *testing.T) {
	const rulesFile = "../../deploy/prometheus/quorate-services.rules"
	f := newFixture(t)
	f.settle()
	w := httptest.NewRecorder()
	f.serveMetrics(w, nil)
	metricName := regexp.MustCompile(`quorate_services\w*`)
	rules := string(must.Get(os.ReadFile(rulesFile + ".yaml"))(t))
	exported := metricName.FindAllString(w.Body.String(), -1)
	for _, name := range metricName.FindAllString(rules, -1) {
		if !slices.Contains(exported, name) {
			t.Errorf("an alert uses the metric %s, which the controller does not export", name)
		}
	}
	manual := string(must.Get(os.ReadFile("../../docs/kubernetes/services.md"))(t))
	for _, name := range append(exported, regexp.MustCompile(`Quorate\w+`).FindAllString(rules, -1)...) {
		if !strings.Contains(manual, "`"+name+"`") {
			t.Errorf("docs/kubernetes/services.md does not mention the metric or alert %s", name)
		}
	}
	promtool, err := exec.LookPath("promtool")
	if err != nil {
		t.Skip("needs promtool (apt-get install prometheus)")
	}
	if out, err := exec.Command(promtool, "test", "rules", rulesFile+".test.yaml").CombinedOutput(); err != nil {
		t.Errorf("promtool test rules failed: %v\n%s", err, out)
	}
}
