package scenarios

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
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

// output is what a process has printed so far, in all its lives.
func output(t *testing.T, p *lab.Process) string {
	t.Helper()
	b := must.Get(os.ReadFile(p.Log))(t)
	return string(b)
}

func noPanic(t *testing.T, p *lab.Process) {
	t.Helper()
	for _, sign := range []string{"panic:", "fatal error:", "DATA RACE", "goroutine 1 ["} {
		if strings.Contains(output(t, p), sign) {
			t.Errorf("%s: its log has %q:\n%s", p.Name, sign, output(t, p))
		}
	}
}

// logged waits until a node's log has all the words.
func logged(t *testing.T, n *lab.Node, limit time.Duration, words ...string) {
	t.Helper()
	until(t, n.Name+" logs "+strings.Join(words, ", "), limit, func() bool {
		return hasAll(output(t, n.Process()), words...)
	})
}

func hasAll(text string, words ...string) bool {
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

// groupOf is the group as a node sees it.
func groupOf(t *testing.T, n *lab.Node) lab.StatusVIP {
	t.Helper()
	g, ok := status(t, n).Group()
	if !ok {
		t.Fatalf("%s knows no group %q", n.Name, lab.Group)
	}
	return g
}

// held waits until the node asked says that a group is owned and open on another.
func held(t *testing.T, asked *lab.Node, group string, by *lab.Node, limit time.Duration) lab.StatusVIP {
	t.Helper()
	var v lab.StatusVIP
	until(t, fmt.Sprintf("%s is held by %s, as %s sees it", group, by.Name, asked.Name), limit, func() bool {
		s, err := asked.APIStatus(t.Context())
		v, _ = s.GroupByName(group)
		return err == nil && v.Owner == by.Name && (v.Open || v.State == "active")
	})
	return v
}

// problem waits until a node's status names all the words among its problems.
func problem(t *testing.T, n *lab.Node, limit time.Duration, words ...string) lab.Status {
	t.Helper()
	var s lab.Status
	until(t, n.Name+" has the problem "+strings.Join(words, ", "), limit, func() bool {
		var err error
		// It may not have its socket yet.
		s, err = n.APIStatus(t.Context())
		return err == nil && hasAll(strings.Join(s.Problems, "\n"), words...)
	})
	return s
}

// edit replaces text in a node's configuration; old must be there.
func edit(t *testing.T, n *lab.Node, old, with string) {
	t.Helper()
	b := must.Get(os.ReadFile(n.Config))(t)
	if !strings.Contains(string(b), old) {
		t.Fatalf("the configuration of %s has no %q:\n%s", n.Name, old, b)
	}
	must.Do(t, os.WriteFile(n.Config, []byte(strings.Replace(string(b), old, with, 1)), 0o644))
}

// order gives a node an order on its own host; it must end with the code and say the words.
func order(t *testing.T, c *lab.Cluster, n *lab.Node, code int, words []string, args ...string) string {
	t.Helper()
	var got int
	var out string
	_ = c.Lab.RetryTransient(t.Context(), func() error { // what it said is judged below
		if got, out = call(t, n.Host, append([]string{c.Options().Binary}, args...)...); got != code {
			return errors.New(out)
		}
		return nil
	})
	if got != code || !hasAll(out, words...) {
		t.Fatalf("%s: quorate %s: exit %d, want %d with %q; it said:\n%s",
			n.Name, strings.Join(args, " "), got, code, words, out)
	}
	return out
}

// command calls a command of the node's own command line.
func command(t *testing.T, c *lab.Cluster, n *lab.Node, args ...string) string {
	t.Helper()
	var out []byte
	must.Do(t, c.Lab.RetryTransient(t.Context(), func() (err error) {
		out, err = lab.RunCLI(t.Context(), c.Options().Binary, append(args, "--socket", n.Socket)...)
		return err
	}))
	return string(out)
}

// says is what a command prints that asks a node, or its error.
func says(t *testing.T, c *lab.Cluster, n *lab.Node, args ...string) string {
	t.Helper()
	out, err := lab.RunCLI(t.Context(), c.Options().Binary, append(args, "--socket", n.Socket)...)
	if err != nil {
		return err.Error()
	}
	return string(out)
}

// fetch sends a GET request to a node's HTTP server from the node's own host.
func fetch(t *testing.T, n *lab.Node, path string) (int, string) {
	t.Helper()
	web := http.Client{
		Timeout:   commandTimeout,
		Transport: &http.Transport{DisableKeepAlives: true, DialContext: n.Dial},
	}
	req := must.Get(http.NewRequestWithContext(t.Context(), http.MethodGet, n.HTTPURL().String()+path, nil))(t)
	answer := must.Get(web.Do(req))(t)
	defer func() { _ = answer.Body.Close() }()
	body := must.Get(io.ReadAll(answer.Body))(t)
	return answer.StatusCode, string(body)
}

// told is the history as a node's command line tells it.
func told(t *testing.T, n *lab.Node, args ...string) (out api.Events) {
	t.Helper()
	text := must.Get(lab.RunCLI(t.Context(), n.Binary,
		append([]string{"events", "--json", "--socket", n.Socket}, args...)...))(t)
	must.Do(t, json.Unmarshal(text, &out))
	return out
}
