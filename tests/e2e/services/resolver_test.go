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
)

// resolve asks a resolver for its own name, as its clients ask: a socket that is connected to the
// address hears only what comes from it.
func resolve(address string) (string, error) {
	conn, err := net.Dial("udp", address)
	if err != nil {
		return "", err
	}
	defer func() { _ = conn.Close() }()
	_ = conn.SetDeadline(time.Now().Add(300 * time.Millisecond))
	question := dnsmessage.Message{Header: dnsmessage.Header{ID: 7, RecursionDesired: true}, Questions: []dnsmessage.Question{{
		Name: dnsmessage.MustNewName("id.server."), Type: dnsmessage.TypeTXT, Class: dnsmessage.ClassCHAOS,
	}}}
	b, err := question.Pack()
	if err != nil {
		return "", err
	}
	if _, err := conn.Write(b); err != nil {
		return "", err
	}
	b = make([]byte, 512)
	n, err := conn.Read(b)
	var slow net.Error
	if errors.As(err, &slow) && slow.Timeout() {
		return "", errors.New("no answer")
	}
	if err != nil {
		return "", err
	}
	var answer dnsmessage.Message
	if err := answer.Unpack(b[:n]); err != nil {
		return "", err
	}
	if len(answer.Answers) != 1 {
		return "", fmt.Errorf("answered with %v", answer.RCode)
	}
	return answer.Answers[0].Body.(*dnsmessage.TXTResource).TXT[0], nil
}

func TestResolver(t *testing.T) {
	t.Parallel()
	s := newSite(t, "three-nodes.yaml", "unbound", "dig")
	s.startQuorate(t)
	s.answers(t)
	const start = "unbound -d -p"
	for _, h := range s.hosts {
		h.example(t, "resolver-unbound.conf")
		h.run(t, "rm /etc/unbound/unbound.conf.d/root-auto-trust-anchor-file.conf") // the lab has no root to trust
		h.start(t, "unbound", start)
	}
	s.apply(t, "resolver.yaml")
	c := ask(t, s.client, 20*time.Millisecond, func() (string, error) { return resolve("10.0.0.200:53") })
	first := c.servedByOwner(t, s)

	c.step(t, "unbound is reloaded", func() { first.signal(t, "unbound", "HUP"); time.Sleep(time.Second) })
	second := c.movesFrom(t, s, "unbound is dead", first, func() { first.signal(t, "unbound", "KILL") })
	first.start(t, "unbound", start)
	third := c.movesFrom(t, s, "unbound is frozen", second, func() { second.signal(t, "unbound", "STOP") })
	second.signal(t, "unbound", "CONT")
	last := c.movesFrom(t, s, "the host is cut off", third, func() { must.Do(t, third.Isolate()) })
	must.Do(t, third.ClearLoss())
	s.wantHealthy(t)

	// What the comment in the file warns of.
	for _, h := range s.hosts {
		h.signal(t, "unbound", "TERM")
		h.run(t, `sed -i -e 's/interface: 10.0.0.200/interface: 0.0.0.0/' -e '/interface: 127/d' /etc/unbound/unbound.conf.d/resolver-unbound.conf`)
		h.start(t, "unbound", start)
	}
	until(t, "unbound answers at the host's own address", func() bool {
		_, err := last.Run("dig +time=1 +tries=1 @127.0.0.1 localhost")
		return err == nil
	})
	from := lab.Now()
	time.Sleep(time.Second)
	if n := c.since(from); n.failed < n.asked || n.asked == 0 {
		t.Errorf("with interface: 0.0.0.0: %v; clients were to throw the answers away", n)
	}
}
