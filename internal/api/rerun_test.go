package api

import (
	"context"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/quorate/quorate/internal/nodestatus"
)

func (f *fakeAdmin) Rerun(ctx context.Context, req RerunRequest, user string) (RerunStarted, error) {
	started := RerunStarted{Group: req.Group, Node: req.Node, Hook: "backup"}
	return started, f.record(ctx, "rerun %s on %s by %s", req.Group, req.Node, user)
}

func (f *fakeAdmin) GroupStatus(ctx context.Context, group, node string) (nodestatus.VIPStatus, error) {
	return nodestatus.VIPStatus{Name: group}, f.record(ctx, "status of %s on %s", group, node)
}

func TestRerunRoutes(t *testing.T) {
	for _, tc := range []struct {
		method, target, body string
		wantCode             int
		wantCall             string
	}{
		{"POST", "/v1/rerun", `{"group": "web", "node": "n2"}`, http.StatusAccepted, "rerun web on n2 by alice"},
		{"POST", "/v1/rerun", `{"node": "n2"}`, http.StatusBadRequest, ""},
		{"GET", "/v1/groups/web?node=n2", "", http.StatusOK, "status of web on n2"},
		{"GET", "/v1/groups/web?host=n2", "", http.StatusBadRequest, ""},
	} {
		admin := &fakeAdmin{}
		h := handler{agent: &fakeAgent{Admin: admin}, opts: options(), clientAccess: fixedAccess(accessOperator)}
		r := httptest.NewRequest(tc.method, tc.target, strings.NewReader(tc.body))
		r.RemoteAddr = "alice"
		w := httptest.NewRecorder()
		h.mux().ServeHTTP(w, r)
		if call := strings.Join(admin.calls, "; "); w.Code != tc.wantCode || call != tc.wantCall {
			t.Errorf("%s %s %s = %d with the call %q, want %d with %q",
				tc.method, tc.target, tc.body, w.Code, call, tc.wantCode, tc.wantCall)
		}
	}
}
