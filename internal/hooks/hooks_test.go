package hooks

import (
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/tests/testutil/eventually"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/syncbuf"
)

// A recorder collects the lines that hooks write to a file, and the Runner's results and log.
type recorder struct {
	dir     string
	results chan core.HookFinished
	syncbuf.Buffer
}

// argv returns a command that runs a shell script with $OUT set to the recorder's file.
func (r *recorder) argv(script string) []string {
	return []string{"/bin/sh", "-c", "OUT=" + r.dir + "/out\n" + script}
}

// echo returns a command that records word, the group and the transition.
func (r *recorder) echo(word string) []string {
	return r.argv(`echo ` + word + ` $QUORATE_GROUP $QUORATE_PREVIOUS-$QUORATE_STATE >>$OUT`)
}

func (r *recorder) lines() []string {
	b, err := os.ReadFile(filepath.Join(r.dir, "out"))
	if err != nil || len(b) == 0 { // the shell creates the file before it writes the first line
		return nil
	}
	return strings.Split(strings.TrimSuffix(string(b), "\n"), "\n")
}

// await waits until the hooks have written at least n lines, and returns them.
func (r *recorder) await(t *testing.T, n int) []string {
	t.Helper()
	for deadline := time.Now().Add(eventually.Slack); time.Now().Before(deadline); time.Sleep(2 * time.Millisecond) {
		if l := r.lines(); len(l) >= n {
			return l
		}
	}
	t.Fatalf("timed out: the hooks wrote %q, want at least %d lines; log:\n%s", r.lines(), n, r.String())
	return nil
}

// result waits for the next result of the Runner.
func (r *recorder) result(t *testing.T) core.HookFinished {
	t.Helper()
	select {
	case result := <-r.results:
		return result
	case <-time.After(eventually.Slack):
		t.Fatalf("timed out: the Runner reported no result, want one; log:\n%s", r.String())
		return core.HookFinished{}
	}
}

func newRunner(t *testing.T) (*Runner, *recorder) {
	rec := &recorder{dir: t.TempDir(), results: make(chan core.HookFinished, 1000)}
	r := New(Options{
		Cluster: "prod",
		Node:    "n1",
		Report:  func(result core.HookFinished) { rec.results <- result },
		Log:     slog.New(slog.NewTextHandler(rec, &slog.HandlerOptions{Level: slog.LevelDebug})),
	})
	r.abortTimeout = eventually.Slack
	t.Cleanup(func() { r.Close(nil, 0) })
	return r, rec
}

// activeHook returns the request to run argv as the active hook of a group.
func activeHook(group string, argv []string) core.RunHook {
	return core.RunHook{
		Group:   group,
		Gen:     42,
		Argv:    argv,
		Timeout: eventually.Slack,
		HookInput: core.HookInput{
			Hook:      core.HookActive,
			Previous:  core.HookBackup,
			Epoch:     7,
			Reason:    "owner-lost",
			Addresses: []netip.Prefix{netip.MustParsePrefix("192.0.2.10/24"), netip.MustParsePrefix("2001:db8::1/64")},
		},
	}
}

func TestHookInput(t *testing.T) {
	r, rec := newRunner(t)
	// The hook also inherits the variables that the test runner sets.
	const script = `cat >>$OUT; env -u QUORATE_BINARY -u QUORATE_LONG_TESTS | grep ^QUORATE_ | sort >>$OUT`
	r.Start(activeHook("web", rec.argv(script)))
	if got, want := rec.result(t), (core.HookFinished{Group: "web", Gen: 42}); got != want {
		t.Errorf("result of a successful hook = %+v, want %+v", got, want)
	}
	got := rec.await(t, 9)
	want := `{"cluster":"prod","node":"n1","group":"web","state":"active","previous":"backup","epoch":7,` +
		`"reason":"owner-lost","addresses":["192.0.2.10/24","2001:db8::1/64"]}`
	if got[0] != want {
		t.Errorf("the hook's stdin = %s\nwant %s", got[0], want)
	}
	env := []string{
		"QUORATE_ADDRESSES=192.0.2.10/24 2001:db8::1/64", "QUORATE_CLUSTER=prod", "QUORATE_EPOCH=7",
		"QUORATE_GROUP=web", "QUORATE_NODE=n1",
		"QUORATE_PREVIOUS=backup", "QUORATE_REASON=owner-lost", "QUORATE_STATE=active",
	}
	if !slices.Equal(got[1:], env) {
		t.Errorf("the hook's environment = %q\nwant %q", got[1:], env)
	}
}

// TestSlowHookDelaysOnlyItsGroup checks that a blocked hook delays the later hooks of its own
// group, but not those of other groups.
func TestSlowHookDelaysOnlyItsGroup(t *testing.T) {
	r, rec := newRunner(t)
	r.Start(activeHook("web", rec.argv(`echo begun >>$OUT; until [ -e $OUT.go ]; do sleep 0.01; done`)))
	rec.await(t, 1)
	r.Start(activeHook("web", rec.echo("after")))
	r.Start(activeHook("db", rec.echo("other")))
	rec.await(t, 2)
	if got := r.Running(); len(got) == 0 || got[0].Group != "web" {
		t.Errorf("Running() while web's hook is blocked = %+v, want that hook first", got)
	}
	must.Do(t, os.WriteFile(filepath.Join(rec.dir, "out.go"), nil, 0o600))
	want := []string{"begun", "other db backup-active", "after web backup-active"}
	if got := rec.await(t, 3); !slices.Equal(got, want) {
		t.Errorf("order of hook runs while web's hook is blocked = %q, want %q", got, want)
	}
}

// TestHookKilledAtTimeout checks that a hook that never exits is killed together with its children.
func TestHookKilledAtTimeout(t *testing.T) {
	r, rec := newRunner(t)
	h := activeHook("web", rec.argv(`sleep 1000 & wait`))
	h.Timeout = 100 * time.Millisecond
	r.Start(h)
	const want = "/bin/sh: timed out after 100ms"
	if got := rec.result(t); !got.TimedOut || fmt.Sprint(got.Err) != want {
		t.Errorf("result of a hanging hook = %+v, want TimedOut and the error %q", got, want)
	}
	// After a stall of killTimeout, the result is reported before this message is logged.
	eventually.True(t, "the Runner logs \"hook was killed\" for the hook that timed out", 0, func() bool {
		return strings.Contains(rec.String(), "hook was killed")
	})
}

// TestBadPrograms checks that a hook that fails or cannot be started is reported and logged. The
// error reaches the other nodes, so it must contain neither the arguments nor the output.
func TestBadPrograms(t *testing.T) {
	r, rec := newRunner(t)
	plain := filepath.Join(t.TempDir(), "plain")
	must.Do(t, os.WriteFile(plain, []byte("#!/bin/sh\n"), 0o600))
	for _, tt := range []struct {
		argv    []string
		wantLog string
	}{
		{[]string{"/nowhere/hook"}, "it does not exist on this node; install it"},
		{[]string{plain}, "chmod +x"},
		{rec.argv(`echo secret; exit 4`), `error="exit status 4" printed=secret`},
		{rec.argv("yes | head -c 4M; exit 5"), `error="exit status 5"`},
	} {
		r.Start(activeHook("web", tt.argv))
		if got := rec.result(t); got.Err == nil || got.TimedOut || strings.Contains(got.Err.Error(), "secret") {
			t.Errorf("result of the hook %q = %+v, want an error without the word secret, and no timeout", tt.argv, got)
		}
		if !strings.Contains(rec.String(), tt.wantLog) {
			t.Errorf("log of the hook %q lacks %q:\n%s", tt.argv, tt.wantLog, rec.String())
		}
	}
}

// TestCloseWaits checks that the hooks of an abrupt shutdown still run, in order.
func TestCloseWaits(t *testing.T) {
	r, rec := newRunner(t)
	r.Start(activeHook("web", rec.argv(`sleep 0.1; echo first >>$OUT`)))
	r.Start(activeHook("web", rec.argv(`echo last >>$OUT`)))
	r.Close(nil, 0)
	if got, want := rec.lines(), []string{"first", "last"}; !slices.Equal(got, want) {
		t.Errorf("hook runs when Close returned = %q, want all queued hooks: %q", got, want)
	}
}

// TestCloseKills checks that hooks are killed when the time for an abrupt shutdown has passed.
func TestCloseKills(t *testing.T) {
	r, rec := newRunner(t)
	r.abortTimeout = 50 * time.Millisecond
	r.Start(activeHook("web", rec.argv(`echo begun >>$OUT; sleep 1000`)))
	r.Start(activeHook("web", rec.echo("never")))
	rec.await(t, 1)
	r.Close(nil, 0)
	rec.result(t)
	rec.result(t)
	if got := rec.lines(); len(got) != 1 {
		t.Errorf("hook runs after Close = %q, want only the one that had already started", got)
	}
	if got := rec.String(); !strings.Contains(got, "did not exit in time; killing them") {
		t.Errorf("log after Close lacks \"did not exit in time; killing them\":\n%s", got)
	}
}

// TestManyGroups checks that no hook is lost if there are more than can run at once.
func TestManyGroups(t *testing.T) {
	r, rec := newRunner(t)
	const groups = 3 * core.MaxRunningHooks
	for i := range groups {
		r.Start(activeHook(fmt.Sprint("g", i), rec.echo("up")))
	}
	for range groups {
		rec.result(t)
	}
	if got := len(rec.lines()); got != groups || len(r.Running()) > 0 {
		t.Errorf("after all results, %d hooks have run and Running() = %+v; want %d and none",
			got, r.Running(), groups)
	}
}

// Notifications that fill all of their slots do not delay a hook, not even one of the same group.
func TestNotificationsDelayNoHook(t *testing.T) {
	r, rec := newRunner(t)
	release := filepath.Join(rec.dir, "release")
	for i := range core.MaxRunningHooks {
		h := activeHook(fmt.Sprint("group", i), rec.argv(`echo mail >>$OUT; until [ -e `+release+` ]; do sleep 0.2; done`))
		h.IsNotification = true
		r.Start(h)
	}
	rec.await(t, core.MaxRunningHooks)
	h := activeHook("group0", rec.echo("own"))
	h.Gen = 77
	r.Start(h)
	if got := rec.result(t); got.Gen != h.Gen || got.Err != nil {
		t.Errorf("first result = %+v, want the success of the hook with Gen %d", got, h.Gen)
	}
	if err := os.WriteFile(release, nil, 0o600); err != nil {
		t.Fatal(err)
	}
}

func TestExcusedFailures(t *testing.T) {
	for _, tt := range []struct{ expendable, hostStopping, want bool }{
		{expendable: true, hostStopping: true, want: true},
		{expendable: true},
		{hostStopping: true},
	} {
		r, rec := newRunner(t)
		r.opt.IsHostStopping = func() bool { return tt.hostStopping }
		h := activeHook("web", rec.argv("exit 1"))
		h.IsExpendable = tt.expendable
		r.Start(h)
		if got := rec.result(t); got.Excused != tt.want || !strings.Contains(rec.String(), "hook failed") {
			t.Errorf("%+v: result = %+v, want a logged failure with Excused = %t; log:\n%s", tt, got, tt.want, rec.String())
		}
	}
}

func TestCutShortExpendable(t *testing.T) {
	r, rec := newRunner(t)
	r.opt.IsHostStopping = func() bool { return true }
	const blocked = `echo started >>$OUT; until [ -e $OUT.go ]; do sleep 0.01; done`
	expendable := activeHook("web", rec.argv(blocked))
	expendable.IsExpendable = true
	r.Start(expendable)
	r.Start(expendable) // waits for the first
	r.Start(activeHook("db", rec.argv(blocked)))
	rec.await(t, 2)

	r.CutShortExpendable()
	for range 2 {
		if got := rec.result(t); got.Group != "web" || !got.Excused || !errors.Is(got.Err, errCutShort) {
			t.Errorf("result after CutShortExpendable() = %+v, want an excused failure of web's hook", got)
		}
	}
	if got := r.Running(); len(got) != 1 || got[0].Group != "db" || got[0].IsExpendable {
		t.Errorf("Running() after CutShortExpendable() = %+v, want only the essential hook of db", got)
	}
	must.Do(t, os.WriteFile(rec.dir+"/out.go", nil, 0o600))
	if got := rec.result(t); got.Err != nil {
		t.Errorf("result of the essential hook = %+v, want success", got)
	}
}

func TestCutShortLetsNextProgramRun(t *testing.T) {
	r, rec := newRunner(t)
	r.Start(activeHook("web", rec.argv(`echo started >>$OUT; sleep 1000`)))
	r.Start(activeHook("web", rec.argv(`true`)))
	rec.await(t, 1)
	r.CutShort(r.Running()[0])
	first, second := rec.result(t).Err, rec.result(t).Err
	if err := errors.Join(first, second); !errors.Is(err, errCutShort) || first != nil && second != nil {
		t.Errorf("results after CutShort() = %v and %v, want one program cut short and one success", first, second)
	}
}
