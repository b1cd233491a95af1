package services

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/tests/testutil/eventually"
	"github.com/quorate/quorate/tests/testutil/must"
)

const (
	// metricsAddress is added to every example as the key http.
	metricsAddress = "127.0.0.1:7951"
	alertRules     = "../../../deploy/prometheus/quorate.rules.yaml"
)

// wantHealthy waits until every node's status is OK and the shipped alert rules fire no alert.
// If the ids of warnings are given, the status must have exactly those instead of being OK.
func (s *site) wantHealthy(t *testing.T, warnings ...string) {
	t.Helper()
	for deadline := time.Now().Add(eventually.Slack); ; time.Sleep(250 * time.Millisecond) {
		err := s.checkVerdicts(warnings)
		if err == nil {
			err = s.checkAlerts(t)
		}
		if err == nil {
			return
		}
		if time.Now().After(deadline) {
			t.Fatalf("timed out waiting for a healthy status without alerts: %v", err)
		}
	}
}

// awaitEndOfFlapping waits out the warning that a test causes with four failovers in a row. That takes two
// minutes.
func (s *site) awaitEndOfFlapping(t *testing.T) {
	t.Helper()
	deadline := time.Now().Add(2*time.Minute + eventually.Slack)
	isFlapping := func(h *host) bool {
		out, _ := h.Run("quorate status") // wantHealthy reports a failure
		return strings.Contains(out, "[flapping]")
	}
	for slices.ContainsFunc(s.hosts, isFlapping) {
		if time.Now().After(deadline) {
			t.Fatal("the status has the warning flapping long after the last failover, want it to end after two minutes")
		}
		time.Sleep(2 * time.Second)
	}
}

func (s *site) checkVerdicts(warnings []string) error {
	verdict := "ok"
	if len(warnings) > 0 {
		verdict = "warning"
	}
	for _, h := range s.hosts {
		out, _ := h.Run("quorate status --json") // the verdict says more than the exit code
		var status struct {
			Verdict  string
			Findings []struct{ ID string }
		}
		err := json.Unmarshal([]byte(out), &status)
		var ids []string
		for _, f := range status.Findings {
			ids = append(ids, f.ID)
		}
		if err != nil || status.Verdict != verdict || !slices.Equal(ids, warnings) {
			text, _ := h.Run("quorate status 2>&1")
			return fmt.Errorf("%s has the verdict %q and the findings %q, want %q and %q:\n%s",
				h.Name, status.Verdict, ids, verdict, warnings, text)
		}
	}
	return nil
}

// checkAlerts scrapes all nodes once, and has promtool evaluate the alert rules as if the metrics
// kept these values for longer than any rule waits. It returns an error that names the alerts.
func (s *site) checkAlerts(t *testing.T) error {
	t.Helper()
	if _, err := exec.LookPath("promtool"); err != nil {
		t.Log("SKIPPED, NOT TESTED: the alert rules, because promtool is not installed (make needs)")
		return nil
	}
	var test strings.Builder
	fmt.Fprintf(&test, "rule_files: [%q]\ntests:\n- interval: 1m\n  input_series:\n",
		must.Get(filepath.Abs(alertRules))(t))
	for _, h := range s.hosts {
		metrics, err := h.scrape()
		if err != nil {
			return fmt.Errorf("scrape %s: %w", h.Name, err)
		}
		if !strings.Contains(metrics, "\nquorate_up 1\n") {
			return fmt.Errorf("the metrics of %s lack quorate_up 1", h.Name)
		}
		for line := range strings.Lines(metrics) {
			i := strings.LastIndexByte(line, ' ')
			if !strings.HasPrefix(line, "quorate_") {
				continue
			}
			name, labels, _ := strings.Cut(strings.TrimSuffix(line[:i], "}"), "{")
			series := fmt.Sprintf("%s{job=\"quorate\",instance=%q,%s}", name, h.Name, labels)
			fmt.Fprintf(&test, "  - {series: %q, values: '%s+0x20'}\n", series, strings.TrimSpace(line[i:]))
		}
	}
	test.WriteString("  promql_expr_test: [{expr: ALERTS, eval_time: 20m, exp_samples: []}]\n")
	file := filepath.Join(t.TempDir(), "alerts.yaml")
	must.Do(t, os.WriteFile(file, []byte(test.String()), 0o600))
	if out, err := exec.Command("promtool", "test", "rules", file).CombinedOutput(); err != nil {
		return fmt.Errorf("promtool test rules, expecting no alerts: %w: %s", err, out)
	}
	return nil
}

// httpClient returns a client that connects from the host.
func (h *host) httpClient() *http.Client {
	dial := func(_ context.Context, network, address string) (conn net.Conn, err error) {
		err = h.Do(func() error {
			conn, err = net.Dial(network, address)
			return err
		})
		return conn, err
	}
	return &http.Client{
		Timeout:   10 * time.Second,
		Transport: &http.Transport{DialContext: dial, DisableKeepAlives: true},
	}
}

// scrape returns the metrics of the host's daemon.
func (h *host) scrape() (string, error) {
	resp, err := h.httpClient().Get("http://" + metricsAddress + "/metrics")
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	return string(body), err
}

// wantAlert waits until the named alert would fire. It shows that wantHealthy can fail.
func (s *site) wantAlert(t *testing.T, alert string) {
	t.Helper()
	if _, err := exec.LookPath("promtool"); err != nil {
		return // wantHealthy has logged that
	}
	until(t, "the alert "+alert+" fires", func() bool {
		err := s.checkAlerts(t)
		return err != nil && strings.Contains(err.Error(), `alertname="`+alert+`"`)
	})
}
