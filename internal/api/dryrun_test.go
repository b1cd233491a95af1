package api

import (
	"log/slog"
	"net/http/httptest"
	"strings"
	"testing"
)

// TestDryRunIsNotLoggedAsChange checks that only a real change is logged as a completed command.
func TestDryRunIsNotLoggedAsChange(t *testing.T) {
	for _, tc := range []struct {
		path, body string
		logged     bool
	}{
		{"/v1/apply", `{"text": "vips: {}"}`, true},
		{"/v1/apply", `{"text": "vips: {}", "dry_run": true}`, false},
		{"/v1/rollback", `{"revision": 1}`, true},
		{"/v1/rollback", `{"revision": 1, "dry_run": true}`, false},
	} {
		var log strings.Builder
		h := handler{
			agent:        &fakeAgent{Admin: &fakeAdmin{}},
			opts:         Options{Log: slog.New(slog.NewTextHandler(&log, nil))},
			clientAccess: socketAccess,
		}
		w := httptest.NewRecorder()
		h.mux().ServeHTTP(w, httptest.NewRequest(post, tc.path, strings.NewReader(tc.body)))
		if w.Code != 200 || (log.Len() > 0) != tc.logged {
			t.Errorf("POST %s %s: status %d, log %q; want status 200 and logged = %t",
				tc.path, tc.body, w.Code, &log, tc.logged)
		}
	}
}
