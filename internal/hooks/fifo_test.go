package hooks

import (
	"bufio"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/tests/testutil/eventually"
	"github.com/quorate/quorate/tests/testutil/must"
)

func TestFormatFIFOLine(t *testing.T) {
	for state, want := range map[nodestatus.GroupState]string{
		active: "INSTANCE \"web\" MASTER 150\n",
		backup: "INSTANCE \"web\" BACKUP 150\n",
		fault:  "INSTANCE \"web\" FAULT 150\n",
	} {
		if got := formatFIFOLine(core.Transition{Group: "web", To: state}, 150); got != want {
			t.Errorf("line = %q, want %q", got, want)
		}
	}
}

// TestFIFO checks that a reader that opens the pipe late receives the lines in the order of the
// transitions.
func TestFIFO(t *testing.T) {
	path := filepath.Join(t.TempDir(), "fifo")
	r, _, _ := begin(t, func(r *Runner) { r.SetFIFO(path) })
	r.Update(fsm.Document{Groups: []fsm.Group{{Name: "web"}}})
	r.Transition(to("web", "", backup))
	r.Transition(to("web", backup, active))
	r.Transition(to("db", backup, fault)) // not in the document any more
	f := openFIFO(t, path)
	defer f.Close()
	in := bufio.NewScanner(f)
	for _, want := range []string{`INSTANCE "web" BACKUP 150`, `INSTANCE "web" MASTER 150`, `INSTANCE "db" FAULT 150`} {
		if !in.Scan() || in.Text() != want {
			t.Fatalf("read %q, want %q", in.Text(), want)
		}
	}
	info, err := os.Stat(path)
	if err != nil || info.Mode() != os.ModeNamedPipe|0o600 {
		t.Errorf("the pipe: %v, %v", info.Mode(), err)
	}
}

// TestSetFIFO checks that SetFIFO redirects later lines to another pipe, or disables them.
func TestSetFIFO(t *testing.T) {
	first := filepath.Join(t.TempDir(), "first")
	second := filepath.Join(t.TempDir(), "second")
	r, _, end := begin(t, func(r *Runner) { r.SetFIFO(first) })
	r.Update(fsm.Document{Groups: []fsm.Group{{Name: "web"}}})
	was := openFIFO(t, first)
	defer was.Close()
	r.SetFIFO(second)
	f := openFIFO(t, second)
	defer f.Close()
	r.Transition(to("web", "", backup))
	if in := bufio.NewScanner(f); !in.Scan() || in.Text() != `INSTANCE "web" BACKUP 150` {
		t.Fatalf("read %q", in.Text())
	}
	r.SetFIFO("")
	r.Transition(to("web", backup, active))
	end()
	if r.fifo.inode != 0 {
		t.Errorf("the pipe is open: %+v", &r.fifo)
	}
}

// openFIFO waits for the Runner to create the pipe, and opens it.
func openFIFO(t *testing.T, path string) *os.File {
	t.Helper()
	eventually.True(t, path+" exists", 0, func() bool {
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
	const each = `INSTANCE "web" MASTER 150` + "\n"
	written := 0
	err := error(nil)
	for ; err == nil; written++ {
		err = f.write(path, each)
	}
	if !errors.Is(err, unix.EAGAIN) {
		t.Fatal(err)
	}
	in := must.Get(os.OpenFile(path, os.O_RDONLY|unix.O_NONBLOCK, 0))(t)
	defer in.Close()
	b := make([]byte, written*len(each))
	n, err := in.Read(b)
	if err != nil || string(b[:n]) != strings.Repeat(each, n/len(each)) {
		t.Errorf("read %d bytes, which are not whole lines: %v", n, err)
	}
	if err := f.write(path, each); err != nil {
		t.Errorf("dropped with room in the pipe: %v", err)
	}
}

func TestFIFORemovedOrReplaced(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, "fifo")
	var f fifo
	defer f.close()
	must.Do(t, f.write(path, "a\n"))
	// Somebody removed it: there is a new one with the next line.
	must.Do(t, os.Remove(path))
	must.Do(t, f.write(path, "b\n"))
	in := must.Get(os.OpenFile(path, os.O_RDONLY|unix.O_NONBLOCK, 0))(t)
	defer in.Close()
	b := make([]byte, 100)
	if n, err := in.Read(b); err != nil || string(b[:n]) != "b\n" {
		t.Errorf("read %q, %v", b[:n], err)
	}
	// A file that only looks like one is left alone.
	for name, put := range map[string]func() error{
		"file": func() error { return os.WriteFile(path, []byte("precious"), 0o600) },
		"link": func() error { return os.Symlink("/dev/null", path) },
		"dir":  func() error { return os.Mkdir(path, 0o700) },
	} {
		must.Do(t, os.Remove(path))
		must.Do(t, put())
		if err := f.write(path, "c\n"); err == nil || !strings.Contains(err.Error(), "is not a named pipe: delete it") {
			t.Errorf("%s: %v", name, err)
		}
	}
	if err := f.write(dir+"/none/fifo", "a\n"); err == nil ||
		!strings.Contains(err.Error(), "its directory must exist") {
		t.Error(err)
	}
}

// TestHooksRunWithoutUsableFIFO checks that hooks run even if the pipe cannot be opened.
func TestHooksRunWithoutUsableFIFO(t *testing.T) {
	path := filepath.Join(t.TempDir(), "none", "fifo")
	r, rec, end := begin(t, func(r *Runner) { r.SetFIFO(path) })
	r.Update(fsm.Document{Groups: []fsm.Group{group("web", fsm.Hooks{Active: rec.say("up")})}})
	r.Transition(to("web", backup, active))
	rec.await(t, 1)
	end()
	if !strings.Contains(rec.String(), "failed to write to the notification FIFO") {
		t.Errorf("nothing of it in the log:\n%s", rec.String())
	}
}
