package readme

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/quorate/quorate/internal/util/syncx"
	"github.com/quorate/quorate/tests/e2e/lab"
	"github.com/quorate/quorate/tests/testutil/eventually"
	"github.com/quorate/quorate/tests/testutil/must"
)

const (
	requestInterval = 10 * time.Millisecond
	requestTimeout  = 200 * time.Millisecond
	// maxClientOutage tells a handover, even on a busy machine, from a wait for the timeout of a hook.
	maxClientOutage = 15 * time.Second
)

// A webClient keeps sending HTTP requests to the VIP, each on a new connection.
type webClient struct {
	mu      sync.Mutex
	since   lab.Instant // the end of the last check
	replies []lab.Reply // since then; At is when the request began
	refused int         // connections since then
}

// startClient starts a client on a host of its own, whose ARP cache the probe does not refresh.
func (s *site) startClient(t *testing.T) *webClient {
	t.Helper()
	h := must.Get(s.judge.Lab().AddHost("client", 101))(t)
	c := &webClient{since: lab.Now()}
	var wg sync.WaitGroup
	t.Cleanup(wg.Wait)
	wg.Go(func() {
		for range syncx.Ticks(t.Context(), requestInterval) {
			began := lab.Now()
			c.record(began, h.Do(requestPage))
		}
	})
	c.check(t, "the start of the client")
	return c
}

// requestPage requests the page of the tutorial's HAProxy from the VIP.
func requestPage() error {
	conn, err := net.DialTimeout("tcp", lab.VIP4.Addr().String()+":80", requestTimeout)
	if err != nil {
		return err
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(requestTimeout))
	if _, err := io.WriteString(conn, "GET / HTTP/1.0\r\n\r\n"); err != nil {
		return err
	}
	page, err := io.ReadAll(conn)
	if !bytes.Contains(page, []byte("served by")) {
		return fmt.Errorf("the response = %q, %v; want the tutorial's page", page, err)
	}
	return nil
}

func (c *webClient) record(began lab.Instant, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case err == nil:
		c.replies = append(c.replies, lab.Reply{At: began})
	case errors.Is(err, syscall.ECONNREFUSED):
		c.refused++
	}
}

// awaitService waits until a new request succeeds. It returns the longest outage and the number of
// refused connections since its last call.
func (c *webClient) awaitService(t *testing.T, action string) (outage time.Duration, refused int) {
	t.Helper()
	from := lab.Now()
	eventually.True(t, "the client is served after "+action, 0, func() bool {
		c.mu.Lock()
		defer c.mu.Unlock()
		return len(c.replies) > 0 && c.replies[len(c.replies)-1].At > from
	})
	c.mu.Lock()
	defer c.mu.Unlock()
	now := lab.Now()
	outage = lab.Outage(c.replies, c.since, now).Length()
	refused = c.refused
	t.Logf("%s: the client had an outage of %v, and %d refused connections", action, outage, refused)
	c.since = now
	c.replies = nil
	c.refused = 0
	return outage, refused
}

// check is like awaitService, but fails the test after a refused connection or a long outage.
func (c *webClient) check(t *testing.T, action string) {
	t.Helper()
	if outage, refused := c.awaitService(t, action); outage > maxClientOutage || refused > 0 {
		t.Errorf("during %s, the client had an outage of %v and %d refused connections, want at most %v and none",
			action, outage, refused, maxClientOutage)
	}
}
