package services

import (
	"errors"
	"fmt"
	"net"
	"testing"
	"time"

	"golang.org/x/net/dns/dnsmessage"

	"github.com/quorate/quorate/tests/e2e/lab"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/tier"
)

// resolve queries a resolver for its own name. Like a real client it uses a connected socket, which
// accepts replies only from address.
func resolve(address string) (string, error) {
	conn, err := net.Dial("udp", address)
	if err != nil {
		return "", err
	}
	defer func() { _ = conn.Close() }()
	_ = conn.SetDeadline(time.Now().Add(300 * time.Millisecond))
	question := dnsmessage.Message{
		Header: dnsmessage.Header{ID: 7, RecursionDesired: true},
		Questions: []dnsmessage.Question{{
			Name: dnsmessage.MustNewName("id.server."), Type: dnsmessage.TypeTXT, Class: dnsmessage.ClassCHAOS,
		}},
	}
	b, err := question.Pack()
	if err != nil {
		return "", err
	}
	if _, err := conn.Write(b); err != nil {
		return "", err
	}
	b = make([]byte, 512)
	n, err := conn.Read(b)
	var netErr net.Error
	if errors.As(err, &netErr) && netErr.Timeout() {
		return "", errors.New("DNS query timed out")
	}
	if err != nil {
		return "", err
	}
	var answer dnsmessage.Message
	if err := answer.Unpack(b[:n]); err != nil {
		return "", err
	}
	if len(answer.Answers) != 1 {
		return "", fmt.Errorf("DNS response has %d answers (%v), want 1", len(answer.Answers), answer.RCode)
	}
	return answer.Answers[0].Body.(*dnsmessage.TXTResource).TXT[0], nil
}

func TestResolver(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	s := newSite(t, "three-nodes.yaml", "unbound", "dig")
	s.startQuorate(t)
	s.awaitOwner(t)
	const start = "unbound -d -p"
	for _, h := range s.hosts {
		h.installExample(t, "resolver-unbound.conf")
		h.run(t, "rm /etc/unbound/unbound.conf.d/root-auto-trust-anchor-file.conf") // the lab cannot reach the DNS root
		h.start(t, "unbound", start)
	}
	s.apply(t, "resolver.yaml")
	c := startClient(t, s.client, 20*time.Millisecond, func() (string, error) { return resolve("10.0.0.200:53") })
	owner := c.servedByOwner(t, s)

	c.step(t, "unbound is reloaded", func() {
		owner.signal(t, "unbound", "HUP")
		time.Sleep(time.Second)
	})
	dead := c.failOwner(t, s, "unbound is killed", func(h *host) { h.signal(t, "unbound", "KILL") })
	dead.start(t, "unbound", start)
	frozen := c.failOwner(t, s, "unbound is frozen", func(h *host) { h.signal(t, "unbound", "STOP") })
	frozen.signal(t, "unbound", "CONT")
	isolated := c.failOwner(t, s, "the host is isolated", func(h *host) { must.Do(t, h.Isolate()) })
	must.Do(t, isolated.ClearLoss())
	s.awaitEndOfFlapping(t) // a stall of the machine can add a fourth failover
	s.wantHealthy(t)

	// The comment in the file warns that clients discard the replies if unbound listens on 0.0.0.0.
	for _, h := range s.hosts {
		h.signal(t, "unbound", "TERM")
		h.run(t, `sed -i -e 's/interface: 10.0.0.200/interface: 0.0.0.0/' -e '/interface: 127/d' `+
			`/etc/unbound/unbound.conf.d/resolver-unbound.conf`)
		h.start(t, "unbound", start)
	}
	for _, h := range s.hosts {
		h.runUntilOK(t, "dig +time=1 +tries=1 @127.0.0.1 localhost")
	}
	s.awaitOwner(t)
	from := lab.Now()
	until(t, "the client has sent several queries", func() bool { return c.since(from).requests >= 3 })
	if n := c.since(from); n.failed < n.requests {
		t.Errorf("with interface: 0.0.0.0: %v; want all queries to fail", n)
	}
}
