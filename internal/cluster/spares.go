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
type spares struct {
	mu sync.Mutex
	to map[fsm.InstanceID][]*spare // the newest last
}

// sparesEach is how many connections to each witness are kept. A new leader uses three at the same time: for entries, for heartbeats,
// and to tell what is committed. Other voters are near, so one is enough for them.
const sparesEach = 3

// A spare is one such connection. A goroutine reads from it all the time, and so notices its end.
type spare struct {
	net.Conn
	at   netip.AddrPort
	read chan error  // how the reading ended
	free func() bool // the end of the context does not close the connection any more
}

// count returns how many connections to a voter there are.
func (s *spares) count(id fsm.InstanceID) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.to[id])
}

// keep adds a connection to a voter until ctx ends. If there are more than enough then, it closes the oldest one.
func (s *spares) keep(ctx context.Context, id fsm.InstanceID, at netip.AddrPort, conn net.Conn, enough int) {
	next := &spare{conn, at, make(chan error, 1), context.AfterFunc(ctx, func() { _ = conn.Close() })}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.to == nil {
		s.to = map[fsm.InstanceID][]*spare{}
	}
	all := append(s.to[id], next)
	if len(all) > enough {
		_ = all[0].Close() // nothing was sent by it
		all = all[1:]
	}
	s.to[id] = all
	go s.watch(id, next) // if it has ended already, it must be in the list before it is taken out
}

// take returns a connection to that voter that still works, or nil. It returns each connection only once.
func (s *spares) take(id fsm.InstanceID, at netip.AddrPort) net.Conn {
	s.mu.Lock()
	defer s.mu.Unlock()
	for len(s.to[id]) > 0 {
		newest := len(s.to[id]) - 1
		last := s.to[id][newest]
		s.to[id] = s.to[id][:newest]
		if last.at == at && last.release() {
			return last.Conn
		}
		_ = last.Close() // nothing was sent by it
	}
	return nil
}

// watch reads until the connection ends or is released. The other side never sends anything before it is asked.
func (s *spares) watch(id fsm.InstanceID, conn *spare) {
	_, err := conn.Read(make([]byte, 1))
	conn.free()
	conn.read <- err
	if errors.Is(err, os.ErrDeadlineExceeded) {
		return
	}
	_ = conn.Close() // it is useless now
	s.mu.Lock()
	defer s.mu.Unlock()
	s.to[id] = slices.DeleteFunc(s.to[id], func(c *spare) bool { return c == conn })
}

// release ends the watch, and reports whether the connection still works.
func (s *spare) release() bool {
	if s.SetReadDeadline(time.Now()) != nil || !errors.Is(<-s.read, os.ErrDeadlineExceeded) {
		return false
	}
	return s.SetReadDeadline(time.Time{}) == nil
}
