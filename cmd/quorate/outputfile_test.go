package main

import (
	"bytes"
	"compress/gzip"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/tests/testutil/must"
)

// A fileCommand is a command line that writes data to the file that is appended to it.
type fileCommand struct {
	args    []string
	isValid func(data []byte) bool // whether data is complete, with nothing after it
}

func (c fileCommand) to(path string) []string { return append(slices.Clone(c.args), path) }

func forEachFileCommand(t *testing.T, test func(*testing.T, fileCommand)) {
	dir, socket := startDaemon(t, &fakeAgent{state: healthyStatus(), Admin: &fakeAdmin{}})
	for name, c := range map[string]fileCommand{
		"snapshot": {[]string{"snapshot", "save", "--socket", socket}, json.Valid},
		"json":     {[]string{"snapshot", "save", "--socket", socket, "--json"}, json.Valid},
		"debug":    {[]string{"debug", "--socket", socket, "--config", filepath.Join(dir, "none"), "-o"}, isGzip},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test(t, c)
		})
	}
}

func isGzip(data []byte) bool {
	r, err := gzip.NewReader(bytes.NewReader(data))
	if err == nil {
		_, err = io.Copy(io.Discard, r)
	}
	return err == nil
}

// linkTo returns a link that leads to f in the way that /dev/stdout leads to standard output.
func linkTo(t *testing.T, f *os.File) string {
	link := filepath.Join(t.TempDir(), "stdout")
	must.Do(t, os.Symlink(fmt.Sprintf("/proc/self/fd/%d", f.Fd()), link))
	return link
}

// readInBackground returns a function that waits for the end of r, and returns its contents.
func readInBackground(r io.ReadCloser) func() []byte {
	result := make(chan []byte, 1)
	go func() {
		defer r.Close()
		data, _ := io.ReadAll(r) // the caller detects incomplete data
		result <- data
	}()
	return func() []byte { return <-result }
}

func TestOutputToRedirectedStdout(t *testing.T) {
	forEachFileCommand(t, func(t *testing.T, c fileCommand) {
		const earlier = "earlier output\n"
		file := filepath.Join(t.TempDir(), "out")
		must.Do(t, os.WriteFile(file, []byte(earlier), 0o600))
		stdout := must.Get(os.OpenFile(file, os.O_WRONLY|os.O_APPEND, 0))(t)
		defer stdout.Close()
		link := linkTo(t, stdout)
		var stderr strings.Builder
		if code := execute(t.Context(), c.to(link), stdout, &stderr); code != exitOK || stderr.Len() == 0 {
			t.Errorf("exit %d, stderr %q; want exit 0 and the result on stderr", code, &stderr)
		}
		data, isKept := bytes.CutPrefix(must.Get(os.ReadFile(file))(t), []byte(earlier))
		if !isKept || !c.isValid(data) {
			t.Errorf("after >>, earlier output kept: %t, data valid: %t; want both", isKept, c.isValid(data))
		}
	})
}

// Under systemd or inetd, stdout and stderr are one socket.
func TestOutputToSharedSocket(t *testing.T) {
	forEachFileCommand(t, func(t *testing.T, c fileCommand) {
		fds := must.Get(unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0))(t)
		received := readInBackground(os.NewFile(uintptr(fds[0]), "reader"))
		out := os.NewFile(uintptr(fds[1]), "stdout")
		code := execute(t.Context(), c.to(linkTo(t, out)), out, out)
		must.Do(t, out.Close())
		if data := received(); code != exitOK || !c.isValid(data) {
			t.Errorf("exit %d, received %.200q; want exit 0 and only the data", code, data)
		}
	})
}

func TestOutputToPipe(t *testing.T) {
	forEachFileCommand(t, func(t *testing.T, c fileCommand) {
		r, w, err := os.Pipe()
		must.Do(t, err)
		received := readInBackground(r)
		code, stdout, stderr := quorate(t, c.to(linkTo(t, w))...)
		must.Do(t, w.Close())
		if data := received(); code != exitOK || stdout == "" || !c.isValid(data) {
			t.Errorf("exit %d, stdout %q, stderr %q, received %.200q; want exit 0, the result on stdout, and the data",
				code, stdout, stderr, data)
		}
	})
}

func TestOutputToDevice(t *testing.T) {
	forEachFileCommand(t, func(t *testing.T, c fileCommand) {
		for name, tc := range map[string]struct {
			kind       uint32
			device     uint64
			wantCode   int
			wantStderr string
		}{
			"null":  {unix.S_IFCHR, unix.Mkdev(1, 3), exitOK, ""},
			"block": {unix.S_IFBLK, unix.Mkdev(0, 0), exitFailed, "is a block device"}, // has no driver
		} {
			path := filepath.Join(t.TempDir(), name)
			if err := unix.Mknod(path, tc.kind|0o644, int(tc.device)); err != nil {
				t.Skipf("needs the privilege to create a device: %v", err)
			}
			var fsInfo unix.Statfs_t
			if unix.Statfs(path, &fsInfo) == nil && fsInfo.Flags&unix.ST_NODEV != 0 {
				t.Skip("needs a temporary directory that is not mounted with nodev")
			}
			want := must.Get(os.Lstat(path))(t).Mode()
			code, _, stderr := quorate(t, c.to(path)...)
			if code != tc.wantCode || !strings.Contains(stderr, tc.wantStderr) {
				t.Errorf("%s device: exit %d, stderr %q; want exit %d and %q", name, code, stderr, tc.wantCode, tc.wantStderr)
			}
			if got := must.Get(os.Lstat(path))(t).Mode(); got != want {
				t.Errorf("mode of the %s device afterwards = %v, want %v", name, got, want)
			}
		}
	})
}

func TestOutputToNewStdoutFileIsPrivate(t *testing.T) {
	forEachFileCommand(t, func(t *testing.T, c fileCommand) {
		stdout := must.Get(os.Create(filepath.Join(t.TempDir(), "out")))(t)
		defer stdout.Close()
		must.Do(t, stdout.Chmod(0o644))
		code := execute(t.Context(), c.to(linkTo(t, stdout)), stdout, io.Discard)
		if mode := must.Get(stdout.Stat())(t).Mode(); code != exitOK || mode != 0o600 {
			t.Errorf("after >, exit %d and mode %v; want exit 0 and mode 0600", code, mode)
		}
	})
}

func TestOutputRefusesOtherUsersPipeAndLink(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("needs root, to give files to another user")
	}
	forEachFileCommand(t, func(t *testing.T, c fileCommand) {
		dir := t.TempDir()
		pipe, link := filepath.Join(dir, "pipe"), filepath.Join(dir, "link")
		must.Do(t, unix.Mkfifo(pipe, 0o666))
		reader := must.Get(os.OpenFile(pipe, os.O_RDWR, 0))(t) // a wrong write must not block
		defer reader.Close()
		must.Do(t, os.Symlink("target", link))
		for _, path := range []string{pipe, link} {
			must.Do(t, os.Lchown(path, 64001, 64001))
			if code, _, stderr := quorate(t, c.to(path)...); code != exitFailed || !strings.Contains(stderr, "another user's") {
				t.Errorf("writing to %s: exit %d, stderr %q; want exit 1 and a refusal", path, code, stderr)
			}
		}
	})
}
