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
	"testing"
	"time"

	"golang.org/x/net/icmp"
	"golang.org/x/net/ipv4"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/tests/testutil/eventually"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/ports"
)

// expectRun runs a check once, with a short timeout where it is meant to run out.
func expectRun(t *testing.T, c fsm.Check, timeout time.Duration, want string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	defer cancel()
	err := buildProbe(spec{check: c, groups: "web db"}, "n1")(ctx)
	switch {
	case want == "" && err != nil:
		t.Errorf("fails: %v", err)
	case want != "" && err == nil:
		t.Errorf("passes, want a failure with %q", want)
	case want != "" && !strings.Contains(err.Error(), want):
		t.Errorf("fails: %v; want %q", err, want)
	}
}

const (
	plenty = eventually.Slack
	little = 50 * time.Millisecond
)

// forever is a body that never ends.
type forever struct{}

func (forever) Read(p []byte) (int, error) {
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
		_, _ = io.Copy(w, forever{})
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
	t.Setenv("HTTP_PROXY", "http://192.0.2.1:1") // is not used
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
		"ok":          {plain("/ok", ""), plenty, ""},
		"match":       {plain("/ok", "^state: (up|starting)"), plenty, ""},
		"no match":    {plain("/ok", "down"), plenty, `the body does not match "down"`},
		"bad pattern": {plain("/ok", "("), plenty, `match "("`},
		"bad url":     {fsm.HTTPCheck{URL: "ftp://x/", StatusMin: 200, StatusMax: 200}, plenty, "want http://"},
		"status":      {plain("/broken", ""), plenty, "status 503, want 200 to 299"},
		"one status": {
			fsm.HTTPCheck{URL: server.URL + "/ok", StatusMin: 204, StatusMax: 204},
			plenty,
			"status 200, want 204",
		},
		"redirect":        {plain("/elsewhere", ""), plenty, "the redirect to /ok is not followed"},
		"redirect wanted": {fsm.HTTPCheck{URL: server.URL + "/elsewhere", StatusMin: 302, StatusMax: 302}, plenty, ""},
		"silent":          {plain("/silent", ""), little, "timed out"},
		"endless":         {plain("/endless", "^begun x+$"), plenty, ""},
		"endless, unread": {plain("/endless", ""), plenty, ""},
		"too late":        {plain("/late", "needle"), plenty, "read 65536 bytes"},
		"long headers":    {plain("/headers", ""), plenty, "exceeded"},
		"closes":          {plain("/closes", ""), plenty, "EOF"},
		"password": {
			fsm.HTTPCheck{
				URL:       strings.Replace(server.URL, "//", "//me:pass@", 1) + "/secret",
				StatusMin: 200,
				StatusMax: 200,
			},
			plenty,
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
			plenty,
			"",
		},
		"tls unknown": {
			fsm.HTTPCheck{URL: secure.URL + "/ok", StatusMin: 200, StatusMax: 200},
			plenty,
			"certificate",
		},
		"tls insecure": {
			fsm.HTTPCheck{URL: secure.URL + "/ok", StatusMin: 200, StatusMax: 200, Insecure: true},
			plenty,
			"",
		},
		"tls ca": {fsm.HTTPCheck{URL: secure.URL + "/ok", StatusMin: 200, StatusMax: 200, CA: ca}, plenty, ""},
		"tls name": {
			fsm.HTTPCheck{URL: secure.URL + "/ok", Host: "example.com:8443", StatusMin: 200, StatusMax: 200, CA: ca},
			plenty,
			"",
		},
		"tls other name": {
			fsm.HTTPCheck{URL: secure.URL + "/ok", Host: "elsewhere.example", StatusMin: 200, StatusMax: 200, CA: ca},
			plenty,
			"not elsewhere.example",
		},
		"no ca": {
			fsm.HTTPCheck{URL: secure.URL + "/ok", StatusMin: 200, StatusMax: 200, CA: "/nowhere.pem"},
			plenty,
			"ca: open /nowhere.pem",
		},
		"empty ca": {
			fsm.HTTPCheck{URL: secure.URL + "/ok", StatusMin: 200, StatusMax: 200, CA: empty},
			plenty,
			"no PEM certificate",
		},
		"not http": {
			fsm.HTTPCheck{URL: strings.Replace(secure.URL, "https", "http", 1) + "/ok", StatusMin: 200, StatusMax: 200},
			plenty,
			"status 400",
		},
	} {
		t.Run(name, func(t *testing.T) { expectRun(t, fsm.Check{Name: "web", HTTP: &c.check}, c.timeout, c.want) })
	}
	t.Run("slow", func(t *testing.T) {
		check := plain("/slow", "never")
		// The timeout must expire after the header has arrived, however long that takes.
		for timeout := little; timeout < plenty; timeout *= 2 {
			ctx, cancel := context.WithTimeout(t.Context(), timeout)
			err := buildProbe(spec{check: fsm.Check{HTTP: &check}}, "n1")(ctx)
			cancel()
			if err == nil || !strings.Contains(err.Error(), "timed out") {
				t.Fatalf("got %v, want a timeout", err)
			}
			if strings.Contains(err.Error(), "of the body: timed out") {
				return
			}
		}
		t.Error("no error says that reading the body timed out")
	})
}

// TestTCP covers a server that accepts the connection but sends nothing, and a port with no server.
func TestTCP(t *testing.T) {
	l := must.Get(net.Listen("tcp", fmt.Sprint("127.0.0.1:", ports.Reserve(t))))(t)
	defer l.Close()
	expectRun(t, fsm.Check{TCP: l.Addr().String()}, plenty, "")
	silent := fsm.HTTPCheck{URL: "http://" + l.Addr().String(), StatusMin: 200, StatusMax: 200}
	expectRun(t, fsm.Check{HTTP: &silent}, little, "timed out")
	silent.URL = "https://" + l.Addr().String()
	expectRun(t, fsm.Check{HTTP: &silent}, little, "timed out")
	_ = l.Close()
	expectRun(t, fsm.Check{TCP: l.Addr().String()}, plenty, "connection refused")
	expectRun(t, fsm.Check{HTTP: &silent}, plenty, "connection refused")
	expectRun(t, fsm.Check{TCP: "127.0.0.1"}, plenty, "missing port")
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := tcpProbe("127.0.0.1:9")(ctx); err != errTimeout {
		t.Errorf("cut off: %v", err)
	}
}

// TestICMP pings the loopback address over IPv4 and IPv6.
func TestICMP(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("this test opens raw sockets, which needs root")
	}
	expectRun(t, fsm.Check{ICMP: "127.0.0.1"}, plenty, "")
	expectRun(t, fsm.Check{ICMP: "::ffff:127.0.0.1"}, plenty, "")
	if _, err := os.Stat("/proc/net/if_inet6"); err == nil {
		expectRun(t, fsm.Check{ICMP: "::1"}, plenty, "")
	}
	expectRun(t, fsm.Check{ICMP: "localhost"}, plenty, "")
	expectRun(t, fsm.Check{ICMP: "fe80::1%nodevice"}, plenty, "ping fe80::1%nodevice: interface nodevice: ")
}

// TestICMPIgnoresUnrelatedReplies: answers to others come in between, and an answer of another kind
// is none.
func TestICMPIgnoresUnrelatedReplies(t *testing.T) {
	f := icmpFamilies[true]
	to := netip.MustParseAddr("127.0.0.1")
	conn, err := icmp.ListenPacket(f.network, f.listenAddr)
	if err != nil {
		t.Skipf("this test opens a raw socket, which needs root: %v", err)
	}
	defer conn.Close()
	ctx, cancel := context.WithTimeout(t.Context(), plenty)
	defer cancel()
	var noise sync.WaitGroup
	for range 20 {
		noise.Go(func() { _ = ping(ctx, to) })
	}
	if err := f.echo(ctx, conn, to); err != nil {
		t.Error(err)
	}
	noise.Wait()
	f.request = ipv4.ICMPTypeTimestamp
	short, end := context.WithTimeout(ctx, little)
	defer end()
	if err := f.echo(short, conn, to); !errors.Is(err, errTimeout) {
		t.Errorf("without an answer: %v", err)
	}
}

func TestICMPIsReply(t *testing.T) {
	f := icmpFamilies[true]
	for name, packet := range map[string][]byte{
		"empty":     nil,
		"short":     {0, 0},
		"a request": {8, 0, 0, 0, 0, 1, 0, 1, 'n'},
		"another's": {0, 0, 0, 0, 0, 1, 0, 1, 'x'},
		"longer":    {0, 0, 0, 0, 0, 1, 0, 1, 'n', 'n'},
	} {
		if f.isReply(packet, []byte("n")) {
			t.Errorf("%s is taken for the answer", name)
		}
	}
	if !f.isReply([]byte{0, 0, 0, 0, 0, 1, 0, 1, 'n'}, []byte("n")) {
		t.Error("the answer is not taken")
	}
}

// TestURLWithoutHostUsesNodeAddress: a URL with a port alone is asked at the node's own address.
func TestURLWithoutHostUsesNodeAddress(t *testing.T) {
	for _, c := range []struct{ at, url, want string }{
		{"10.0.0.1", "http://:80/healthz", "http://10.0.0.1:80/healthz"},
		{"2001:db8::1", "https://:443", "https://[2001:db8::1]:443"},
		{"", "http://:80/", "http://127.0.0.1:80/"}, // a router of its own has no address
		{"10.0.0.1", "http://web:80/a://:1", "http://web:80/a://:1"},
	} {
		at, _ := netip.ParseAddr(c.at)
		asked := New(Options{Address: at}).withNodeAddress(fsm.Check{HTTP: &fsm.HTTPCheck{URL: c.url}})
		if asked.HTTP.URL != c.want {
			t.Errorf("%s on %s: %s, want %s", c.url, c.at, asked.HTTP.URL, c.want)
		}
	}
}
