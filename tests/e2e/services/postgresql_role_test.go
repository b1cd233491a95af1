package services

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/util/slicesx"
	"github.com/quorate/quorate/tests/testutil/must"
)

// The health check primary can pass for the last time with min_ttl left on the leader key. It must
// then fail, and the VIP must be released, before another host can take the key.
func TestPostgreSQLRoleFailsBeforeKeyExpires(t *testing.T) {
	const margin = 3 * time.Second
	script := must.Get(os.ReadFile(examples + "postgresql-role"))(t)
	match := regexp.MustCompile(`(?m)^min_ttl=(\d+)$`).FindSubmatch(script)
	if match == nil {
		t.Fatal("postgresql-role does not set min_ttl")
	}
	minTTL := must.Get(time.ParseDuration(string(match[1]) + "s"))(t)
	example := must.Get(os.ReadFile(examples + "postgresql.yaml"))(t)
	c := must.Get(config.Parse("postgresql.yaml", example))(t)
	primary, ok := slicesx.Find(c.Document.Checks, func(c fsm.Check) bool { return c.Name == "primary" })
	if !ok {
		t.Fatal("postgresql.yaml has no health check named primary")
	}
	if got := primary.DetectionTime(); got+margin > minTTL {
		t.Errorf("the detection time of primary = %v, want at least %v less than min_ttl (%v)", got, margin, minTTL)
	}
}

func TestPostgreSQLRoleIsLeader(t *testing.T) {
	if _, err := exec.LookPath("curl"); err != nil {
		t.Skip("curl is not installed")
	}
	status := func(code int) http.HandlerFunc {
		return func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(code) }
	}
	key := func(fields string) http.HandlerFunc {
		return func(w http.ResponseWriter, _ *http.Request) {
			_, _ = fmt.Fprintf(w, `{"action":"get","node":{"key":"/service/main/leader",%s,"modifiedIndex":9}}`, fields)
		}
	}
	hangs := func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }
	dies := func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }
	says := func(body string) http.HandlerFunc {
		return func(w http.ResponseWriter, _ *http.Request) { _, _ = fmt.Fprint(w, body) }
	}
	ours := key(`"value":"n1","ttl":9`)
	expiring := key(`"value":"n1","ttl":8`)
	for _, tc := range []struct {
		name          string
		patroni, etcd http.HandlerFunc
		wantError     string // empty if the health check passes
	}{
		{"primary", status(200), ours, ""},
		{"primary without etcd", status(200), hangs, ""},
		{"primary with a wrong URL", status(200), status(404), ""},
		{"main loop hangs", says(`{"role": "master"}`), expiring, "about to expire"},
		{"failsafe mode", says(`{"failsafe_mode_is_active": true}`), expiring, ""},
		{"pause mode", says(`{"pause": true}`), expiring, ""},
		{"paused replica", func(w http.ResponseWriter, _ *http.Request) {
			http.Error(w, `{"pause": true}`, http.StatusServiceUnavailable)
		}, expiring, "about to expire"},
		{"failover in pause mode", says(`{"pause": true}`), key(`"value":"n2","ttl":30`), "names 'n2'"},
		{"replica without etcd", status(503), hangs, "status 503"},
		{"Patroni hangs", hangs, ours, ""},
		{"Patroni dies", dies, ours, ""},
		{"old key", dies, expiring, "about to expire"},
		{"overdue key", dies, key(`"value":"n1","ttl":-20`), "about to expire"},
		{"key without a TTL", dies, key(`"value":"n1"`), "missing or unreachable"},
		{"another leader", dies, key(`"value":"n10","ttl":30`), "names 'n10'"},
		{"no key", dies, status(404), "missing or unreachable"},
		{"etcd hangs", dies, hangs, "missing or unreachable"},
		{"empty reply", dies, status(200), "missing or unreachable"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			patroni := httptest.NewServer(tc.patroni)
			defer patroni.Close()
			etcd := httptest.NewServer(tc.etcd)
			defer etcd.Close()
			toMocks := strings.NewReplacer("http://127.0.0.1:8008", patroni.URL, "http://127.0.0.1:2379", etcd.URL)
			script := toMocks.Replace(string(must.Get(os.ReadFile(examples + "postgresql-role"))(t)))
			cmd := exec.Command("sh", "-c", script, "postgresql-role", "is-leader")
			cmd.Env = append(os.Environ(), "QUORATE_NODE=n1")
			out, err := cmd.CombinedOutput()
			if (err == nil) != (tc.wantError == "") || !strings.Contains(string(out), tc.wantError) {
				t.Errorf("postgresql-role is-leader = %q, %v; want the error %q", out, err, tc.wantError)
			}
		})
	}
}
