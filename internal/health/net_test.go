package health

import (
	"context"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"golang.org/x/net/icmp"
	"golang.org/x/net/ipv4"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/tests/testutil/eventually"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/ports"
)

// expectRun runs a check once. It must fail with an error that contains want, or pass if want is
// empty.
func expectRun(t *testing.T, c fsm.Check, timeout time.Duration, want string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	defer cancel()
	err := buildProbe(spec{check: c, groups: "web db"}, "n1")(ctx)
	switch {
	case want == "" && err != nil:
		t.Errorf("health check failed with %q, want it to pass", err)
	case want != "" && err == nil:
		t.Errorf("health check passed, want a failure containing %q", want)
	case want != "" && !strings.Contains(describeFailure(err).String(), want):
		t.Errorf("health check failed with %q, want a failure containing %q", describeFailure(err), want)
	}
}

const (
	longTimeout  = eventually.Slack
	shortTimeout = 50 * time.Millisecond
)

// An endlessBody is a response body that never ends.
type endlessBody struct{}

func (endlessBody) Read(p []byte) (int, error) {
	for i := range p {
		p[i] = 'x'
	}
	return len(p), nil
}

func newServer(t *testing.T) (server, secure *httptest.Server) {
	mux := http.NewServeMux()
	mux.HandleFunc("/ok", func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.WriteString(w, "state: up, host "+r.Host)
	})
	mux.HandleFunc("/broken", func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(http.StatusServiceUnavailable)
	})
	mux.HandleFunc("/elsewhere", func(w http.ResponseWriter, r *http.Request) {
		http.Redirect(w, r, "/ok", http.StatusFound)
	})
	mux.HandleFunc("/silent", func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() })
	mux.HandleFunc("/endless", func(w http.ResponseWriter, _ *http.Request) {
		_, _ = io.WriteString(w, "begun ")
		_, _ = io.Copy(w, endlessBody{})
	})
	mux.HandleFunc("/slow", func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.WriteString(w, "begun ")
		w.(http.Flusher).Flush()
		<-r.Context().Done()
	})
	mux.HandleFunc("/late", func(w http.ResponseWriter, _ *http.Request) {
		_, _ = io.WriteString(w, strings.Repeat("x", maxReadBytes)+"needle")
	})
	mux.HandleFunc("/headers", func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("X", strings.Repeat("x", 4*maxReadBytes))
	})
	mux.HandleFunc("/closes", func(w http.ResponseWriter, _ *http.Request) {
		conn, _, err := w.(http.Hijacker).Hijack()
		if err == nil {
			_ = conn.Close()
		}
	})
	mux.HandleFunc("/secret", func(w http.ResponseWriter, r *http.Request) {
		if user, password, _ := r.BasicAuth(); user != "me" || password != "pass" {
			w.WriteHeader(http.StatusUnauthorized)
		}
	})
	server = httptest.NewServer(mux)
	secure = httptest.NewUnstartedServer(mux)
	secure.Config.ErrorLog = log.New(io.Discard, "", 0)
	secure.StartTLS()
	t.Cleanup(server.Close)
	t.Cleanup(secure.Close)
	return server, secure
}

func TestHTTP(t *testing.T) {
	server, secure := newServer(t)
	t.Setenv("HTTP_PROXY", "http://192.0.2.1:1") // the probe must ignore it
	ca := filepath.Join(t.TempDir(), "ca.pem")
	must.Do(t, os.WriteFile(ca, pem.EncodeToMemory(&pem.Block{
		Type:  "CERTIFICATE",
		Bytes: secure.Certificate().Raw,
	}), 0o600))
	empty := filepath.Join(t.TempDir(), "empty.pem")
	must.Do(t, os.WriteFile(empty, nil, 0o600))
	plain := func(path, match string) fsm.HTTPCheck {
		return fsm.HTTPCheck{URL: server.URL + path, StatusMin: 200, StatusMax: 299, Match: match}
	}
	for name, c := range map[string]struct {
		check   fsm.HTTPCheck
		timeout time.Duration
		want    string
	}{
		"ok":          {plain("/ok", ""), longTimeout, ""},
		"match":       {plain("/ok", "^state: (up|starting)"), longTimeout, ""},
		"no match":    {plain("/ok", "down"), longTimeout, `the body does not match "down"`},
		"bad pattern": {plain("/ok", "("), longTimeout, `match "("`},
		"bad url":     {fsm.HTTPCheck{URL: "ftp://x/", StatusMin: 200, StatusMax: 200}, longTimeout, "want http://"},
		"status":      {plain("/broken", ""), longTimeout, "status 503, want 200 to 299"},
		"one status": {
			fsm.HTTPCheck{URL: server.URL + "/ok", StatusMin: 204, StatusMax: 204},
			longTimeout,
			"status 200, want 204",
		},
		"redirect":        {plain("/elsewhere", ""), longTimeout, "the redirect to another path is not followed"},
		"redirect wanted": {fsm.HTTPCheck{URL: server.URL + "/elsewhere", StatusMin: 302, StatusMax: 302}, longTimeout, ""},
		"no response":     {plain("/silent", ""), shortTimeout, "timed out"},
		"endless":         {plain("/endless", "^begun x+$"), longTimeout, ""},
		"endless, unread": {plain("/endless", ""), longTimeout, ""},
		"past the limit":  {plain("/late", "needle"), longTimeout, "read 65536 bytes"},
		"long headers":    {plain("/headers", ""), longTimeout, "exceeded"},
		"closes":          {plain("/closes", ""), longTimeout, "EOF"},
		"password": {
			fsm.HTTPCheck{
				URL:       strings.Replace(server.URL, "//", "//me:pass@", 1) + "/secret",
				StatusMin: 200,
				StatusMax: 200,
			},
			longTimeout,
			"",
		},
		"host": {
			fsm.HTTPCheck{
				URL:       server.URL + "/ok",
				Host:      "web.example",
				StatusMin: 200,
				StatusMax: 200,
				Match:     "host web.example$",
			},
			longTimeout,
			"",
		},
		"tls unknown": {
			fsm.HTTPCheck{URL: secure.URL + "/ok", StatusMin: 200, StatusMax: 200},
			longTimeout,
			"certificate",
		},
		"tls insecure": {
			fsm.HTTPCheck{URL: secure.URL + "/ok", StatusMin: 200, StatusMax: 200, Insecure: true},
			longTimeout,
			"",
		},
		"tls ca": {fsm.HTTPCheck{URL: secure.URL + "/ok", StatusMin: 200, StatusMax: 200, CA: ca}, longTimeout, ""},
		"tls name": {
			fsm.HTTPCheck{URL: secure.URL + "/ok", Host: "example.com:8443", StatusMin: 200, StatusMax: 200, CA: ca},
			longTimeout,
			"",
		},
		"tls other name": {
			fsm.HTTPCheck{URL: secure.URL + "/ok", Host: "elsewhere.example", StatusMin: 200, StatusMax: 200, CA: ca},
			longTimeout,
			"not elsewhere.example",
		},
		"no ca": {
			fsm.HTTPCheck{URL: secure.URL + "/ok", StatusMin: 200, StatusMax: 200, CA: "/nowhere.pem"},
			longTimeout,
			"ca: open /nowhere.pem",
		},
		"empty ca": {
			fsm.HTTPCheck{URL: secure.URL + "/ok", StatusMin: 200, StatusMax: 200, CA: empty},
			longTimeout,
			"no PEM certificate",
		},
		"not http": {
			fsm.HTTPCheck{URL: strings.Replace(secure.URL, "https", "http", 1) + "/ok", StatusMin: 200, StatusMax: 200},
			longTimeout,
			"status 400",
		},
	} {
		t.Run(name, func(t *testing.T) { expectRun(t, fsm.Check{Name: "web", HTTP: &c.check}, c.timeout, c.want) })
	}
	t.Run("slow", func(t *testing.T) {
		check := plain("/slow", "never")
		// The timeout must expire after the header has arrived, however long that takes.
		for timeout := shortTimeout; timeout < longTimeout; timeout *= 2 {
			ctx, cancel := context.WithTimeout(t.Context(), timeout)
			err := buildProbe(spec{check: fsm.Check{HTTP: &check}}, "n1")(ctx)
			cancel()
			if err == nil || !strings.Contains(err.Error(), "timed out") {
				t.Fatalf("HTTP check with a stalled body = %v, want a timeout", err)
			}
			if strings.Contains(err.Error(), "of the body: timed out") {
				return
			}
		}
		t.Error("HTTP check with a stalled body never failed with \"of the body: timed out\", want that error")
	})
}

// TestTCP covers a server that accepts the connection but sends nothing, and a port with no server.
func TestTCP(t *testing.T) {
	l := must.Get(net.Listen("tcp", fmt.Sprint("127.0.0.1:", ports.Reserve(t))))(t)
	defer l.Close()
	expectRun(t, fsm.Check{TCP: l.Addr().String()}, longTimeout, "")
	unanswered := fsm.HTTPCheck{URL: "http://" + l.Addr().String(), StatusMin: 200, StatusMax: 200}
	expectRun(t, fsm.Check{HTTP: &unanswered}, shortTimeout, "timed out")
	unanswered.URL = "https://" + l.Addr().String()
	expectRun(t, fsm.Check{HTTP: &unanswered}, shortTimeout, "timed out")
	_ = l.Close()
	expectRun(t, fsm.Check{TCP: l.Addr().String()}, longTimeout, "connection refused")
	expectRun(t, fsm.Check{HTTP: &unanswered}, longTimeout, "connection refused")
	expectRun(t, fsm.Check{TCP: "127.0.0.1"}, longTimeout, "missing port")
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := tcpProbe("127.0.0.1:9")(ctx); err != errTimeout {
		t.Errorf("TCP check with a cancelled context = %v, want errTimeout", err)
	}
}

// A check that times out in a name lookup must not look like a service that does not respond.
func TestTimeoutKeepsLookupError(t *testing.T) {
	dialer.Resolver = &net.Resolver{PreferGo: true, Dial: func(ctx context.Context, _, _ string) (net.Conn, error) {
		<-ctx.Done()
		return nil, ctx.Err()
	}}
	t.Cleanup(func() { dialer.Resolver = nil })
	const want = "timed out: dial tcp: lookup db.invalid"
	expectRun(t, fsm.Check{TCP: "db.invalid:80"}, shortTimeout, want)
	expectRun(t, fsm.Check{HTTP: &fsm.HTTPCheck{URL: "http://db.invalid/"}}, shortTimeout, want)

	ctx, cancel := context.WithTimeout(t.Context(), shortTimeout)
	defer cancel()
	check := fsm.Check{HTTP: &fsm.HTTPCheck{URL: "http://s3cret.invalid/rest@db.invalid/"}}
	got := fmt.Sprint(buildProbe(spec{check: check}, "n1")(ctx))
	if !strings.Contains(got, "look up the URL's host") || strings.Contains(got, "s3cret") {
		t.Errorf("health check whose host may be a secret failed with %q, want a failed lookup without the name", got)
	}
}

// TestICMP pings the loopback address over IPv4 and IPv6.
func TestICMP(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("this test opens raw sockets, which needs root")
	}
	expectRun(t, fsm.Check{ICMP: "127.0.0.1"}, longTimeout, "")
	expectRun(t, fsm.Check{ICMP: "::ffff:127.0.0.1"}, longTimeout, "")
	if _, err := os.Stat("/proc/net/if_inet6"); err == nil {
		expectRun(t, fsm.Check{ICMP: "::1"}, longTimeout, "")
	}
	expectRun(t, fsm.Check{ICMP: "localhost"}, longTimeout, "")
	expectRun(t, fsm.Check{ICMP: "fe80::1%nodevice"}, longTimeout, "ping fe80::1%nodevice: interface nodevice: ")
}

// TestICMPIgnoresUnrelatedReplies checks that echo skips replies to other requests, and replies of
// another ICMP type.
func TestICMPIgnoresUnrelatedReplies(t *testing.T) {
	f := icmpFamilies[true]
	to := netip.MustParseAddr("127.0.0.1")
	conn, err := icmp.ListenPacket(f.network, f.listenAddr)
	if err != nil {
		t.Skipf("this test opens a raw socket, which needs root: %v", err)
	}
	defer conn.Close()
	ctx, cancel := context.WithTimeout(t.Context(), longTimeout)
	defer cancel()
	var noise sync.WaitGroup
	for range 20 {
		noise.Go(func() { _ = ping(ctx, to) })
	}
	if err := f.echo(ctx, conn, to); err != nil {
		t.Errorf("echo() among 20 concurrent pings = %v, want nil", err)
	}
	noise.Wait()
	f.request = ipv4.ICMPTypeTimestamp
	short, end := context.WithTimeout(ctx, shortTimeout)
	defer end()
	if err := f.echo(short, conn, to); !errors.Is(err, errTimeout) {
		t.Errorf("echo() that receives only a timestamp reply = %v, want errTimeout", err)
	}
}

func TestICMPIsReply(t *testing.T) {
	f := icmpFamilies[true]
	for name, packet := range map[string][]byte{
		"empty":        nil,
		"short":        {0, 0},
		"echo request": {8, 0, 0, 0, 0, 1, 0, 1, 'n'},
		"other nonce":  {0, 0, 0, 0, 0, 1, 0, 1, 'x'},
		"longer nonce": {0, 0, 0, 0, 0, 1, 0, 1, 'n', 'n'},
	} {
		if f.isReply(packet, []byte("n")) {
			t.Errorf("isReply(%s) = true, want false", name)
		}
	}
	if !f.isReply([]byte{0, 0, 0, 0, 0, 1, 0, 1, 'n'}, []byte("n")) {
		t.Error("isReply(echo reply with the right nonce) = false, want true")
	}
}

// TestURLWithoutHostUsesNodeAddress checks that a URL with a port but no host gets the node
// address.
func TestURLWithoutHostUsesNodeAddress(t *testing.T) {
	for _, c := range []struct{ addr, url, want string }{
		{"10.0.0.1", "http://:80/healthz", "http://10.0.0.1:80/healthz"},
		{"2001:db8::1", "https://:443", "https://[2001:db8::1]:443"},
		{"", "http://:80/", "http://127.0.0.1:80/"}, // a standalone VRRP router has no node address
		{"10.0.0.1", "http://web:80/a://:1", "http://web:80/a://:1"},
	} {
		addr, _ := netip.ParseAddr(c.addr)
		got := withNodeAddress(fsm.Check{HTTP: &fsm.HTTPCheck{URL: c.url}}, addr)
		if got.HTTP.URL != c.want {
			t.Errorf("withNodeAddress(%s) with node address %q = %s, want %s", c.url, c.addr, got.HTTP.URL, c.want)
		}
	}
}

// TestSubstituteAddress checks that each run of a check without a host follows Options.Substitute.
func TestSubstituteAddress(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	defer server.Close()
	listening := netip.MustParseAddrPort(server.Listener.Addr().String())
	var substitute netip.Addr
	checker := New(Options{Address: netip.MustParseAddr("127.0.0.2"), Substitute: func() netip.Addr { return substitute }})
	check := fsm.HTTPCheck{URL: fmt.Sprintf("http://:%d/", listening.Port()), StatusMin: 200, StatusMax: 200}
	run := checker.makeProbe(spec{check: fsm.Check{HTTP: &check}}, "n1")
	for _, substitute = range []netip.Addr{{}, listening.Addr(), {}} {
		if err := run(t.Context()); (err == nil) != substitute.IsValid() {
			t.Errorf("with the substitute %v, the run returned %v, want success only at %v", substitute, err, listening)
		}
	}
}

func TestCAFileIsPipe(t *testing.T) {
	pipe := filepath.Join(t.TempDir(), "ca.pem")
	must.Do(t, syscall.Mkfifo(pipe, 0o600))
	if _, err := tlsConfig(fsm.HTTPCheck{CA: pipe}); err == nil || !strings.Contains(err.Error(), "is a pipe") {
		t.Errorf("tlsConfig(a pipe as ca) = %v, want an error that says that it is a pipe", err)
	}
}
