package scenarios

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/internal/api"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/tests/e2e/lab"
	"github.com/quorate/quorate/tests/testutil/eventually"
	"github.com/quorate/quorate/tests/testutil/must"
)

// pollInterval is the pause between status requests.
const pollInterval = 100 * time.Millisecond

// readLog returns everything that a process has logged so far, including its earlier runs.
func readLog(t *testing.T, p *lab.Process) string {
	t.Helper()
	b := must.Get(os.ReadFile(p.Log))(t)
	return string(b)
}

func checkNoPanic(t *testing.T, p *lab.Process) {
	t.Helper()
	for _, sign := range []string{"panic:", "fatal error:", "DATA RACE", "goroutine 1 ["} {
		if strings.Contains(readLog(t, p), sign) {
			t.Errorf("the log of %s contains %q, want no crash or data race:\n%s", p.Name, sign, readLog(t, p))
		}
	}
}

// waitForLog waits until a node's log contains all the given strings.
func waitForLog(t *testing.T, n *lab.Node, limit time.Duration, words ...string) {
	t.Helper()
	waitUntil(t, fmt.Sprintf("the log of %s contains %q", n.Name, words), limit, func() bool {
		return containsAll(readLog(t, n.Process()), words...)
	})
}

func containsAll(text string, words ...string) bool {
	for _, w := range words {
		if !strings.Contains(text, w) {
			return false
		}
	}
	return true
}

// status returns the status of a running node, and waits for it if the node is busy.
func status(t *testing.T, n *lab.Node) (s lab.Status) {
	t.Helper()
	getStatus(t, n, &s)
	return s
}

// fullStatus is like status, but returns all fields.
func fullStatus(t *testing.T, n *lab.Node) (s nodestatus.Status) {
	t.Helper()
	getStatus(t, n, &s)
	return s
}

func getStatus(t *testing.T, n *lab.Node, into any) {
	t.Helper()
	for deadline := lab.Now().Add(eventually.Slack); ; time.Sleep(pollInterval) {
		err := lab.GetJSON(t.Context(), n.Socket, "/v1/status", into)
		if err == nil {
			return
		}
		if lab.Now() > deadline {
			t.Fatalf("get the status of %s: %v", n.Name, err)
		}
	}
}

// groupOf returns a node's status of the default group.
func groupOf(t *testing.T, n *lab.Node) lab.StatusVIP {
	t.Helper()
	g, ok := status(t, n).Group()
	if !ok {
		t.Fatalf("the status of %s lacks the group %q", n.Name, lab.Group)
	}
	return g
}

// waitForOwner waits until the status of asked shows that the node by owns and serves the group.
func waitForOwner(t *testing.T, asked *lab.Node, group string, by *lab.Node, limit time.Duration) lab.StatusVIP {
	t.Helper()
	var v lab.StatusVIP
	desc := fmt.Sprintf("the status of %s shows that %s holds %s", asked.Name, by.Name, group)
	waitUntil(t, desc, limit, func() bool {
		s, err := asked.APIStatus(t.Context())
		v, _ = s.GroupByName(group)
		return err == nil && v.Owner == by.Name && (v.Open || v.State == "active")
	})
	return v
}

// waitForProblem waits until the problems in a node's status contain all the given strings.
func waitForProblem(t *testing.T, n *lab.Node, limit time.Duration, words ...string) lab.Status {
	t.Helper()
	var s lab.Status
	waitUntil(t, fmt.Sprintf("%s reports a problem that contains %q", n.Name, words), limit, func() bool {
		var err error
		// The daemon may not have created its socket yet.
		s, err = n.APIStatus(t.Context())
		return err == nil && containsAll(strings.Join(s.Problems, "\n"), words...)
	})
	return s
}

// editConfig replaces the first occurrence of old in a node's configuration file. It fails the test
// if there is none.
func editConfig(t *testing.T, n *lab.Node, old, with string) {
	t.Helper()
	b := must.Get(os.ReadFile(n.Config))(t)
	if !strings.Contains(string(b), old) {
		t.Fatalf("cannot edit the configuration of %s, because it does not contain %q:\n%s", n.Name, old, b)
	}
	must.Do(t, os.WriteFile(n.Config, []byte(strings.Replace(string(b), old, with, 1)), 0o644))
}

// expectCLI runs a quorate command against n's daemon, on n's host, and returns its output. It
// fails the test unless the command exits with wantCode and prints all strings in wantText.
func expectCLI(t *testing.T, c *lab.Cluster, n *lab.Node, wantCode int, wantText []string, args ...string) string {
	t.Helper()
	argv := slices.Concat([]string{c.Options().Binary}, args, []string{"--socket", n.Socket})
	var code int
	var out string
	_ = c.Lab.RetryTransient(t.Context(), func() error { // the result is checked below
		if code, out = runOn(t, n.Host, argv...); code != wantCode {
			return errors.New(out)
		}
		return nil
	})
	if code != wantCode || !containsAll(out, wantText...) {
		t.Fatalf("quorate %s on %s exited with %d, want %d and output that contains %q; output:\n%s",
			strings.Join(args, " "), n.Name, code, wantCode, wantText, out)
	}
	return out
}

// mustCLI runs a quorate command against n's daemon and returns its output. It retries transient
// errors, and fails the test on any other.
func mustCLI(t *testing.T, c *lab.Cluster, n *lab.Node, args ...string) string {
	t.Helper()
	var out []byte
	must.Do(t, c.Lab.RetryTransient(t.Context(), func() (err error) {
		out, err = lab.RunCLI(t.Context(), c.Options().Binary, append(args, "--socket", n.Socket)...)
		return err
	}))
	return string(out)
}

// cliOutput runs a quorate command against n's daemon, and returns its output or its error message.
func cliOutput(t *testing.T, c *lab.Cluster, n *lab.Node, args ...string) string {
	t.Helper()
	out, err := lab.RunCLI(t.Context(), c.Options().Binary, append(args, "--socket", n.Socket)...)
	if err != nil {
		return err.Error()
	}
	return string(out)
}

// httpGet sends a GET request to a node's HTTP server from the node's own host.
func httpGet(t *testing.T, n *lab.Node, path string) (int, string) {
	t.Helper()
	web := http.Client{
		Timeout:   commandTimeout,
		Transport: &http.Transport{DisableKeepAlives: true, DialContext: n.Dial},
	}
	req := must.Get(http.NewRequestWithContext(t.Context(), http.MethodGet, n.HTTPURL().String()+path, nil))(t)
	resp := must.Get(web.Do(req))(t)
	defer func() { _ = resp.Body.Close() }()
	body := must.Get(io.ReadAll(resp.Body))(t)
	return resp.StatusCode, string(body)
}

// listEvents returns the result of `quorate events` on a node.
func listEvents(t *testing.T, n *lab.Node, args ...string) (out api.Events) {
	t.Helper()
	args = append([]string{"events", "--json", "--socket", n.Socket}, args...)
	text := must.Get(lab.RunCLI(t.Context(), n.Binary, args...))(t)
	must.Do(t, json.Unmarshal(text, &out))
	return out
}
