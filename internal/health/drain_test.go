package health

import (
	"bufio"
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/tests/testutil/eventually"
	"github.com/quorate/quorate/tests/testutil/must"
)

// A slowServer sends the last part of its response after the probe has its result.
type slowServer struct {
	scheme      string // http, https or tcp
	first, last string
	tls         *tls.Config
}

// serve serves one connection, and returns an error if the client resets it.
func (s slowServer) serve(l net.Listener) error {
	raw, err := l.Accept()
	if err != nil {
		return err
	}
	defer raw.Close()
	conn := raw
	if s.scheme == "https" {
		conn = tls.Server(raw, s.tls)
	}
	if s.scheme != "tcp" {
		if _, err := http.ReadRequest(bufio.NewReader(conn)); err != nil {
			return err
		}
	}
	for _, part := range []string{s.first, s.last} {
		if _, err := io.WriteString(conn, part); err != nil {
			return err
		}
		time.Sleep(5 * time.Millisecond)
	}
	if secure, ok := conn.(*tls.Conn); ok {
		if err := secure.CloseWrite(); err != nil {
			return err
		}
	}
	return pendingError(raw.(*net.TCPConn))
}

// pendingError returns the error that the next call on conn would report.
func pendingError(conn *net.TCPConn) error {
	file, err := conn.File()
	if err != nil {
		return err
	}
	defer file.Close()
	errno, err := unix.GetsockoptInt(int(file.Fd()), unix.SOL_SOCKET, unix.SO_ERROR)
	if errno != 0 {
		return unix.Errno(errno)
	}
	return err
}

func (s slowServer) check(address, match string) fsm.Check {
	if s.scheme == "tcp" {
		return fsm.Check{TCP: address}
	}
	url := s.scheme + "://" + address
	return fsm.Check{HTTP: &fsm.HTTPCheck{URL: url, StatusMin: 200, StatusMax: 299, Match: match, Insecure: true}}
}

func TestProbeDoesNotResetConnection(t *testing.T) {
	_, secure := newServer(t)
	header := func(status, length int) string {
		return fmt.Sprintf("HTTP/1.1 %d X\r\nContent-Length: %d\r\n\r\n", status, length)
	}
	long := strings.Repeat("x", maxReadBytes)
	for name, tt := range map[string]struct {
		scheme, first, last string
		match, wantFailure  string
	}{
		"late body":          {"http", header(200, 2), "ok", "", ""},
		"no length":          {"http", "HTTP/1.0 200 OK\r\n\r\n", "ok", "", ""},
		"past the match":     {"http", header(200, len(long)+2) + long, "ok", "^x", ""},
		"unexpected status":  {"http", header(503, 2), "no", "ok", "status 503"},
		"body despite a 204": {"http", "HTTP/1.0 204 X\r\n\r\n", "ok", "", ""},
		"https":              {"https", header(200, 2), "ok", "", ""},
		"https with a match": {"https", header(200, 2), "ok", "ok", ""},
		"banner":             {"tcp", "220-mail\r\n", "220 ready\r\n", "", ""},
	} {
		t.Run(name, func(t *testing.T) {
			l := must.Get(net.Listen("tcp", "127.0.0.1:0"))(t)
			defer l.Close()
			server := slowServer{tt.scheme, tt.first, tt.last, secure.TLS}
			var err error
			eventually.RetryStalled(t, maxDrainTime, func() bool {
				served := make(chan error, 1)
				go func() { served <- server.serve(l) }()
				expectRun(t, server.check(l.Addr().String(), tt.match), longTimeout, tt.wantFailure)
				err = <-served
				return err == nil
			})
			if err != nil {
				t.Errorf("the server's connection failed with %q, want an orderly close", err)
			}
		})
	}
}

// TestDrainIsLimited checks that a server which never finishes neither fails a run nor makes it
// last until its timeout.
func TestDrainIsLimited(t *testing.T) {
	server, _ := newServer(t)
	silent := must.Get(net.Listen("tcp", "127.0.0.1:0"))(t)
	t.Cleanup(func() { _ = silent.Close() })
	for name, c := range map[string]fsm.Check{
		"stalled body":  {HTTP: &fsm.HTTPCheck{URL: server.URL + "/slow", StatusMin: 200, StatusMax: 200}},
		"endless body":  {HTTP: &fsm.HTTPCheck{URL: server.URL + "/endless", StatusMin: 200, StatusMax: 200}},
		"silent server": {TCP: silent.Addr().String()},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ctx, cancel := context.WithTimeout(t.Context(), longTimeout)
			defer cancel()
			err := buildProbe(spec{check: c}, "n1")(ctx)
			if err != nil || ctx.Err() != nil {
				t.Errorf("probe() = %v with context error %v, want nil before the timeout", err, ctx.Err())
			}
		})
	}
}
