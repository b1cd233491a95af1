package hooks

import (
	"encoding/json"
	"fmt"
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/tests/testutil/background"
	"github.com/quorate/quorate/tests/testutil/eventually"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/syncbuf"
)

// A recorder collects the lines that hooks write to a file, and the Runner's log.
type recorder struct {
	dir string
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
	if err != nil {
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

// startRunner starts a Runner, after passing it to change if that is not nil. stop stops the Runner
// and waits for it.
func startRunner(t *testing.T, change func(*Runner)) (r *Runner, rec *recorder, stop func()) {
	t.Helper()
	rec = &recorder{dir: t.TempDir()}
	r = New(Options{
		Cluster:  "prod",
		Node:     "n1",
		FIFO:     "",
		Priority: func(fsm.Group) uint8 { return 150 },
		Log:      slog.New(slog.NewTextHandler(rec, &slog.HandlerOptions{Level: slog.LevelDebug})),
	})
	r.shutdownTimeout = eventually.Slack
	if change != nil {
		change(r)
	}
	stop = background.Run(t, r.Run)
	return r, rec, stop
}

func group(name string, h fsm.Hooks) fsm.Group {
	if h.Timeout == 0 {
		h.Timeout = eventually.Slack
	}
	return fsm.Group{Name: name, Hooks: h}
}

const active, backup, fault = nodestatus.GroupActive, nodestatus.GroupBackup, nodestatus.GroupFault

func transition(group string, from, state nodestatus.GroupState) core.Transition {
	return core.Transition{
		Group:     group,
		From:      from,
		To:        state,
		Epoch:     7,
		Reason:    "owner-lost",
		Addresses: []netip.Prefix{netip.MustParsePrefix("192.0.2.10/24"), netip.MustParsePrefix("2001:db8::1/64")},
	}
}

func TestHookInput(t *testing.T) {
	r, rec, _ := startRunner(t, nil)
	// The hook also inherits the variables that the test runner sets.
	const script = `cat >>$OUT; env -u QUORATE_BINARY -u QUORATE_LONG_TESTS | grep ^QUORATE_ | sort >>$OUT`
	r.Update(fsm.Document{Groups: []fsm.Group{group("web", fsm.Hooks{Active: rec.argv(script)})}})
	r.Transition(transition("web", backup, active))
	got := rec.await(t, 9)
	var m map[string]any
	if err := json.Unmarshal([]byte(got[0]), &m); err != nil {
		t.Fatalf("the hook's stdin %q is not valid JSON: %v", got[0], err)
	}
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

// TestOrder checks that a group's hooks run in order, its own before the cluster-wide ones, and
// that nothing runs for a state without a hook.
func TestOrder(t *testing.T) {
	r, rec, _ := startRunner(t, nil)
	own := fsm.Hooks{
		Active: rec.argv(`sleep 0.05; echo own $QUORATE_PREVIOUS-$QUORATE_STATE >>$OUT`),
		Fault:  rec.echo("fault"),
	}
	r.Update(fsm.Document{Groups: []fsm.Group{group("web", own)}, Hooks: fsm.Hooks{
		Active:  rec.argv(`echo all $QUORATE_PREVIOUS-$QUORATE_STATE >>$OUT`),
		Backup:  rec.argv(`echo all $QUORATE_PREVIOUS-$QUORATE_STATE >>$OUT`),
		Timeout: eventually.Slack,
	}})
	transitions := [][2]nodestatus.GroupState{
		{"", backup}, {backup, active}, {active, active}, {active, fault}, {fault, backup},
	}
	for _, s := range transitions {
		r.Transition(transition("web", s[0], s[1]))
	}
	want := []string{"all -backup", "own backup-active", "all backup-active", "own active-active", "all active-active",
		"fault web active-fault", "all fault-backup"}
	if got := rec.await(t, len(want)); !slices.Equal(got, want) {
		t.Errorf("order of hook runs = %q\nwant %q", got, want)
	}
}

// TestSlowHookDelaysOnlyItsGroup checks that a blocked hook delays the later hooks of its own
// group, but not those of other groups.
func TestSlowHookDelaysOnlyItsGroup(t *testing.T) {
	r, rec, _ := startRunner(t, nil)
	r.Update(fsm.Document{Groups: []fsm.Group{
		group("web", fsm.Hooks{
			Active: rec.argv(`echo begun >>$OUT; until [ -e $OUT.go ]; do sleep 0.01; done`),
			Backup: rec.echo("after"),
		}),
		group("db", fsm.Hooks{Active: rec.echo("other")}),
	}})
	r.Transition(transition("web", backup, active))
	rec.await(t, 1)
	r.Transition(transition("web", active, backup))
	r.Transition(transition("db", backup, active))
	rec.await(t, 2)
	must.Do(t, os.WriteFile(filepath.Join(rec.dir, "out.go"), nil, 0o600))
	want := []string{"begun", "other db backup-active", "after web active-backup"}
	if got := rec.await(t, 3); !slices.Equal(got, want) {
		t.Errorf("order of hook runs while web's hook is blocked = %q, want %q", got, want)
	}
}

// TestHookKilledAtTimeout checks that a hook that never exits is killed together with its children.
func TestHookKilledAtTimeout(t *testing.T) {
	r, rec, _ := startRunner(t, nil)
	r.Update(fsm.Document{
		Groups: []fsm.Group{group("web", fsm.Hooks{
			Active:  rec.argv(`sleep 1000 & wait`),
			Timeout: 100 * time.Millisecond,
		})},
		Hooks: fsm.Hooks{Active: rec.echo("after"), Timeout: eventually.Slack},
	})
	r.Transition(transition("web", backup, active))
	rec.await(t, 1)
	// After a stall of killTimeout, the next hook starts before this message is logged.
	eventually.True(t, "the Runner logs \"hook was killed\" for the hook that timed out", 0, func() bool {
		return strings.Contains(rec.String(), "hook was killed")
	})
}

// TestBadPrograms checks that a hook that fails or cannot be started is logged, and that the next
// hook still runs.
func TestBadPrograms(t *testing.T) {
	r, rec, _ := startRunner(t, nil)
	plain := filepath.Join(t.TempDir(), "plain")
	must.Do(t, os.WriteFile(plain, []byte("#!/bin/sh\n"), 0o600))
	r.Update(fsm.Document{
		Groups: []fsm.Group{
			group("web", fsm.Hooks{
				Active: []string{"/nowhere/hook"},
				Backup: []string{plain},
				Fault:  rec.argv(`echo no cloud; exit 4`),
			}),
		},
		Hooks: fsm.Hooks{
			Active:  rec.echo("on"),
			Backup:  rec.echo("on"),
			Fault:   rec.argv("yes | head -c 4M; echo on >>$OUT"),
			Timeout: eventually.Slack,
		},
	})
	r.Transition(transition("web", backup, active))
	r.Transition(transition("web", active, backup))
	r.Transition(transition("web", backup, fault))
	rec.await(t, 3)
	for _, want := range []string{"it does not exist on this node; install it", "chmod +x",
		`error="exit status 4" printed="no cloud"`} {
		if !strings.Contains(rec.String(), want) {
			t.Errorf("log of the failed hooks lacks %q:\n%s", want, rec.String())
		}
	}
}

// TestDeletedGroupRunsFinalHooks checks that the last transition of a deleted group runs the hooks
// that the group had.
func TestDeletedGroupRunsFinalHooks(t *testing.T) {
	r, rec, _ := startRunner(t, nil)
	r.Update(fsm.Document{
		Groups: []fsm.Group{
			group("web", fsm.Hooks{Backup: rec.echo("own")}),
			group("db", fsm.Hooks{Backup: rec.echo("own")}),
		},
	})
	r.Transition(transition("web", backup, active))
	r.Transition(transition("web", active, fault))
	r.Update(fsm.Document{Revision: 2})
	r.Update(fsm.Document{Revision: 3})
	r.Transition(transition("web", fault, backup))
	rec.await(t, 1)
	if len(r.nonBackup) > 0 {
		t.Errorf("after the deleted group became backup, nonBackup = %v, want it empty", r.nonBackup)
	}
	// A new group with the same name uses its own hooks.
	r.Update(fsm.Document{Revision: 4, Groups: []fsm.Group{group("web", fsm.Hooks{Backup: rec.echo("new")})}})
	r.Transition(transition("web", active, backup))
	want := []string{"own web fault-backup", "new web active-backup"}
	if got := rec.await(t, 2); !slices.Equal(got, want) {
		t.Errorf("hook runs of a deleted and recreated group = %q, want %q", got, want)
	}
}

// TestStopWaits checks that hooks queued before shutdown still run.
func TestStopWaits(t *testing.T) {
	r, rec, stop := startRunner(t, nil)
	r.Update(fsm.Document{
		Groups: []fsm.Group{group("web", fsm.Hooks{
			Active: rec.argv(`sleep 0.1; echo first >>$OUT`),
			Backup: rec.echo("last"),
		})},
	})
	r.Transition(transition("web", backup, active))
	r.Transition(transition("web", active, backup))
	stop()
	if got, want := rec.lines(), []string{"first", "last web active-backup"}; !slices.Equal(got, want) {
		t.Errorf("hook runs when Run returned = %q, want all queued hooks: %q", got, want)
	}
}

// TestStopKills checks that hooks are killed when the shutdown timeout expires.
func TestStopKills(t *testing.T) {
	r, rec, stop := startRunner(t, func(r *Runner) { r.shutdownTimeout = 50 * time.Millisecond })
	r.Update(fsm.Document{
		Groups: []fsm.Group{group("web", fsm.Hooks{
			Active:  rec.argv(`echo begun >>$OUT; sleep 1000`),
			Backup:  rec.echo("never"),
			Timeout: time.Hour,
		})},
	})
	r.Transition(transition("web", backup, active))
	r.Transition(transition("web", active, backup))
	rec.await(t, 1)
	stop()
	if got := rec.lines(); len(got) != 1 {
		t.Errorf("hook runs after the shutdown timeout = %q, want only the one that had already started", got)
	}
	if got := rec.String(); !strings.Contains(got, "did not exit in time; killing them") {
		t.Errorf("log after the shutdown timeout lacks \"did not exit in time; killing them\":\n%s", got)
	}
}

// TestManyGroups checks that the hooks of many groups run concurrently and that none is lost.
func TestManyGroups(t *testing.T) {
	r, rec, stop := startRunner(t, nil)
	var doc fsm.Document
	for i := range 3 * maxRunning {
		doc.Groups = append(doc.Groups, group(fmt.Sprint("g", i), fsm.Hooks{Active: rec.echo("up")}))
	}
	r.Update(doc)
	for _, g := range doc.Groups {
		r.Transition(transition(g.Name, backup, active))
	}
	rec.await(t, len(doc.Groups))
	stop()
	if len(r.queues) > 0 {
		t.Errorf("%d queues are left after all hooks ran, want 0", len(r.queues))
	}
}

func TestFullQueueKeepsFirstAndLast(t *testing.T) {
	var q queue
	states := []nodestatus.GroupState{active, backup}
	for i := range maxWaiting {
		j := job{transition: core.Transition{To: states[i%2], From: states[(i+1)%2], Epoch: uint64(i)}}
		if n := q.push(j); n != 0 {
			t.Fatalf("push(job %d) to a queue with room skipped %d jobs, want 0", i, n)
		}
	}
	if n := q.push(job{transition: core.Transition{To: fault, From: backup, Epoch: 99}}); n != maxWaiting-1 {
		t.Errorf("push() to a full queue skipped %d jobs, want %d", n, maxWaiting-1)
	}
	first, _ := q.pop()
	last, _ := q.pop()
	if first.transition.Epoch != 0 || first.skipped != 0 {
		t.Errorf("first job after an overflow = %+v, want epoch 0 and none skipped", first)
	}
	if last.transition.Epoch != 99 || last.transition.From != active || last.skipped != maxWaiting-1 {
		t.Errorf("second job after an overflow = %+v, want epoch 99, from active, %d skipped", last, maxWaiting-1)
	}
	if j, ok := q.pop(); ok {
		t.Errorf("third pop() after an overflow = %+v, want an empty queue", j)
	}
	// After repeated overflows, each skipped transition is counted exactly once.
	q = queue{}
	for i := range 10 * maxWaiting {
		q.push(job{transition: core.Transition{Epoch: uint64(i)}})
		if len(q.waiting) > maxWaiting {
			t.Fatalf("queue length = %d, want at most %d", len(q.waiting), maxWaiting)
		}
	}
	total := 0
	for j, ok := q.pop(); ok; j, ok = q.pop() {
		total += 1 + j.skipped
	}
	if total != 10*maxWaiting {
		t.Errorf("after repeated overflows, queued plus skipped transitions = %d, want %d", total, 10*maxWaiting)
	}
}
