package main

import (
	"bufio"
	"context"
	"errors"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/quorate/quorate/internal/api"
	"github.com/quorate/quorate/tests/testutil/eventually"
	"github.com/quorate/quorate/tests/testutil/must"
)

// TestUnknownCommands checks that the error for an unknown command suggests the closest match.
func TestUnknownCommands(t *testing.T) {
	dir := t.TempDir()
	golden(t, "unknown-command", dir, "staus")
	golden(t, "unknown-far", dir, "frobnicate")
	golden(t, "unknown-flag", dir, "status", "--jsn")
	golden(t, "unknown-below", dir, "snapshot", "svae", "f")
}

// TestHelpGroupsEveryCommand checks that quorate --help lists every command under a heading.
func TestHelpGroupsEveryCommand(t *testing.T) {
	for _, c := range newRootCommand().Commands() {
		if c.GroupID == "" && !c.Hidden {
			t.Errorf("the command %s has no GroupID, want one so that the help lists it under a heading", c.Name())
		}
	}
}

// TestNoPermission checks that a user without access to the socket is told which Unix group is
// required.
func TestNoPermission(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("needs root, to switch to the user nobody; run: sudo go test")
	}
	dir, socket := startDaemon(t, &fakeAgent{state: healthyStatus()})
	const nobody = 65534
	must.Do(t, syscall.Setresuid(-1, nobody, -1))
	code, stdout, stderr := quorate(t, "status", "--socket", socket)
	must.Do(t, syscall.Setresuid(-1, 0, -1))
	if code != exitFailed || stdout != "" {
		t.Errorf("status without permission for the socket: exit %d, stdout %q; want exit 1 and empty stdout",
			code, stdout)
	}
	goldenText(t, "no-permission", strings.ReplaceAll(stderr, dir, "DIR"))
}

// serveRawResponse serves text to every client of the socket DIR/s. If text is empty, it accepts
// connections and never responds.
func serveRawResponse(t *testing.T, text string) (dir, socket string) {
	t.Helper()
	dir = t.TempDir()
	socket = filepath.Join(dir, "s")
	l := must.Get(net.Listen("unix", socket))(t)
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		var open []net.Conn // connections that get no response
		defer func() {
			for _, c := range open {
				c.Close()
			}
		}()
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			if text == "" {
				open = append(open, conn)
				continue
			}
			_, err = bufio.NewReader(conn).ReadString('\n')
			if err == nil {
				_, err = conn.Write([]byte(text))
			}
			if err := errors.Join(err, conn.Close()); err != nil {
				t.Errorf("serving the canned response: %v", err)
			}
		}
	}()
	t.Cleanup(func() { l.Close(); <-ended })
	return dir, socket
}

// TestDaemonVersionMismatch checks that a command mentions a daemon of a different version once,
// where the difference may affect the result.
func TestDaemonVersionMismatch(t *testing.T) {
	answer := func(code, body string) string {
		return "HTTP/1.1 " + code + "\r\nQuorate-Version: 0.1\r\nConnection: close\r\n\r\n" + body
	}
	for name, text := range map[string]string{
		"version-lacks": answer("200 OK",
			`{"cluster": "prod", "node": "n1", "quorum": true, "vips": [], "members": []}`),
		"version-refuses": answer("404 Not Found", `{"error": "there is no /v1/status in this version (0.1)"}`),
		"version-other":   answer("200 OK", `{"cluster": {"name": "prod"}}`),
	} {
		dir, socket := serveRawResponse(t, text)
		golden(t, name, dir, "status", "--socket", socket)
		golden(t, name+"-members", dir, "members", "--json", "--socket", socket)
	}
}

// TestHangingDaemon checks that a request to a hung daemon times out, and that the remaining
// information is still shown.
func TestHangingDaemon(t *testing.T) {
	dir, socket := serveRawResponse(t, "")
	golden(t, "hangs", dir, "status", "--socket", socket)
}

// complete runs shell completion. It tries again if there are no candidates because the test
// stalled for longer than completionTimeout.
func complete(t *testing.T, args ...string) (code int, stdout string) {
	t.Helper()
	eventually.RetryStalled(t, completionTimeout, func() bool {
		code, stdout, _ = quorate(t, append([]string{"__complete"}, args...)...)
		return stdout != ":4\n"
	})
	return code, stdout
}

// TestCompletion checks that shell completion offers names from the live cluster and never prints
// anything else.
func TestCompletion(t *testing.T) {
	f := &fakeAgent{state: healthyStatus(), Admin: &fakeAdmin{}}
	f.state.Members[1].Drained = true
	_, socket := startDaemon(t, f)
	for args, want := range map[string][]string{
		"move ":      {"web\ton n1", "database\ton n2", "mail\ton n2"},
		"move web ":  {"n1\tmember 10.0.0.1:7950", "n2\tmember 10.0.0.2:7950", "n3\twitness 10.0.0.3:7950"},
		"drain ":     {"n1\tmember 10.0.0.1:7950", "n2\tmember 10.0.0.2:7950", "n3\twitness 10.0.0.3:7950"},
		"undrain ":   {"n2\tmember 10.0.0.2:7950"},
		"remove ":    {"n1\tmember 10.0.0.1:7950", "n2\tmember 10.0.0.2:7950", "n3\twitness 10.0.0.3:7950"},
		"explain ":   {"web\ton n1", "database\ton n2", "mail\ton n2", "timing\tthe timeouts of the cluster"},
		"rollback ":  {"1\t- initial configuration", "2\t2026-11-22 21:54:40 root@n2"},
		"history ":   {"1\t- initial configuration", "2\t2026-11-22 21:54:40 root@n2"},
		"move a b ":  nil,
		"explain a ": nil,
	} {
		words := strings.Split(args, " ")
		code, stdout := complete(t, slices.Concat([]string{words[0], "--socket", socket}, words[1:])...)
		got := strings.Split(strings.TrimSpace(stdout), "\n")
		if directive := got[len(got)-1]; code != exitOK || directive != ":4" {
			t.Errorf("completion of %q: exit %d, directive %q; want exit 0 and \":4\"", args, code, directive)
		}
		got = got[:len(got)-1]
		if !slices.Equal(got, want) {
			t.Errorf("completion of %q = %q, want %q", args, got, want)
		}
	}
	for _, socket := range []string{"/none", socket + "x"} {
		code, stdout, _ := quorate(t, "__complete", "move", "--socket", socket, "")
		if code != exitOK || stdout != ":4\n" {
			t.Errorf("completion without a daemon: exit %d, stdout %q; want exit 0 and no candidates", code, stdout)
		}
	}
}

// TestCompletionIsQuick checks that a hung daemon does not block the shell.
func TestCompletionIsQuick(t *testing.T) {
	_, socket := serveRawResponse(t, "")
	began := time.Now()
	if code, stdout, _ := quorate(t, "__complete", "move", "--socket", socket, ""); code != exitOK || stdout != ":4\n" {
		t.Errorf("completion with a hung daemon: exit %d, stdout %q; want exit 0 and no candidates", code, stdout)
	}
	if took := time.Since(began); took < completionTimeout {
		t.Errorf("completion gave up after %s, want %s", took, completionTimeout)
	}

	// A busy machine can take any time, so check the upper limit on the deadline itself.
	cmd := &cobra.Command{}
	cmd.SetContext(t.Context())
	cmd.Flags().String("socket", socket, "")
	limit := time.Hour
	runCompleter(cmd, func(ctx context.Context, _ *api.Client) ([]string, error) {
		if deadline, ok := ctx.Deadline(); ok {
			limit = time.Until(deadline)
		}
		return nil, nil
	})
	if limit > time.Second {
		t.Errorf("completion waits for up to %s, want at most 1s", limit)
	}
}

// TestManPages checks that every command has a man page, and that man can render it.
func TestManPages(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "man1")
	t.Setenv("SOURCE_DATE_EPOCH", "1796083200")
	if code, stdout, stderr := quorate(t, "man", dir); code != exitOK || stdout+stderr != "" {
		t.Fatalf("man: exit %d, want exit 0 and no output; output:\n%s%s", code, stdout, stderr)
	}
	eachCommand(func(c *cobra.Command) {
		if c.HasParent() && !c.IsAvailableCommand() {
			return
		}
		name := strings.ReplaceAll(c.CommandPath(), " ", "-")
		b, err := os.ReadFile(filepath.Join(dir, name+".1"))
		if err != nil {
			t.Errorf("reading the man page of %s: %v", c.CommandPath(), err)
			return
		}
		for _, want := range []string{".TH", ".SH NAME", ".SH SYNOPSIS", ".SH EXAMPLE"} {
			if !strings.Contains(string(b), want) {
				t.Errorf("the man page %s does not contain %s", name, want)
			}
		}
	})
	b, err := os.ReadFile(filepath.Join(dir, "quorate-move.1"))
	must.Do(t, err)
	goldenText(t, "man-move", strings.Replace(string(b), version, "dev", 1)) // independent of the release
	groff, err := exec.LookPath("groff")
	if err != nil {
		t.Skip("needs groff to format the pages (apt-get install groff)")
	}
	pages, err := filepath.Glob(filepath.Join(dir, "*.1"))
	must.Do(t, err)
	groffArgs := append([]string{"-man", "-Kutf8", "-Tutf8", "-ww", "-z"}, pages...)
	out, err := exec.Command(groff, groffArgs...).CombinedOutput()
	if err != nil || len(out) > 0 {
		t.Errorf("groff on the man pages returned %v, want no error and no warnings:\n%s", err, out)
	}
}

// eachCommand visits the root command and all its descendants.
func eachCommand(visit func(*cobra.Command)) {
	var walk func(*cobra.Command)
	walk = func(c *cobra.Command) {
		visit(c)
		for _, sub := range c.Commands() {
			walk(sub)
		}
	}
	walk(newRootCommand())
}

// TestNarrowTerminal checks that the output of each command fits a terminal of 40 columns.
func TestNarrowTerminal(t *testing.T) {
	f := &fakeAgent{state: healthyStatus(), vrrp: mixedVRRP(), Admin: &fakeAdmin{explain: webExplained}}
	_, socket := startDaemon(t, f)
	t.Setenv("COLUMNS", "40")
	for _, args := range []string{"status", "members", "vrrp", "history", "explain web", "explain timing"} {
		code, out, stderr := quorate(t, append(strings.Fields(args), "--socket", socket)...)
		if code != exitOK || out == "" {
			t.Errorf("quorate %s: exit %d, stdout %q, stderr %q; want exit 0 and some output", args, code, out, stderr)
		}
		for line := range strings.Lines(out) {
			if n := utf8.RuneCountInString(strings.TrimSuffix(line, "\n")); n > 40 {
				t.Errorf("quorate %s printed a line of %d columns, want at most 40: %q", args, n, line)
			}
		}
	}
}
