package server

import (
	"errors"
	"net"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// mostMemory is how many bytes the witness may have at a time of what all clusters have sent: requests that are coming in, entries and states.
	// The process takes more, because a request is decoded, and what it took is collected later: 440 MB were measured.
	maxTenantMemory = 128 << 20
	// usualRequest is how many bytes a request of Raft may have before it counts as a large one. Each cluster may
	// send one of these at a time. It may take largeTime. The next one has to wait, because such a request costs processor time: a second
	// for each largeRate bytes, and as long as the last one was handled. A leader gives up after little more than a second, and tries again.
	largeRequestThreshold = 256 << 10
	largeRequestTimeout   = 30 * time.Second
	largeRequestRate      = 16 << 20
)

var (
	errMemoryQuota = errors.New("it had more of this witness's memory than any other cluster, and there was not enough for all")
	errFileQuota   = errors.New("it had more connections to this witness than any other cluster, and the process may not open enough for all")
)

// A memory shares bytes between the clusters, or open files.
type quota struct {
	limit    int
	evictErr error // for the cluster that had most

	mu    sync.Mutex
	total int
	usage map[*tenant]int
}

// add notes that the witness has n more of a cluster. If it has too many then, it ends its part in the cluster that has most. So a
// cluster that has less than an equal share loses nothing by others.
func (q *quota) add(t *tenant, n int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if t.ctx.Err() != nil { // see forget
		return
	}
	q.total += n
	q.usage[t] += n
	for q.total > q.limit {
		for o, used := range q.usage {
			if used > q.usage[t] {
				t = o
			}
		}
		q.total -= q.usage[t]
		delete(q.usage, t)
		t.cancel(q.evictErr)
	}
}

// forget takes off all that a cluster had, because its site has ended.
func (q *quota) releaseAll(t *tenant) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.total -= q.usage[t]
	delete(q.usage, t)
}

// filesOf returns how many files the process may open: for connections of strangers, and for all clusters.
func splitFileLimit(limit unix.Rlimit) (forPreauth, forClusters int) {
	all := int(min(limit.Cur, 1<<20))
	return min(maxPreauthConns, all/4), all / 2
}

// A counted connection is one of a cluster's files until it is closed.
type countedConn struct {
	net.Conn
	onClose func()
}

func (c countedConn) Close() error {
	c.onClose()
	return c.Conn.Close()
}

// A measured connection bounds what comes by it between two calls of next.
type meteredConn struct {
	net.Conn
	tenant         *tenant
	bytesRead      int
	large          bool          // this request is a large one, and it is its cluster's turn
	handleDuration time.Duration // how long it was handled
}

// next ends a request.
func (m *meteredConn) finishRequest() {
	if m.large {
		time.AfterFunc(m.handleDuration+time.Second*time.Duration(m.bytesRead)/largeRequestRate, func() { <-m.tenant.largeSlot })
		_ = m.SetReadDeadline(time.Time{}) // the next read shows it if the connection has ended
	}
	m.tenant.server.memoryQuota.add(m.tenant, -m.bytesRead)
	m.bytesRead, m.large, m.handleDuration = 0, false, 0
}

// Read waits for its turn if the request is a large one.
func (m *meteredConn) Read(p []byte) (n int, err error) {
	if m.bytesRead > largeRequestThreshold && !m.large {
		select {
		case m.tenant.largeSlot <- struct{}{}:
			m.large = true
			err = m.SetReadDeadline(time.Now().Add(largeRequestTimeout))
		case <-m.tenant.ctx.Done():
			err = m.tenant.ctx.Err()
		}
	}
	if err == nil {
		n, err = m.Conn.Read(p)
	}
	m.bytesRead += n
	m.tenant.server.memoryQuota.add(m.tenant, n)
	return n, err
}
