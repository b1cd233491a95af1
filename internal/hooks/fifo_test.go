package hooks

import (
	"bufio"
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/tests/testutil/background"
	"github.com/quorate/quorate/tests/testutil/eventually"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/syncbuf"
)

func TestFormatFIFOLine(t *testing.T) {
	for state, want := range map[nodestatus.GroupState]string{
		active: "INSTANCE \"web\" MASTER 150\n",
		backup: "INSTANCE \"web\" BACKUP 150\n",
		fault:  "INSTANCE \"web\" FAULT 150\n",
	} {
		if got := formatFIFOLine(core.Transition{Group: "web", To: state}, 150); got != want {
			t.Errorf("formatFIFOLine(%s) = %q, want %q", state, got, want)
		}
	}
}

// TestFIFO checks that a reader that opens the pipe late receives the lines in the order of the
// transitions.
func TestFIFO(t *testing.T) {
	path := filepath.Join(t.TempDir(), "fifo")
	n, _, _ := startNotifier(t, path)
	n.Update(fsm.Document{Groups: []fsm.Group{{Name: "web"}}})
	n.Transition(transition("web", "", backup))
	n.Transition(transition("web", backup, active))
	n.Transition(transition("db", backup, fault)) // no longer in the configuration
	f := openFIFO(t, path)
	defer f.Close()
	in := bufio.NewScanner(f)
	for _, want := range []string{`INSTANCE "web" BACKUP 150`, `INSTANCE "web" MASTER 150`, `INSTANCE "db" FAULT 150`} {
		if !in.Scan() || in.Text() != want {
			t.Fatalf("next line from the FIFO = %q, want %q", in.Text(), want)
		}
	}
	if mode := must.Get(os.Stat(path))(t).Mode(); mode != os.ModeNamedPipe|0o600 {
		t.Errorf("mode of the FIFO = %v, want a named pipe with mode 0600", mode)
	}
}

// TestSetPath checks that SetPath redirects later lines to another pipe, or disables them.
func TestSetPath(t *testing.T) {
	first := filepath.Join(t.TempDir(), "first")
	second := filepath.Join(t.TempDir(), "second")
	n, _, stop := startNotifier(t, first)
	n.Update(fsm.Document{Groups: []fsm.Group{{Name: "web"}}})
	firstPipe := openFIFO(t, first)
	defer firstPipe.Close()
	n.SetPath(second)
	f := openFIFO(t, second)
	defer f.Close()
	n.Transition(transition("web", "", backup))
	if in := bufio.NewScanner(f); !in.Scan() || in.Text() != `INSTANCE "web" BACKUP 150` {
		t.Fatalf("line from the second FIFO after SetPath = %q, want the transition of web to BACKUP", in.Text())
	}
	n.SetPath("")
	n.Transition(transition("web", backup, active))
	stop()
	if n.fifo.inode != 0 {
		t.Errorf("after SetPath(\"\"), the pipe is still open (%+v), want it closed", &n.fifo)
	}
}

// openFIFO waits for the Notifier to create the pipe, and opens it.
func openFIFO(t *testing.T, path string) *os.File {
	t.Helper()
	eventually.True(t, "the Notifier creates the FIFO "+path, 0, func() bool {
		_, err := os.Stat(path)
		return err == nil
	})
	return must.Get(os.Open(path))(t)
}

// TestFIFOWithoutReader checks that lines are dropped without blocking once the pipe is full, and
// that a later reader sees only complete lines.
func TestFIFOWithoutReader(t *testing.T) {
	path := filepath.Join(t.TempDir(), "fifo")
	var f fifo
	defer f.close()
	const line = `INSTANCE "web" MASTER 150` + "\n"
	written := 0
	err := error(nil)
	for ; err == nil; written++ {
		err = f.write(path, line)
	}
	if !errors.Is(err, unix.EAGAIN) {
		t.Fatalf("write() to a full FIFO = %v, want EAGAIN", err)
	}
	in := must.Get(os.OpenFile(path, os.O_RDONLY|unix.O_NONBLOCK, 0))(t)
	defer in.Close()
	b := make([]byte, written*len(line))
	n, err := in.Read(b)
	if err != nil || string(b[:n]) != strings.Repeat(line, n/len(line)) {
		t.Errorf("reading a full FIFO returned %d bytes, %v; want only complete lines and no error", n, err)
	}
	if err := f.write(path, line); err != nil {
		t.Errorf("write() after the FIFO was drained = %v, want nil", err)
	}
}

func TestFIFORemovedOrReplaced(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, "fifo")
	var f fifo
	defer f.close()
	must.Do(t, f.write(path, "a\n"))
	// If the pipe is removed, the next write creates it again.
	must.Do(t, os.Remove(path))
	must.Do(t, f.write(path, "b\n"))
	in := must.Get(os.OpenFile(path, os.O_RDONLY|unix.O_NONBLOCK, 0))(t)
	defer in.Close()
	b := make([]byte, 100)
	if n, err := in.Read(b); err != nil || string(b[:n]) != "b\n" {
		t.Errorf("reading the recreated FIFO = %q, %v; want %q, nil", b[:n], err, "b\n")
	}
	// Anything else at that path is left alone.
	for name, create := range map[string]func() error{
		"file": func() error { return os.WriteFile(path, []byte("precious"), 0o600) },
		"link": func() error { return os.Symlink("/dev/null", path) },
		"dir":  func() error { return os.Mkdir(path, 0o700) },
	} {
		must.Do(t, os.Remove(path))
		must.Do(t, create())
		if err := f.write(path, "c\n"); err == nil || !strings.Contains(err.Error(), "is not a named pipe: delete it") {
			t.Errorf("write() with a %s in place of the FIFO = %v, want an \"is not a named pipe\" error", name, err)
		}
	}
	if err := f.write(dir+"/none/fifo", "a\n"); err == nil ||
		!strings.Contains(err.Error(), "its directory must exist") {
		t.Errorf("write() to a FIFO in a missing directory = %v, want an \"its directory must exist\" error", err)
	}
}

func TestUnusableFIFOIsLogged(t *testing.T) {
	n, log, stop := startNotifier(t, filepath.Join(t.TempDir(), "none", "fifo"))
	n.Transition(transition("web", backup, active))
	stop()
	if !strings.Contains(log.String(), "failed to write to the notification FIFO") {
		t.Errorf("log lacks the warning \"failed to write to the notification FIFO\":\n%s", log.String())
	}
}

// TestDeletedGroupKeepsPriority checks that the last line of a deleted group has the priority that
// the group had.
func TestDeletedGroupKeepsPriority(t *testing.T) {
	n := NewNotifier("fifo", func(g fsm.Group) uint8 { return g.VRRP.Priority }, slog.New(slog.DiscardHandler))
	n.Update(fsm.Document{Groups: []fsm.Group{{Name: "web", VRRP: fsm.VRRP{Priority: 120}}}})
	n.Transition(transition("web", backup, active))
	n.Update(fsm.Document{})
	n.Transition(transition("web", active, backup))
	var last string
	for len(n.lines) > 0 {
		last = <-n.lines
	}
	if want := "INSTANCE \"web\" BACKUP 120\n"; last != want {
		t.Errorf("last line for a deleted group = %q, want %q", last, want)
	}
	if len(n.nonBackup) > 0 {
		t.Errorf("after the deleted group became backup, nonBackup = %v, want it empty", n.nonBackup)
	}
}

const active, backup, fault = nodestatus.GroupActive, nodestatus.GroupBackup, nodestatus.GroupFault

func transition(group string, from, to nodestatus.GroupState) core.Transition {
	return core.Transition{Group: group, From: from, To: to}
}

// startNotifier starts a Notifier for the pipe at path. stop stops the Notifier and waits for it.
func startNotifier(t *testing.T, path string) (n *Notifier, log *syncbuf.Buffer, stop func()) {
	log = &syncbuf.Buffer{}
	n = NewNotifier(path, func(fsm.Group) uint8 { return 150 }, slog.New(slog.NewTextHandler(log, nil)))
	stop = background.Run(t, func(ctx context.Context) error {
		n.Run(ctx)
		return nil
	})
	return n, log, stop
}
