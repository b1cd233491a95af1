package health

import (
	"context"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/tests/testutil/background"
)

// A role check also times out on a primary, so the log must give the error and draw no conclusion.
func TestRoleCheckTimeoutIsNotLoggedAsAnotherRole(t *testing.T) {
	var log strings.Builder
	synctest.Test(t, func(t *testing.T) {
		c := New(Options{Node: "n1", Log: slog.New(slog.NewTextHandler(&log, nil)), Report: func(core.CheckResult) {}})
		c.makeProbe = func(spec, string) probe { return waitForTimeout }
		primary := check("primary")
		primary.SelectsRole = true
		c.Update(document(primary))
		background.Run(t, c.Run)
		time.Sleep(time.Minute)
	})
	const want = `msg="role check fails" check=primary error="timed out`
	if got := log.String(); !strings.Contains(got, want) {
		t.Errorf("the log after a timeout of a role check = %q, want it to contain %q", got, want)
	}
}

// The role check of a replica first fails because the service is still starting. The status must not
// keep showing that error once the service answers.
func TestRoleCheckReportsItsLatestError(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		primary := check("primary")
		primary.SelectsRole = true
		h := start(t, document(primary), map[string]func(context.Context) error{"primary": waitForTimeout})
		time.Sleep(time.Minute)
		h.expectReports(t, "primary false timed out (timeout 500ms)")
		h.setProbe("primary", fail)
		time.Sleep(time.Minute)
		h.expectReports(t, "primary false status 500, want 200")
	})
}
