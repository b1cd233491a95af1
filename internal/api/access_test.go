package api

import (
	"cmp"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

// TestAccess checks that every route requires the access level that docs/security.md describes.
// Every new route must be added to this test.
func TestAccess(t *testing.T) {
	may := map[accessLevel][]string{
		accessAnonymous: {"GET /healthz", "GET /readyz", "GET /v1/events", "GET /v1/explain/{name}", "GET /v1/history",
			"GET /v1/status", "GET /v1/vrrp"},
		accessReader: {"GET /v1/keys"},
		accessOperator: {"GET /v1/history/{name}", "GET /v1/snapshot", "POST /v1/apply", "POST /v1/doctor",
			"POST /v1/drain", "POST /v1/move", "POST /v1/release",
			"POST /v1/remove", "POST /v1/restore", "POST /v1/rollback", "POST /v1/try", "POST /v1/undrain"},
		accessRoot: {"GET /debug/core", "GET /debug/pprof/{name}", "GET /debug/pprof/profile", "GET /debug/pprof/trace",
			"POST /v1/keys-rotate"},
	}
	h := handler{agent: &fakeAgent{Admin: &fakeAdmin{}, status: answers(healthy())}, opts: options()}
	routes := map[string]route{}
	for rt := range h.jsonRoutes() {
		routes[rt.path] = rt
	}
	for rt := range h.rawRoutes() {
		routes[rt.path] = rt
	}
	known := 0
	for least, all := range may {
		known += len(all)
		for _, line := range all {
			method, path, _ := strings.Cut(line, " ")
			if rt, ok := routes[path]; !ok || rt.minAccess != least || cmp.Or(rt.method, http.MethodGet) != method {
				t.Errorf("%s is for %v, want %v", line, rt.minAccess, least)
			}
			for who := accessAnonymous; who <= accessRoot; who++ {
				w := httptest.NewRecorder()
				h.clientAccess = fixedAccess(who)
				h.mux().ServeHTTP(w, httptest.NewRequest("PUT", strings.NewReplacer("{", "", "}", "").Replace(path),
					nil))
				if let := w.Code == http.StatusMethodNotAllowed; let != (who >= least) {
					t.Errorf("%s asked by %v: %d %s", line, who, w.Code, w.Body)
				}
			}
		}
	}
	if known != len(routes) {
		t.Errorf("%d routes are known here, and there are %d", known, len(routes))
	}
}

// TestHealthCheckOutputIsRedacted checks that only clients of a Unix socket see health check
// output.
func TestHealthCheckOutputIsRedacted(t *testing.T) {
	st := healthy()
	const said = "check disk: exit status 1; it printed last: password=hunter2"
	st.VIPs[0].FailingReasons = []string{said, "check net: no answer"}
	st.VIPs[0].FailingWeighted = []string{said}
	st.VIPs[0].Problem = strings.Join(st.VIPs[0].FailingReasons, "; ")
	agent := &fakeAgent{Admin: &fakeAdmin{}, status: answers(st)}
	w := httptest.NewRecorder()
	(&handler{
		agent:        newThrottledAgent(redactingAgent{agent}),
		opts:         options(),
		clientAccess: fixedAccess(accessAnonymous),
	}).mux().ServeHTTP(w, httptest.NewRequest("GET", "/v1/status", nil))
	if body := w.Body.String(); strings.Contains(body, "hunter2") ||
		!strings.Contains(body, `"problem":"check disk: exit status 1; check net: no answer"`) {
		t.Errorf("over TCP the status is %s", body)
	}
	w = httptest.NewRecorder()
	(&handler{agent: agent, opts: options(), clientAccess: fixedAccess(accessReader)}).mux().ServeHTTP(w,
		httptest.NewRequest("GET", "/v1/status", nil))
	if body := w.Body.String(); !strings.Contains(body, "hunter2") {
		t.Errorf("group %s sees %s", readGroup, body)
	}
	if fmt.Sprint(st.VIPs[0].FailingReasons[0]) != said {
		t.Error("the agent's own status was changed")
	}
}
