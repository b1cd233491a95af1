package api

import (
	"encoding/json"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/tests/testutil/background"
	"github.com/quorate/quorate/tests/testutil/must"
)

// Events returns an event at index 7, and one at index 9 that was updated at index 12.
func (f *fakeAdmin) Events(after uint64) (Events, error) {
	if f.err != nil {
		return Events{}, f.err
	}
	e := Events{Index: 12, Events: []Event{}}
	for _, ev := range []Event{
		{Index: 7, Kind: "leader", Node: "n1"},
		{Index: 9, Updated: 12, Kind: "owner", Group: "web", To: "n1"},
	} {
		if max(ev.Index, ev.Updated) > after {
			e.Events = append(e.Events, ev)
		}
	}
	return e, nil
}

func TestEvents(t *testing.T) {
	agent := &fakeAgent{Admin: &fakeAdmin{}, status: fixedStatus(healthy())}
	for _, tc := range []struct {
		query string
		code  int
		want  string
	}{
		{"", 200, `"index":7`},
		{"?after=7", 200, `{"index":12,"events":[` +
			`{"index":9,"updated":12,"at":"0001-01-01T00:00:00Z","kind":"owner","group":"web","to":"n1"}]}`},
		{"?after=12", 200, `{"index":12,"events":[]}`},
		{"?after=-1", 400, "after=-1: want a log index"},
		{"?after=x", 400, "after=x"},
		{"?wait=11s", 400, "wait=11s: want a duration of at most 10s"},
		{"?wait=-1s", 400, "wait=-1s"},
		{"?since=1h", 400, `accepts the parameters after and wait, not "since"`},
	} {
		code, body := sendRequest(t, agent, "GET", "/v1/events"+tc.query, "")
		body = strings.ReplaceAll(body, `\"`, `"`)
		if code != tc.code || !strings.Contains(body, tc.want) {
			t.Errorf("GET /v1/events%s = %d %s, want %d containing %s", tc.query, code, body, tc.code, tc.want)
		}
	}
	failing := &fakeAgent{Admin: &fakeAdmin{err: errors.New("not formed")}}
	code, body := sendRequest(t, failing, "GET", "/v1/events", "")
	if code != 409 || !strings.Contains(body, "events: not formed") {
		t.Errorf("GET /v1/events with a failing Admin = %d %s, want 409 with \"events: not formed\"", code, body)
	}
}

// A delayedEventAdmin is an Admin whose first event occurs at a given time.
type delayedEventAdmin struct {
	fakeAdmin
	at time.Time
}

func (a *delayedEventAdmin) Events(uint64) (Events, error) {
	if time.Now().Before(a.at) {
		return Events{Index: 3, Events: []Event{}}, nil
	}
	return Events{Index: 4, Events: []Event{{Index: 4, Kind: "formed"}}}, nil
}

func TestEventsWait(t *testing.T) {
	for _, tc := range []struct{ eventAfter, wait, want time.Duration }{
		{time.Second, 5 * time.Second, time.Second},
		{7 * time.Second, 5 * time.Second, 5 * time.Second},
		{time.Second, 0, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			from := time.Now()
			h := handler{
				agent:        &fakeAgent{Admin: &delayedEventAdmin{at: from.Add(tc.eventAfter)}},
				opts:         options(),
				clientAccess: socketAccess,
			}
			w := httptest.NewRecorder()
			h.mux().ServeHTTP(w, httptest.NewRequest("GET", "/v1/events?after=3&wait="+tc.wait.String(), nil))
			if took := time.Since(from); took < tc.want || took > tc.want+eventsPollInterval {
				t.Errorf("with an event after %v, GET /v1/events?wait=%v took %v, want %v plus at most %v",
					tc.eventAfter, tc.wait, took, tc.want, eventsPollInterval)
			}
			var e Events
			wantEvent := tc.eventAfter < tc.wait
			if err := json.Unmarshal(w.Body.Bytes(), &e); err != nil || (len(e.Events) > 0) != wantEvent {
				t.Errorf("with an event after %v, GET /v1/events?wait=%v = %s (error %v), want the event included = %t",
					tc.eventAfter, tc.wait, w.Body, err, wantEvent)
			}
		})
	}
}

// TestWeb checks that the TCP listener exposes no route that changes state or reveals a password.
func TestWeb(t *testing.T) {
	metrics := http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_, _ = io.WriteString(w, "quorate_up 1\n")
	})
	agent := &fakeAgent{Admin: &fakeAdmin{}, status: fixedStatus(healthy())}
	web := must.Get(ListenHTTP("127.0.0.1:0", agent, metrics, options()))(t)
	defer background.Run(t, web.Run)()
	for _, tc := range []struct {
		method, path string
		code         int
	}{
		{"GET", "/metrics", 200},
		{"GET", "/healthz", 200},
		{"GET", "/readyz", 200},
		{"GET", "/v1/status", 200},
		{"GET", "/v1/vrrp", 200},
		{"GET", "/v1/events?after=7", 200},
		{"GET", "/v1/history", 200},
		{"GET", "/v1/explain/web", 200},
		{"GET", "/v1/history/1", 404},
		{"GET", "/v1/snapshot", 404},
		{"POST", "/metrics", 405},
		{"POST", "/v1/status", 405},
		{"POST", "/v1/move", 404},
		{"POST", "/v1/release", 404},
		{"POST", "/v1/drain", 404},
		{"POST", "/v1/undrain", 404},
		{"POST", "/v1/remove", 404},
		{"POST", "/v1/apply", 404},
		{"POST", "/v1/rollback", 404},
		{"POST", "/v1/restore", 404},
		{"GET", "/", 200},
		{"POST", "/", 405},
		{"GET", "/page/", 404},
		{"GET", "/debug/pprof/", 404},
	} {
		req, err := http.NewRequestWithContext(t.Context(), tc.method, "http://"+web.Address()+tc.path,
			strings.NewReader("{}"))
		must.Do(t, err)
		resp, err := http.DefaultClient.Do(req)
		must.Do(t, err)
		body, err := io.ReadAll(resp.Body)
		if err != nil || resp.StatusCode != tc.code || resp.Header.Get(VersionHeader) != "1.2.3" {
			t.Errorf("%s %s over TCP = %s %s (read error %v) with version %q, want %d with version 1.2.3",
				tc.method, tc.path, resp.Status, body, err, resp.Header.Get(VersionHeader), tc.code)
		}
		_ = resp.Body.Close()
	}
	http.DefaultClient.CloseIdleConnections()
}

// TestWebRejectsCommands checks that no command is available over TCP, including any added later.
func TestWebRejectsCommands(t *testing.T) {
	agent := &fakeAgent{Admin: &fakeAdmin{}, status: fixedStatus(healthy())}
	web := handler{agent: agent, opts: options(), clientAccess: fixedAccess(accessAnonymous)}
	for rt := range web.jsonRoutes() {
		path := rt.path
		if rt.method == "" {
			continue
		}
		w := httptest.NewRecorder()
		web.mux().ServeHTTP(w, httptest.NewRequest(rt.method, path, strings.NewReader("{}")))
		if w.Code != http.StatusNotFound {
			t.Errorf("%s %s over TCP = %d %s, want 404", rt.method, path, w.Code, w.Body)
		}
	}
}

func TestListenHTTPErrorHints(t *testing.T) {
	l := must.Get(new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0"))(t)
	defer l.Close()
	for address, want := range map[string]string{
		l.Addr().String(): "use a free port",
		"192.0.2.77:7951": "an address that this host has at boot",
	} {
		w, err := ListenHTTP(address, nil, nil, options())
		if err == nil {
			_ = w.Close()
		}
		if err == nil || !strings.Contains(err.Error(), want) ||
			!strings.Contains(err.Error(), "http: listen on "+address) {
			t.Errorf("ListenHTTP(%s) error = %v, want one that names the address and advises %q", address, err, want)
		}
	}
}
