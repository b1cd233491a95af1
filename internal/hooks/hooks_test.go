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

// A record is what programs wrote down, and what was logged.
type record struct {
	dir string
	syncbuf.Buffer
}

// argv is a program that runs a line of shell, with $OUT as the file of the record.
func (r *record) argv(script string) []string {
	return []string{"/bin/sh", "-c", "OUT=" + r.dir + "/out\n" + script}
}

// say is a program that notes a word with the group and state.
func (r *record) say(word string) []string {
	return r.argv(`echo ` + word + ` $QUORATE_GROUP $QUORATE_PREVIOUS-$QUORATE_STATE >>$OUT`)
}

func (r *record) lines() []string {
	b, err := os.ReadFile(filepath.Join(r.dir, "out"))
	if err != nil {
		return nil
	}
	return strings.Split(strings.TrimSuffix(string(b), "\n"), "\n")
}

// await returns what the programs noted once that is n lines.
func (r *record) await(t *testing.T, n int) []string {
	t.Helper()
	for end := time.Now().Add(eventually.Slack); time.Now().Before(end); time.Sleep(2 * time.Millisecond) {
		if l := r.lines(); len(l) >= n {
			return l
		}
	}
	t.Fatalf("noted %q, want %d lines; log:\n%s", r.lines(), n, r.String())
	return nil
}

// begin runs a Runner; end stops it and waits.
func begin(t *testing.T, change func(*Runner)) (r *Runner, rec *record, end func()) {
	t.Helper()
	rec = &record{dir: t.TempDir()}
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
	end = background.Run(t, r.Run)
	return r, rec, end
}

func group(name string, h fsm.Hooks) fsm.Group {
	if h.Timeout == 0 {
		h.Timeout = eventually.Slack
	}
	return fsm.Group{Name: name, Hooks: h}
}

const active, backup, fault = nodestatus.GroupActive, nodestatus.GroupBackup, nodestatus.GroupFault

func to(group string, from, state nodestatus.GroupState) core.Transition {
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
	r, rec, _ := begin(t, nil)
	// The hook also inherits the variables that the test runner sets.
	const script = `cat >>$OUT; env -u QUORATE_BINARY -u QUORATE_LONG_TESTS | grep ^QUORATE_ | sort >>$OUT`
	r.Update(fsm.Document{Groups: []fsm.Group{group("web", fsm.Hooks{Active: rec.argv(script)})}})
	r.Transition(to("web", backup, active))
	got := rec.await(t, 9)
	var m map[string]any
	if err := json.Unmarshal([]byte(got[0]), &m); err != nil {
		t.Fatalf("%q: %v", got[0], err)
	}
	want := `{"cluster":"prod","node":"n1","group":"web","state":"active","previous":"backup","epoch":7,"reason":"owner-lost","addresses":["192.0.2.10/24","2001:db8::1/64"]}`
	if got[0] != want {
		t.Errorf("stdin %s\nwant  %s", got[0], want)
	}
	env := []string{
		"QUORATE_ADDRESSES=192.0.2.10/24 2001:db8::1/64", "QUORATE_CLUSTER=prod", "QUORATE_EPOCH=7",
		"QUORATE_GROUP=web", "QUORATE_NODE=n1",
		"QUORATE_PREVIOUS=backup", "QUORATE_REASON=owner-lost", "QUORATE_STATE=active",
	}
	if !slices.Equal(got[1:], env) {
		t.Errorf("environment %q\nwant %q", got[1:], env)
	}
}

// TestOrder checks that a group's hooks run in order, its own before the cluster-wide ones, and
// that nothing runs for a state without a hook.
func TestOrder(t *testing.T) {
	r, rec, _ := begin(t, nil)
	own := fsm.Hooks{
		Active: rec.argv(`sleep 0.05; echo own $QUORATE_PREVIOUS-$QUORATE_STATE >>$OUT`),
		Fault:  rec.say("fault"),
	}
	r.Update(fsm.Document{Groups: []fsm.Group{group("web", own)}, Hooks: fsm.Hooks{
		Active:  rec.argv(`echo all $QUORATE_PREVIOUS-$QUORATE_STATE >>$OUT`),
		Backup:  rec.argv(`echo all $QUORATE_PREVIOUS-$QUORATE_STATE >>$OUT`),
		Timeout: eventually.Slack,
	}})
	for _, s := range [][2]nodestatus.GroupState{{"", backup}, {backup, active}, {active, active}, {active, fault},
		{fault, backup}} {
		r.Transition(to("web", s[0], s[1]))
	}
	want := []string{"all -backup", "own backup-active", "all backup-active", "own active-active", "all active-active",
		"fault web active-fault", "all fault-backup"}
	if got := rec.await(t, len(want)); !slices.Equal(got, want) {
		t.Errorf("noted %q\nwant  %q", got, want)
	}
}

// TestSlowHookDelaysOnlyItsGroup checks that a blocked hook delays the later hooks of its own
// group, but not those of other groups.
func TestSlowHookDelaysOnlyItsGroup(t *testing.T) {
	r, rec, _ := begin(t, nil)
	r.Update(fsm.Document{Groups: []fsm.Group{
		group("web", fsm.Hooks{
			Active: rec.argv(`echo begun >>$OUT; until [ -e $OUT.go ]; do sleep 0.01; done`),
			Backup: rec.say("after"),
		}),
		group("db", fsm.Hooks{Active: rec.say("other")}),
	}})
	r.Transition(to("web", backup, active))
	rec.await(t, 1)
	r.Transition(to("web", active, backup))
	r.Transition(to("db", backup, active))
	rec.await(t, 2)
	must.Do(t, os.WriteFile(filepath.Join(rec.dir, "out.go"), nil, 0o600))
	want := []string{"begun", "other db backup-active", "after web active-backup"}
	if got := rec.await(t, 3); !slices.Equal(got, want) {
		t.Errorf("noted %q, want %q", got, want)
	}
}

// TestHookKilledAtTimeout checks that a hook that never exits is killed together with its children.
func TestHookKilledAtTimeout(t *testing.T) {
	r, rec, _ := begin(t, nil)
	r.Update(fsm.Document{
		Groups: []fsm.Group{group("web", fsm.Hooks{
			Active:  rec.argv(`sleep 1000 & wait`),
			Timeout: 100 * time.Millisecond,
		})},
		Hooks: fsm.Hooks{Active: rec.say("after"), Timeout: eventually.Slack},
	})
	r.Transition(to("web", backup, active))
	rec.await(t, 1)
	// After a stall of killTimeout, the next hook starts before this message is logged.
	eventually.True(t, "the kill is logged", 0, func() bool {
		return strings.Contains(rec.String(), "hook was killed")
	})
}

// TestBadPrograms checks that a hook that fails or cannot be started is logged, and that the next
// hook still runs.
func TestBadPrograms(t *testing.T) {
	r, rec, _ := begin(t, nil)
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
			Active:  rec.say("on"),
			Backup:  rec.say("on"),
			Fault:   rec.argv("yes | head -c 4M; echo on >>$OUT"),
			Timeout: eventually.Slack,
		},
	})
	r.Transition(to("web", backup, active))
	r.Transition(to("web", active, backup))
	r.Transition(to("web", backup, fault))
	rec.await(t, 3)
	for _, want := range []string{"it does not exist on this node; install it", "chmod +x",
		`error="exit status 4" printed="no cloud"`} {
		if !strings.Contains(rec.String(), want) {
			t.Errorf("no %q in the log:\n%s", want, rec.String())
		}
	}
}

// TestDeletedGroupRunsFinalHooks checks that the last transition of a deleted group runs the hooks
// that the group had.
func TestDeletedGroupRunsFinalHooks(t *testing.T) {
	r, rec, _ := begin(t, nil)
	r.Update(fsm.Document{
		Groups: []fsm.Group{group("web", fsm.Hooks{Backup: rec.say("own")}),
			group("db", fsm.Hooks{Backup: rec.say("own")})},
	})
	r.Transition(to("web", backup, active))
	r.Transition(to("web", active, fault))
	r.Update(fsm.Document{Revision: 2})
	r.Update(fsm.Document{Revision: 3})
	r.Transition(to("web", fault, backup))
	rec.await(t, 1)
	if len(r.nonBackup) > 0 {
		t.Errorf("kept: %v", r.nonBackup)
	}
	// It comes back as another.
	r.Update(fsm.Document{Revision: 4, Groups: []fsm.Group{group("web", fsm.Hooks{Backup: rec.say("new")})}})
	r.Transition(to("web", active, backup))
	if got, want := rec.await(t, 2),
		[]string{"own web fault-backup", "new web active-backup"}; !slices.Equal(got, want) {
		t.Errorf("noted %q, want %q", got, want)
	}
}

// TestStopWaits checks that hooks queued before shutdown still run.
func TestStopWaits(t *testing.T) {
	r, rec, end := begin(t, nil)
	r.Update(fsm.Document{
		Groups: []fsm.Group{group("web", fsm.Hooks{
			Active: rec.argv(`sleep 0.1; echo first >>$OUT`),
			Backup: rec.say("last"),
		})},
	})
	r.Transition(to("web", backup, active))
	r.Transition(to("web", active, backup))
	end()
	if got, want := rec.lines(), []string{"first", "last web active-backup"}; !slices.Equal(got, want) {
		t.Errorf("noted %q, want %q", got, want)
	}
}

// TestStopKills checks that hooks are killed when the shutdown timeout expires.
func TestStopKills(t *testing.T) {
	r, rec, end := begin(t, func(r *Runner) { r.shutdownTimeout = 50 * time.Millisecond })
	r.Update(fsm.Document{
		Groups: []fsm.Group{group("web", fsm.Hooks{
			Active:  rec.argv(`echo begun >>$OUT; sleep 1000`),
			Backup:  rec.say("never"),
			Timeout: time.Hour,
		})},
	})
	r.Transition(to("web", backup, active))
	r.Transition(to("web", active, backup))
	rec.await(t, 1)
	end()
	if got := rec.lines(); len(got) != 1 {
		t.Errorf("noted %q", got)
	}
	if got := rec.String(); !strings.Contains(got, "did not exit in time; killing them") {
		t.Errorf("log:\n%s", got)
	}
}

// TestManyGroups checks that the hooks of many groups run concurrently and that none is lost.
func TestManyGroups(t *testing.T) {
	r, rec, end := begin(t, nil)
	var doc fsm.Document
	for i := range 3 * maxRunning {
		doc.Groups = append(doc.Groups, group(fmt.Sprint("g", i), fsm.Hooks{Active: rec.say("up")}))
	}
	r.Update(doc)
	for _, g := range doc.Groups {
		r.Transition(to(g.Name, backup, active))
	}
	rec.await(t, len(doc.Groups))
	end()
	if len(r.queues) > 0 {
		t.Errorf("%d queues are left", len(r.queues))
	}
}

func TestFullQueueKeepsFirstAndLast(t *testing.T) {
	var q queue
	states := []nodestatus.GroupState{active, backup}
	for i := range maxWaiting {
		if n := q.push(job{transition: core.Transition{To: states[i%2], From: states[(i+1)%2],
			Epoch: uint64(i)}}); n != 0 {
			t.Fatalf("job %d: %d left out", i, n)
		}
	}
	if n := q.push(job{transition: core.Transition{To: fault, From: backup, Epoch: 99}}); n != maxWaiting-1 {
		t.Errorf("%d left out, want %d", n, maxWaiting-1)
	}
	first, _ := q.pop()
	last, _ := q.pop()
	if first.transition.Epoch != 0 || first.skipped != 0 {
		t.Errorf("the next is %+v", first)
	}
	if last.transition.Epoch != 99 || last.transition.From != active || last.skipped != maxWaiting-1 {
		t.Errorf("the latest is %+v", last)
	}
	if j, ok := q.pop(); ok {
		t.Errorf("another is left: %+v", j)
	}
	// What is left out twice is counted once.
	q = queue{}
	for i := range 10 * maxWaiting {
		q.push(job{transition: core.Transition{Epoch: uint64(i)}})
		if len(q.waiting) > maxWaiting {
			t.Fatalf("%d wait", len(q.waiting))
		}
	}
	left := 0
	for j, ok := q.pop(); ok; j, ok = q.pop() {
		left += 1 + j.skipped
	}
	if left != 10*maxWaiting {
		t.Errorf("%d transitions are accounted for, want %d", left, 10*maxWaiting)
	}
}
