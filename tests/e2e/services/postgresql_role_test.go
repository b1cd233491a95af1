package services

import (
	"encoding/base64"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/util/slicesx"
	"github.com/quorate/quorate/tests/testutil/eventually"
	"github.com/quorate/quorate/tests/testutil/must"
)

func primaryCheck(t *testing.T) fsm.Check {
	t.Helper()
	example := must.Get(os.ReadFile(examples + "postgresql.yaml"))(t)
	c := must.Get(config.Parse("postgresql.yaml", example))(t)
	primary, ok := slicesx.Find(c.Document.Checks, func(c fsm.Check) bool { return c.Name == "primary" })
	if !ok {
		t.Fatal("postgresql.yaml has no health check named primary")
	}
	return primary
}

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
	if got := primaryCheck(t).DetectionTime(); got+margin > minTTL {
		t.Errorf("the detection time of primary = %v, want at least %v less than min_ttl (%v)", got, margin, minTTL)
	}
}

func replyStatus(code int) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(code) }
}

func replyText(code int, body string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(code)
		_, _ = fmt.Fprint(w, body)
	}
}

func neverReply(_ http.ResponseWriter, r *http.Request) {
	_, _ = io.Copy(io.Discard, r.Body) // the server notices a closed connection only after the body
	<-r.Context().Done()
}

func abortReply(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }

func v2Key(fields string) http.HandlerFunc {
	return replyText(200, `{"action":"get","node":{"key":"/service/main/leader",`+fields+`,"modifiedIndex":9}}`)
}

func v3Key(leader string) http.HandlerFunc {
	return replyText(200, `{"header":{"revision":"9"}, "kvs":[{"version":"1", "value":"`+
		base64.StdEncoding.EncodeToString([]byte(leader))+`", "lease":"7587"}], "count":"1"}`)
}

func v3TTL(seconds int) http.HandlerFunc {
	return replyText(200, fmt.Sprintf(`{"header":{"revision":"9"},"ID":"7587","TTL":"%d","grantedTTL":"30"}`, seconds))
}

var v3NoKey = replyText(200, `{"header":{"revision":"9"}}`)

// etcdWith imitates etcd, with handlers for the key and its lease in version 3 of the API, and for
// the key in version 2.
func etcdWith(key, lease, v2 http.HandlerFunc) http.HandlerFunc {
	mux := http.NewServeMux()
	mux.Handle("POST /v3/kv/range", key)
	mux.Handle("POST /v3/lease/timetolive", lease)
	mux.Handle("GET /v2/keys/service/main/leader", v2)
	return mux.ServeHTTP
}

// roleCommand returns a command that runs postgresql-role on n1, against imitations of Patroni and etcd.
func roleCommand(t *testing.T, verb string, patroni, etcd http.HandlerFunc) *exec.Cmd {
	t.Helper()
	if _, err := exec.LookPath("curl"); err != nil {
		t.Skip("curl is not installed")
	}
	patroniServer := httptest.NewServer(patroni)
	t.Cleanup(patroniServer.Close)
	etcdServer := httptest.NewServer(etcd)
	t.Cleanup(etcdServer.Close)
	toMocks := strings.NewReplacer("http://127.0.0.1:8008", patroniServer.URL,
		"127.0.0.1:2379", etcdServer.Listener.Addr().String(), "/etc/patroni", t.TempDir())
	script := toMocks.Replace(string(must.Get(os.ReadFile(examples + "postgresql-role"))(t)))
	cmd := exec.Command("sh", "-c", script, "postgresql-role", verb)
	cmd.Env = append(os.Environ(), "QUORATE_NODE=n1")
	return cmd
}

// wantRoleResult repeats a run with a wrong result, because a busy machine can make the script miss
// its deadlines.
func wantRoleResult(t *testing.T, verb string, patroni, etcd http.HandlerFunc, wantError string) {
	t.Helper()
	for retries := 3; ; retries-- {
		out, err := roleCommand(t, verb, patroni, etcd).CombinedOutput()
		if (err == nil) == (wantError == "") && strings.Contains(string(out), wantError) {
			return
		}
		problem := fmt.Sprintf("postgresql-role %s = %q, %v; want the error %q", verb, out, err, wantError)
		if retries == 0 {
			t.Error(problem)
			return
		}
		eventually.RecordRetry(t, "%s", problem)
	}
}

func TestPostgreSQLRoleIsLeader(t *testing.T) {
	for api, key := range map[string]func(leader string, ttl int) http.HandlerFunc{
		"v2": func(leader string, ttl int) http.HandlerFunc {
			return etcdWith(v3NoKey, http.NotFound, v2Key(fmt.Sprintf(`"value":%q,"ttl":%d`, leader, ttl)))
		},
		"v3": func(leader string, ttl int) http.HandlerFunc {
			return etcdWith(v3Key(leader), v3TTL(ttl), http.NotFound)
		},
	} {
		ours := key("n1", 9)
		expiring := key("n1", 8)
		for _, tc := range []struct {
			name          string
			patroni, etcd http.HandlerFunc
			wantError     string // empty if the health check passes
		}{
			{"primary", replyStatus(200), ours, ""},
			{"main loop hangs", replyText(200, `{"role": "master"}`), expiring, "about to expire"},
			{"failsafe mode", replyText(200, `{"failsafe_mode_is_active": true}`), expiring, ""},
			{"pause mode", replyText(200, `{"pause": true}`), expiring, ""},
			{"paused replica", replyText(503, `{"pause": true}`), expiring, "about to expire"},
			{"failover in pause mode", replyText(200, `{"pause": true}`), key("n2", 30), "names 'n2'"},
			{"Patroni hangs", neverReply, ours, ""},
			{"Patroni dies", abortReply, ours, ""},
			{"old key", abortReply, expiring, "about to expire"},
			{"overdue key", abortReply, key("n1", -20), "about to expire"},
			{"another leader", abortReply, key("n10", 30), "names 'n10'"},
		} {
			t.Run(api+"/"+tc.name, func(t *testing.T) { wantRoleResult(t, "is-leader", tc.patroni, tc.etcd, tc.wantError) })
		}
	}
}

func TestPostgreSQLRoleChoosesKey(t *testing.T) {
	oursInV2 := v2Key(`"value":"n1","ttl":30`)
	withoutLease := replyText(200, `{"kvs":[{"value":"bjI="}],"count":"1"}`)
	for _, tc := range []struct {
		name           string
		key, lease, v2 http.HandlerFunc
		wantError      string
	}{
		{"leftover in v2", v3Key("n2"), v3TTL(30), v2Key(`"value":"n1"`), "names 'n2'"},
		{"leftover in v3", withoutLease, http.NotFound, oursInV2, ""},
		{"v2 does not wait for v3", neverReply, neverReply, oursInV2, ""},
		{"another leader, and then etcd hangs", v3Key("n2"), neverReply, http.NotFound, "names 'n2'"},
		{"last second of the lease", v3Key("n1"), replyText(200, `{"ID":"7587","grantedTTL":"30"}`), http.NotFound,
			"about to expire"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			etcd := etcdWith(tc.key, tc.lease, tc.v2)
			wantRoleResult(t, "is-leader", abortReply, etcd, tc.wantError)
			wantRoleResult(t, "finds-key", abortReply, etcd, "")
		})
	}
}

// Without the leader key, is-leader follows Patroni, and finds-key says what is wrong.
func TestPostgreSQLRoleWithoutKey(t *testing.T) {
	const refusal = "CommonName of client sending a request against gateway will be ignored and not used as expected"
	for _, tc := range []struct {
		name       string
		etcd       http.HandlerFunc
		wantReason string
	}{
		{"wrong scope", etcdWith(v3NoKey, http.NotFound, http.NotFound), "v2: status 404; v3: no key"},
		{"no gateway", http.NotFound, "(status 404)"},
		{"certificate with a common name", replyText(400, refusal+"\n"), refusal},
		{"key without a TTL", etcdWith(v3NoKey, http.NotFound, v2Key(`"value":"n1"`)), "(no key)"},
		{"empty reply", replyStatus(200), "(no key)"},
		{"etcd hangs", neverReply, "timed out"},
		{"etcd hangs in the last request", etcdWith(v3Key("n1"), neverReply, http.NotFound), "timed out"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			wantRoleResult(t, "is-leader", replyStatus(200), tc.etcd, "")
			wantRoleResult(t, "is-leader", replyStatus(503), tc.etcd, "status 503")
			wantRoleResult(t, "is-leader", abortReply, tc.etcd, "missing or unreachable")
			wantRoleResult(t, "finds-key", replyStatus(200), tc.etcd, tc.wantReason)
		})
	}
}

// All requests share one deadline, so the script reports its own error before it is killed. The
// stand-in for curl uses up the time of each request, and a busy machine only shortens later ones.
func TestPostgreSQLRoleFitsTimeout(t *testing.T) {
	bin := t.TempDir()
	const curl = `#!/bin/sh
while [ "$1" != --max-time ]; do shift; done
echo "$2s" >>"$0.limits"
sleep "$2"
exit 28
`
	must.Do(t, os.WriteFile(filepath.Join(bin, "curl"), []byte(curl), 0o755))
	cmd := roleCommand(t, "is-leader", abortReply, abortReply)
	cmd.Env = append(cmd.Env, "PATH="+bin+":"+os.Getenv("PATH"))
	if out, err := cmd.CombinedOutput(); err == nil {
		t.Fatalf("postgresql-role is-leader passed with %q while etcd and Patroni hang, want it to fail", out)
	}
	var total time.Duration
	for limit := range strings.FieldsSeq(string(must.Get(os.ReadFile(filepath.Join(bin, "curl.limits")))(t))) {
		total += must.Get(time.ParseDuration(limit))(t)
	}
	if timeout := primaryCheck(t).Timeout; total >= timeout {
		t.Errorf("the requests of postgresql-role is-leader may take %v in all, want less than %v", total, timeout)
	}
}

// curl before 7.87 rejects --max-time 0.5 in a locale with a decimal comma.
func TestPostgreSQLRoleSetsLocale(t *testing.T) {
	bin := t.TempDir()
	must.Do(t, os.WriteFile(filepath.Join(bin, "curl"), []byte("#!/bin/sh\necho \"LC_ALL=$LC_ALL.\"; exit 2\n"), 0o755))
	cmd := roleCommand(t, "finds-key", abortReply, abortReply)
	cmd.Env = append(cmd.Env, "PATH="+bin+":"+os.Getenv("PATH"), "LC_ALL=de_DE.UTF-8")
	if out, _ := cmd.CombinedOutput(); !strings.Contains(string(out), "LC_ALL=C.") {
		t.Errorf("postgresql-role finds-key = %q, want it to run curl with LC_ALL=C", out)
	}
}
