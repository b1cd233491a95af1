package cluster

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/quorate/quorate/fsm"
)

// A spares has connections of Raft to the other voters on which nothing was sent yet. Most of the time Raft has connections only
// between the leader and each follower. It takes three round trips to open one, and a takeover that needs a distant witness would
// have to wait for that.
type connPool struct {
	mu    sync.Mutex
	conns map[fsm.InstanceID][]*pooledConn // the newest last
}

// sparesEach is how many connections to each witness are kept. A new leader uses three at the same time: for entries, for heartbeats,
// and to tell what is committed. Other voters are near, so one is enough for them.
const connsPerWitness = 3

// A spare is one such connection. A goroutine reads from it all the time, and so notices its end.
type pooledConn struct {
	net.Conn
	addr          netip.AddrPort
	readErr       chan error  // how the reading ended
	stopAutoClose func() bool // the end of the context does not close the connection any more
}

// count returns how many connections to a voter there are.
func (p *connPool) count(id fsm.InstanceID) int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.conns[id])
}

// keep adds a connection to a voter until ctx ends. If there are more than enough then, it closes the oldest one.
func (p *connPool) put(ctx context.Context, id fsm.InstanceID, addr netip.AddrPort, conn net.Conn, limit int) {
	next := &pooledConn{conn, addr, make(chan error, 1), context.AfterFunc(ctx, func() { _ = conn.Close() })}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.conns == nil {
		p.conns = map[fsm.InstanceID][]*pooledConn{}
	}
	all := append(p.conns[id], next)
	if len(all) > limit {
		_ = all[0].Close() // nothing was sent by it
		all = all[1:]
	}
	p.conns[id] = all
	go p.watch(id, next) // if it has ended already, it must be in the list before it is taken out
}

// take returns a connection to that voter that still works, or nil. It returns each connection only once.
func (p *connPool) get(id fsm.InstanceID, addr netip.AddrPort) net.Conn {
	p.mu.Lock()
	defer p.mu.Unlock()
	for len(p.conns[id]) > 0 {
		newest := len(p.conns[id]) - 1
		last := p.conns[id][newest]
		p.conns[id] = p.conns[id][:newest]
		if last.addr == addr && last.detach() {
			return last.Conn
		}
		_ = last.Close() // nothing was sent by it
	}
	return nil
}

// watch reads until the connection ends or is released. The other side never sends anything before it is asked.
func (p *connPool) watch(id fsm.InstanceID, conn *pooledConn) {
	_, err := conn.Read(make([]byte, 1))
	conn.stopAutoClose()
	conn.readErr <- err
	if errors.Is(err, os.ErrDeadlineExceeded) {
		return
	}
	_ = conn.Close() // it is useless now
	p.mu.Lock()
	defer p.mu.Unlock()
	p.conns[id] = slices.DeleteFunc(p.conns[id], func(c *pooledConn) bool { return c == conn })
}

// release ends the watch, and reports whether the connection still works.
func (c *pooledConn) detach() bool {
	if c.SetReadDeadline(time.Now()) != nil || !errors.Is(<-c.readErr, os.ErrDeadlineExceeded) {
		return false
	}
	return c.SetReadDeadline(time.Time{}) == nil
}
