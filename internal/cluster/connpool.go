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

// A connPool holds unused, pre-dialed Raft connections to the other voters. Raft normally has
// connections only between the leader and each follower. Opening one takes three round trips, which
// would delay a failover that needs the vote of a distant witness.
type connPool struct {
	mu    sync.Mutex
	conns map[fsm.InstanceID][]*pooledConn // oldest first
}

// connsPerWitness is the number of pooled connections to each witness. A new leader uses three at
// once: for entries, heartbeats and commit notifications. Other voters are nearby, so one
// connection to each is enough.
const connsPerWitness = 3

// A pooledConn is an idle connection in a connPool. A goroutine stays blocked reading from it, to
// detect when it is closed.
type pooledConn struct {
	net.Conn
	addr          netip.AddrPort
	readErr       chan error  // result of the background read that detects a closed connection
	stopAutoClose func() bool // keeps the context from closing the connection
}

// count returns the number of pooled connections to a voter.
func (p *connPool) count(id fsm.InstanceID) int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.conns[id])
}

// put adds a connection to the pool, where it is closed if ctx is done. If the voter then has more
// than limit connections, put closes the oldest.
func (p *connPool) put(ctx context.Context, id fsm.InstanceID, addr netip.AddrPort, conn net.Conn, limit int) {
	next := &pooledConn{conn, addr, make(chan error, 1), context.AfterFunc(ctx, func() { _ = conn.Close() })}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.conns == nil {
		p.conns = map[fsm.InstanceID][]*pooledConn{}
	}
	all := append(p.conns[id], next)
	if len(all) > limit {
		_ = all[0].Close() // unused, so no data is lost
		all = all[1:]
	}
	p.conns[id] = all
	// Start watching only after the connection is in the pool, because watch removes it at once if
	// it is already closed.
	go p.watch(id, next)
}

// get removes a live connection to the voter at addr from the pool and returns it, or returns nil
// if there is none.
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
		_ = last.Close() // unused, so no data is lost
	}
	return nil
}

// watch blocks reading from conn until it fails or is detached, and removes a failed connection
// from the pool. The peer never sends data before it receives a request.
func (p *connPool) watch(id fsm.InstanceID, conn *pooledConn) {
	_, err := conn.Read(make([]byte, 1))
	conn.stopAutoClose()
	conn.readErr <- err
	if errors.Is(err, os.ErrDeadlineExceeded) {
		return
	}
	_ = conn.Close() // the connection is already unusable
	p.mu.Lock()
	defer p.mu.Unlock()
	p.conns[id] = slices.DeleteFunc(p.conns[id], func(c *pooledConn) bool { return c == conn })
}

// detach interrupts the blocked read and reports whether the connection is still usable.
func (c *pooledConn) detach() bool {
	if err := c.SetReadDeadline(time.Now()); err != nil {
		return false
	}
	if err := <-c.readErr; !errors.Is(err, os.ErrDeadlineExceeded) {
		return false
	}
	return c.SetReadDeadline(time.Time{}) == nil
}
