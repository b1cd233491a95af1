package api

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/tests/testutil/must"
)

func TestClient(t *testing.T) {
	agent := movingAgent(0, nodestatus.VIPStatus{Name: "web", Owner: "n2", Epoch: 9})
	c := client(t, serve(t, agent))
	st, err := c.Status(t.Context())
	if d := cmp.Diff(healthy(), st); d != "" || err != nil {
		t.Errorf("Status() error = %v, want nil; result (-want +got):\n%s", err, d)
	}
	r, err := c.Release(t.Context())
	if err != nil || len(r.Groups) != 1 || r.Groups[0] != "web" || agent.released != 1 {
		t.Errorf("Release() = %+v, %v with %d calls to the agent; want the group web and 1 call",
			r, err, agent.released)
	}
	if m, err := c.Move(t.Context(), "web", "n2"); err != nil || !cmp.Equal(m, Moved{Epoch: 9, From: "n1", To: "n2"}) {
		t.Errorf("Move(web, n2) = %+v, %v; want epoch 9, from n1 to n2", m, err)
	}
	agent.move = func(string, string) error { return errors.New("node n2 is stopping") }
	if _, err := c.Move(t.Context(), "web", "n2"); httpStatusOf(err) != http.StatusConflict ||
		err.Error() != "move web to n2: node n2 is stopping" {
		t.Errorf("refused Move(web, n2) error = %v (status %d), want 409 with the agent's reason", err, httpStatusOf(err))
	}
}

func TestClientNoDaemon(t *testing.T) {
	dir := t.TempDir()
	_, err := client(t, filepath.Join(dir, "s")).Status(t.Context())
	if !errors.Is(err, ErrNoDaemon) || !strings.Contains(err.Error(), "is the daemon running?") {
		t.Errorf("Status() without a socket = %v, want ErrNoDaemon with \"is the daemon running?\"", err)
	}
	path := filepath.Join(dir, "dead")
	dead, err := net.ListenUnix("unix", &net.UnixAddr{Name: path, Net: "unix"})
	must.Do(t, err)
	dead.SetUnlinkOnClose(false)
	dead.Close()
	if _, err := client(t, path).Status(t.Context()); !errors.Is(err, ErrNoDaemon) ||
		!strings.Contains(err.Error(), "has died") {
		t.Errorf("Status() on a stale socket = %v, want ErrNoDaemon with \"has died\"", err)
	}
	long := client(t, "/"+strings.Repeat("x", maxSocketPath))
	if _, err := long.Status(t.Context()); err == nil || !strings.Contains(err.Error(), "the kernel's limit is 107") {
		t.Errorf("Status() with an overlong socket path = %v, want an error that names the limit of 107", err)
	}
}

func TestClientPermission(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("needs root, to switch to the user nobody")
	}
	c := client(t, serve(t, &fakeAgent{status: fixedStatus(healthy())}))
	tr := c.http.Transport.(*http.Transport)
	dial := tr.DialContext
	tr.DialContext = func(ctx context.Context, network, addr string) (conn net.Conn, err error) {
		asNobody(t, func() { conn, err = dial(ctx, network, addr) })
		return conn, err
	}
	if _, err := c.Status(t.Context()); !errors.Is(err, fs.ErrPermission) ||
		!strings.Contains(err.Error(), "join group quorate") {
		t.Errorf("Status() as the user nobody = %v, want ErrPermission with \"join group quorate\"", err)
	}
}

// TestClientFrozen tests the client against a socket that accepts connections but never reads from
// them.
func TestClientFrozen(t *testing.T) {
	path := filepath.Join(t.TempDir(), "s")
	l := must.Get(net.Listen("unix", path))(t)
	defer l.Close()
	c := client(t, path)
	c.baseTimeout = time.Millisecond // no response will arrive, so do not wait long
	if _, err := c.Status(t.Context()); !errors.Is(err, ErrNoResponse) ||
		!strings.Contains(err.Error(), "frozen or overloaded") {
		t.Errorf("Status() from a frozen daemon = %v, want ErrNoResponse with \"frozen or overloaded\"", err)
	}
	// A cancellation by the caller is not the daemon's fault.
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	c.baseTimeout = time.Hour
	if _, err := c.Status(ctx); !errors.Is(err, context.Canceled) || errors.Is(err, ErrNoResponse) {
		t.Errorf("Status() with a canceled context = %v, want context.Canceled and not ErrNoResponse", err)
	}
}

// TestClientUnexpectedServers tests the client against servers other than a daemon of its own
// version.
func TestClientUnexpectedServers(t *testing.T) {
	for name, tc := range map[string]struct {
		response, wantErr, wantMismatch string
	}{
		"closes the connection": {wantErr: "no response from the daemon"},
		"truncated": {
			response: "HTTP/1.1 200 OK\r\nContent-Length: 100\r\n\r\n{",
			wantErr:  "no response from the daemon",
		},
		"not HTTP": {response: "SSH-2.0-OpenSSH_9.6\r\n", wantErr: "no response from the daemon"},
		"another server": {
			response: "HTTP/1.1 403 Forbidden\r\nContent-Length: 2\r\n\r\nno",
			wantErr:  "is it a quorate socket?",
		},
		"newer daemon": {
			response:     "HTTP/1.1 404 Not Found\r\nQuorate-Version: 9.0\r\nContent-Length: 17\r\n\r\n{\"error\":\"moved\"}",
			wantErr:      "moved",
			wantMismatch: "the daemon is version 9.0 but this command is version 1.2.3",
		},
		"same version": {
			response: "HTTP/1.1 404 Not Found\r\nQuorate-Version: 1.2.3\r\nContent-Length: 17\r\n\r\n{\"error\":\"moved\"}",
			wantErr:  "moved",
		},
		"different field types": {
			response:     "HTTP/1.1 200 OK\r\nQuorate-Version: 9.0\r\nContent-Length: 14\r\n\r\n{\"cluster\": 1}",
			wantErr:      "read the response",
			wantMismatch: "the daemon is version 9.0",
		},
		"fewer fields": {
			response:     "HTTP/1.1 200 OK\r\nQuorate-Version: 0.9\r\nContent-Length: 16\r\n\r\n{\"cluster\": \"c\"}",
			wantMismatch: "lacks node, instance, leader",
		},
		"same version with fewer fields": {
			response: "HTTP/1.1 200 OK\r\nQuorate-Version: 1.2.3\r\nContent-Length: 16\r\n\r\n{\"cluster\": \"c\"}",
		},
	} {
		t.Run(name, func(t *testing.T) {
			path := filepath.Join(t.TempDir(), "s")
			l, err := net.Listen("unix", path)
			must.Do(t, err)
			served := make(chan error, 1)
			go func() { served <- respondOnce(l, tc.response) }()
			c := client(t, path)
			_, err = c.Status(t.Context())
			if (err == nil) != (tc.wantErr == "") || err != nil && !strings.Contains(err.Error(), tc.wantErr) {
				t.Errorf("Status() error = %v, want one containing %q (nil if that is empty)", err, tc.wantErr)
			}
			got := c.VersionMismatch()
			if (got == "") != (tc.wantMismatch == "") || !strings.Contains(got, tc.wantMismatch) {
				t.Errorf("VersionMismatch() = %q, want it to contain %q (empty if that is empty)", got, tc.wantMismatch)
			}
			l.Close()
			if err := <-served; err != nil {
				t.Errorf("serving the canned response: %v", err)
			}
		})
	}
}

// respondOnce reads one request and writes the text.
func respondOnce(l net.Listener, text string) error {
	conn, err := l.Accept()
	if err != nil {
		return fmt.Errorf("accept: %w", err)
	}
	defer conn.Close()
	if _, err := conn.Read(make([]byte, 4096)); err != nil {
		return fmt.Errorf("read the request: %w", err)
	}
	_, err = conn.Write([]byte(text))
	return err
}
