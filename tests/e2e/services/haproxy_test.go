package services

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/tests/e2e/lab"
	"github.com/quorate/quorate/tests/testutil/eventually"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/tier"
)

// get requests a page on a new connection, and returns the body, which names the proxy that served
// it.
func get(address string) (string, error) {
	return getWithin(address, 300*time.Millisecond, 2*time.Second)
}

// getWithin is like get, with the given timeouts.
func getWithin(address string, connectTimeout, responseTimeout time.Duration) (string, error) {
	conn, err := net.DialTimeout("tcp", address, connectTimeout)
	if err != nil {
		return "", err
	}
	defer func() { _ = conn.Close() }()
	_ = conn.SetDeadline(time.Now().Add(responseTimeout))
	if _, err := fmt.Fprintf(conn, "GET / HTTP/1.1\r\nHost: web\r\nConnection: close\r\n\r\n"); err != nil {
		return "", err
	}
	r, err := http.ReadResponse(bufio.NewReader(conn), nil)
	if err != nil {
		return "", err
	}
	defer func() { _ = r.Body.Close() }()
	if r.StatusCode != http.StatusOK {
		return "", fmt.Errorf("HTTP status %s", r.Status)
	}
	body, err := io.ReadAll(r.Body)
	return string(body), err
}

// serveWeb starts the two backends of haproxy.cfg, which respond with the name of the host that
// connected. stop stops both.
func (s *site) serveWeb(t *testing.T) (stop func()) {
	t.Helper()
	var servers []*http.Server
	for i := range 2 {
		web := must.Get(s.AddHost(fmt.Sprintf("web%d", i+1), 21+i))(t)
		var l net.Listener
		must.Do(t, web.Do(func() (err error) {
			l, err = net.Listen("tcp", ":80")
			return err
		}))
		server := &http.Server{
			ReadHeaderTimeout: time.Second,
			Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				from, _, _ := net.SplitHostPort(r.RemoteAddr)
				_, _ = fmt.Fprintf(w, "n%s", strings.TrimPrefix(from, "10.0.0."))
			}),
		}
		go func() { _ = server.Serve(l) }() // returns when the server is closed
		servers = append(servers, server)
	}
	stop = func() {
		for _, s := range servers {
			_ = s.Close()
		}
	}
	t.Cleanup(stop)
	return stop
}

const startHAProxy = "haproxy -Ws -f /etc/haproxy/haproxy.cfg"

// startHAProxy starts HAProxy with the example's configuration on all hosts.
func (s *site) startHAProxy(t *testing.T) {
	t.Helper()
	for _, h := range s.hosts {
		h.installExample(t, "haproxy.cfg")
		h.start(t, "haproxy", startHAProxy)
	}
}

func TestHAProxy(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	s := newSite(t, "haproxy.yaml", "haproxy")
	stopWeb := s.serveWeb(t)
	s.startHAProxy(t)
	s.startQuorate(t)
	c := startClient(t, s.client, 20*time.Millisecond, func() (string, error) { return get("10.0.0.200:80") })

	dead := c.failOwner(t, s, "HAProxy is killed", func(h *host) { h.signal(t, "haproxy", "KILL") })
	dead.start(t, "haproxy", startHAProxy)
	frozen := c.failOwner(t, s, "HAProxy is frozen", func(h *host) { h.signal(t, "haproxy", "STOP") })
	frozen.signal(t, "haproxy", "CONT")
	isolated := c.failOwner(t, s, "the host is isolated", func(h *host) { must.Do(t, h.Isolate()) })
	must.Do(t, isolated.ClearLoss())
	s.awaitAllNodes(t)
	dead = c.failOwner(t, s, "quorate is killed", func(h *host) { h.signal(t, "quorate", "KILL") })
	dead.startQuorate(t)
	s.awaitAllNodes(t)
	s.awaitEndOfFlapping(t)
	s.wantHealthy(t)
	s.failOverBoundToVIP(t, c)

	from := lab.Now()
	stopWeb()
	until(t, "HAProxy responds with 503 after its backends have stopped", func() bool {
		return strings.Contains(fmt.Sprint(c.since(lab.Now().Add(-time.Second))), "503")
	})
	for _, h := range s.hosts { // the VIP may move until the health check fails on all hosts
		until(t, "the health check fails on "+h.Name, func() bool {
			out, _ := h.Run("quorate status --json") // exits with an error because of the failing check
			return strings.Contains(out, `"failing": true`)
		})
	}
	s.wantAlert(t, "QuorateProblem")
	eventually.Passes(t, func(t *testing.T, retry eventually.RetryFunc) {
		last := s.awaitOwner(t)
		time.Sleep(time.Second)
		if now := s.awaitOwner(t); now != last {
			retry("the VIP moved from %s to %s although the health check fails on all hosts, want no move",
				last.Name, now.Name)
		}
	})
	t.Logf("all backends are down: %v", c.since(from))
}

// TestHAProxyReload reloads the owner's HAProxy several times. No request may fail, and the VIP
// must not move.
func TestHAProxyReload(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	s := newSite(t, "haproxy.yaml", "haproxy")
	s.useLongLease(t)
	s.serveWeb(t)
	s.startHAProxy(t)
	s.startQuorate(t)
	s.wantHealthy(t)
	// This client waits out a stall, so a request fails only if it is refused, reset or never
	// served.
	c := startClient(t, s.client, 20*time.Millisecond, func() (string, error) {
		return getWithin("10.0.0.200:80", time.Minute, time.Minute)
	})
	owner := c.servedByOwner(t, s)
	for range 3 {
		n := c.step(t, "HAProxy is reloaded", func() {
			worker := owner.run(t, "pgrep -P $(cat /run/haproxy.main)")
			owner.signal(t, "haproxy", "USR2")
			owner.runUntilOK(t, "! kill -0 "+worker)
		})
		if n.failed > 0 || !slices.Equal(n.servers, []string{owner.Name}) {
			t.Errorf("during a reload: %v; want every request to be served by %s", n, owner.Name)
		}
	}
	if now := s.awaitOwner(t); now != owner {
		t.Errorf("the VIP is on %s after the reloads, want it to stay on %s", now.Name, owner.Name)
	}
}

// failOverBoundToVIP makes HAProxy bind to the VIP, as the comment in haproxy.cfg suggests, and
// checks that failover still works.
func (s *site) failOverBoundToVIP(t *testing.T, c *client) {
	t.Helper()
	for _, h := range s.hosts {
		h.signal(t, "haproxy", "TERM")
		h.run(t, `cd /etc/haproxy && sed -i -e 's/^    bind :80$//' -e 's/^    #   bind/    bind/' haproxy.cfg`+
			` && grep -q '^    bind 10.*transparent' haproxy.cfg`)
		h.start(t, "haproxy", startHAProxy)
	}
	dead := c.failOwner(t, s, "HAProxy is killed while bound to the VIP", func(h *host) {
		h.signal(t, "haproxy", "KILL")
	})
	dead.start(t, "haproxy", startHAProxy)
}
