package api

import (
	"cmp"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/quorate/quorate/internal/nodestatus"
)

// TestAccess checks that every route requires the access level that docs/security.md describes.
// Every new route must be added to this test.
func TestAccess(t *testing.T) {
	routesByLevel := map[accessLevel][]string{
		accessAnonymous: {
			"GET /healthz", "GET /readyz", "GET /v1/events", "GET /v1/explain/{name}", "GET /v1/history",
			"GET /v1/status", "GET /v1/vrrp",
		},
		accessReader: {"GET /v1/keys"},
		accessOperator: {
			"GET /v1/history/{name}", "GET /v1/snapshot", "POST /v1/apply", "POST /v1/doctor", "POST /v1/drain",
			"POST /v1/move", "POST /v1/release", "POST /v1/remove", "POST /v1/restore", "POST /v1/rollback",
			"POST /v1/try", "POST /v1/undrain", "POST /v1/rerun", "GET /v1/groups/{name}", "POST /v1/vote-priority",
			"GET /v1/subnets",
		},
		accessRoot: {
			"GET /debug/core", "GET /debug/pprof/{name}", "GET /debug/pprof/profile", "GET /debug/pprof/trace",
			"POST /v1/keys-rotate",
		},
	}
	h := handler{agent: &fakeAgent{Admin: &fakeAdmin{}, status: fixedStatus(healthy())}, opts: options()}
	routes := map[string]route{}
	for rt := range h.jsonRoutes() {
		routes[rt.path] = rt
	}
	for rt := range h.rawRoutes() {
		routes[rt.path] = rt
	}
	known := 0
	for required, all := range routesByLevel {
		known += len(all)
		for _, line := range all {
			method, path, _ := strings.Cut(line, " ")
			rt, ok := routes[path]
			gotMethod := cmp.Or(rt.method, http.MethodGet)
			if !ok || rt.minAccess != required || gotMethod != method {
				t.Errorf("route %s: exists = %t, method = %s, access level = %v; want true, %s, %v",
					path, ok, gotMethod, rt.minAccess, method, required)
			}
			// No route accepts PUT, so 405 shows that the access check passed.
			target := strings.NewReplacer("{", "", "}", "").Replace(path)
			for level := accessAnonymous; level <= accessRoot; level++ {
				w := httptest.NewRecorder()
				h.clientAccess = fixedAccess(level)
				h.mux().ServeHTTP(w, httptest.NewRequest("PUT", target, nil))
				if allowed := w.Code == http.StatusMethodNotAllowed; allowed != (level >= required) {
					t.Errorf("%s at access level %v: allowed = %t (response %d %s), want %t",
						line, level, allowed, w.Code, w.Body, !allowed)
				}
			}
		}
	}
	if known != len(routes) {
		t.Errorf("this test lists %d routes, but the handler has %d; add every route to the test", known, len(routes))
	}
}

// TestHealthCheckOutputIsRedacted checks that only clients of a Unix socket see health check
// output.
func TestHealthCheckOutputIsRedacted(t *testing.T) {
	st := healthy()
	const reason = "check disk: exit status 1; it printed last: password=hunter2"
	disk := nodestatus.Failure{Text: "check disk: exit status 1", Output: "password=hunter2"}
	st.VIPs[0].SetFailures([]nodestatus.Failure{disk, {Text: "check net: no answer"}}, []nodestatus.Failure{disk})
	st.VIPs[0].Problem = strings.Join(st.VIPs[0].FailingReasons, "; ")
	st.VIPs[0].ProblemCode = nodestatus.CodeFailing
	agent := &fakeAgent{Admin: &fakeAdmin{}, status: fixedStatus(st)}
	w := httptest.NewRecorder()
	tcp := &handler{
		agent:        newThrottledAgent(redactingAgent{agent}),
		opts:         options(),
		clientAccess: fixedAccess(accessAnonymous),
	}
	tcp.mux().ServeHTTP(w, httptest.NewRequest("GET", "/v1/status", nil))
	if body := w.Body.String(); strings.Contains(body, "hunter2") ||
		!strings.Contains(body, `"problem":"check disk: exit status 1; check net: no answer"`) {
		t.Errorf("status over TCP = %s, want the failing health checks without their output", body)
	}
	w = httptest.NewRecorder()
	tcp.mux().ServeHTTP(w, httptest.NewRequest("GET", "/v1/explain/web", nil))
	if body := w.Body.String(); !strings.Contains(body, "without output") {
		t.Errorf("explanation over TCP = %s, want the result of ExplainWithoutOutput", body)
	}
	w = httptest.NewRecorder()
	socket := &handler{agent: agent, opts: options(), clientAccess: fixedAccess(accessReader)}
	socket.mux().ServeHTTP(w, httptest.NewRequest("GET", "/v1/status", nil))
	if body := w.Body.String(); !strings.Contains(body, "hunter2") {
		t.Errorf("status for group %s = %s, want it to include the health check output", readGroup, body)
	}
	if fmt.Sprint(st.VIPs[0].FailingReasons[0]) != reason {
		t.Errorf("after redaction, the agent's own FailingReasons[0] = %q, want it unchanged",
			st.VIPs[0].FailingReasons[0])
	}
}
