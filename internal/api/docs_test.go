package api

import (
	"cmp"
	"net/http"
	"os"
	"strings"
	"testing"

	"github.com/quorate/quorate/tests/testutil/must"
)

// TestRoutesInManual checks that docs/api.md lists every JSON route.
func TestRoutesInManual(t *testing.T) {
	page := string(must.Get(os.ReadFile("../../docs/api.md"))(t))
	h := &handler{agent: struct{ Agent }{}}
	for rt := range h.jsonRoutes() {
		request := cmp.Or(rt.method, http.MethodGet) + " " + strings.TrimSuffix(rt.path, "{name}")
		if !strings.Contains(page, "`"+request) {
			t.Errorf("docs/api.md does not list %s", request)
		}
	}
}
