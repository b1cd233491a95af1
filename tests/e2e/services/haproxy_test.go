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

// get asks for a page on a connection of its own, and returns the header that says who served it.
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
		return "", fmt.Errorf("%s", r.Status)
	}
	who, err := io.ReadAll(r.Body)
	return string(who), err
}

// serveWeb has the two web servers of haproxy.cfg say who asked them. end stops both.
func (s *site) serveWeb(t *testing.T) (end func()) {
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
		go func() { _ = server.Serve(l) }() // until it is closed
		servers = append(servers, server)
	}
	end = func() {
		for _, s := range servers {
			_ = s.Close()
		}
	}
	t.Cleanup(end)
	return end
}

const startHAProxy = "haproxy -Ws -f /etc/haproxy/haproxy.cfg"

// startHAProxy starts HAProxy with the example's configuration on all hosts.
func (s *site) startHAProxy(t *testing.T) {
	t.Helper()
	for _, h := range s.hosts {
		h.example(t, "haproxy.cfg")
		h.start(t, "haproxy", startHAProxy)
	}
}

func TestHAProxy(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	s := newSite(t, "haproxy.yaml", "haproxy")
	endWeb := s.serveWeb(t)
	s.startHAProxy(t)
	s.startQuorate(t)
	c := ask(t, s.client, 20*time.Millisecond, func() (string, error) { return get("10.0.0.200:80") })

	dead := c.failOwner(t, s, "HAProxy is dead", func(h *host) { h.signal(t, "haproxy", "KILL") })
	dead.start(t, "haproxy", startHAProxy)
	frozen := c.failOwner(t, s, "HAProxy is frozen", func(h *host) { h.signal(t, "haproxy", "STOP") })
	frozen.signal(t, "haproxy", "CONT")
	isolated := c.failOwner(t, s, "the host is cut off", func(h *host) { must.Do(t, h.Isolate()) })
	must.Do(t, isolated.ClearLoss())
	s.whole(t)
	dead = c.failOwner(t, s, "quorate is dead", func(h *host) { h.signal(t, "quorate", "KILL") })
	dead.startQuorate(t)
	s.whole(t)
	s.wantHealthy(t)
	s.listenAtAddress(t, c)

	from := lab.Now()
	endWeb()
	until(t, "HAProxy says that no server is left", func() bool {
		return strings.Contains(fmt.Sprint(c.since(lab.Now().Add(-time.Second))), "503")
	})
	for _, h := range s.hosts { // the address may have moved to the last of them
		until(t, "the check fails on "+h.Name, func() bool {
			out, _ := h.Run("quorate status --json") // whose exit code says that something is wrong
			return strings.Contains(out, `"failing": true`)
		})
	}
	s.wantAlert(t, "QuorateProblem")
	eventually.Passes(t, func(t *testing.T, retry eventually.RetryFunc) {
		last := s.answers(t)
		time.Sleep(time.Second)
		if now := s.answers(t); now != last {
			retry("without servers the address moves on, from %s to %s", last.Name, now.Name)
		}
	})
	t.Logf("no server is left: %v", c.since(from))
}

// TestHAProxyReload reloads the owner's HAProxy several times. No request may fail, and the VIP must
// not move.
func TestHAProxyReload(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	s := newSite(t, "haproxy.yaml", "haproxy")
	s.useLongLease(t)
	s.serveWeb(t)
	s.startHAProxy(t)
	s.startQuorate(t)
	s.wantHealthy(t)
	// This client waits out a stall, so a request fails only if it is refused, reset or never served.
	c := ask(t, s.client, 20*time.Millisecond, func() (string, error) {
		return getWithin("10.0.0.200:80", time.Minute, time.Minute)
	})
	owner := c.servedByOwner(t, s)
	for range 3 {
		n := c.step(t, "HAProxy is reloaded", func() {
			worker := owner.run(t, "pgrep -P $(cat /run/haproxy.main)")
			owner.signal(t, "haproxy", "USR2")
			owner.runUntilOK(t, "! kill -0 "+worker)
		})
		if n.failed > 0 || !slices.Equal(n.who, []string{owner.Name}) {
			t.Errorf("during a reload: %v; want every request to be served by %s", n, owner.Name)
		}
	}
	if now := s.answers(t); now != owner {
		t.Errorf("the VIP is on %s after the reloads, want it to stay on %s", now.Name, owner.Name)
	}
}

// listenAtAddress makes HAProxy bind to the VIP, as the comment in haproxy.cfg suggests.
func (s *site) listenAtAddress(t *testing.T, c *client) {
	t.Helper()
	for _, h := range s.hosts {
		h.signal(t, "haproxy", "TERM")
		h.run(t, `cd /etc/haproxy && sed -i -e 's/^    bind :80$//' -e 's/^    #   bind/    bind/' haproxy.cfg && grep -q '^    bind 10.*transparent' haproxy.cfg`)
		h.start(t, "haproxy", startHAProxy)
	}
	dead := c.failOwner(t, s, "HAProxy is dead, and was bound to the VIP", func(h *host) {
		h.signal(t, "haproxy", "KILL")
	})
	dead.start(t, "haproxy", startHAProxy)
}
