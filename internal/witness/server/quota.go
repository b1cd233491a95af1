package server

import (
	"errors"
	"net"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// maxTenantMemory is the limit in bytes on the data held for all clusters together: incoming
	// requests, log entries and states. The process uses more than this because of decoding and
	// delayed garbage collection; 440 MB was measured.
	maxTenantMemory = 128 << 20
	// A Raft request of more than largeRequestThreshold bytes counts as large. Each cluster can
	// send one large request at a time, and must finish sending it within largeRequestTimeout.
	//
	// Large requests are CPU-intensive, so the cluster's next one is delayed by one second per
	// largeRequestRate bytes, plus the time that it took to handle the last one. A leader times out
	// after slightly more than a second and retries.
	largeRequestThreshold = 256 << 10
	largeRequestTimeout   = 30 * time.Second
	largeRequestRate      = 16 << 20
)

var (
	errMemoryQuota = errors.New("the witness reached its memory limit, and this cluster used the most")
	errFileQuota   = errors.New("the witness reached its open file limit, and this cluster had the most connections")
)

// A quota shares a limited resource, either bytes of memory or file descriptors, among the tenants.
type quota struct {
	limit    int
	evictErr error // the error with which service to a cluster is stopped when it uses too much

	mu    sync.Mutex
	total int
	usage map[*tenant]int
}

// add adjusts the usage of a tenant by n. While the total exceeds the limit, it stops the tenant
// with the highest usage. A tenant that uses less than an equal share is therefore never affected
// by others.
func (q *quota) add(t *tenant, n int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	// A cluster that is no longer served does not count toward the quota; see releaseAll.
	if t.ctx.Err() != nil {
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

// releaseAll removes all usage of a stopped tenant from the quota.
func (q *quota) releaseAll(t *tenant) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.total -= q.usage[t]
	delete(q.usage, t)
}

// splitFileLimit divides the process's file descriptor limit into budgets for unauthenticated
// connections and for all clusters together.
func splitFileLimit(limit unix.Rlimit) (forPreauth, forClusters int) {
	all := int(min(limit.Cur, 1<<20))
	return min(maxPreauthConns, all/4), all / 2
}

// A countedConn counts against its cluster's file descriptor quota until it is closed.
type countedConn struct {
	net.Conn
	onClose func()
}

func (c countedConn) Close() error {
	c.onClose()
	return c.Conn.Close()
}

// A meteredConn charges the bytes of the current request to its tenant's memory quota, and
// throttles large requests. Call finishRequest after each request.
type meteredConn struct {
	net.Conn
	tenant  *tenant
	charged int           // the bytes of the current request
	slot    chan struct{} // the tenant's semaphore for large requests of this kind
	// The request exceeds largeRequestThreshold and holds slot.
	large          bool
	handleDuration time.Duration // the time spent handling the request
}

// finishRequest releases the memory charged for the current request. After a large request, it lets
// the cluster send the next large one (by freeing the slot) once the throttling delay has
// passed.
func (m *meteredConn) finishRequest() {
	if m.large {
		delay := m.handleDuration + time.Second*time.Duration(m.charged)/largeRequestRate
		slot := m.slot
		time.AfterFunc(delay, func() { <-slot })
		_ = m.SetReadDeadline(time.Time{}) // if the connection is closed, the next read reports it
	}
	m.tenant.server.memoryQuota.add(m.tenant, -m.charged)
	m.charged = 0
	m.large = false
	m.handleDuration = 0
}

// Read reads from the connection. Once the request exceeds largeRequestThreshold, Read first
// acquires the slot, which limits each cluster to one large request of each kind at a time.
func (m *meteredConn) Read(p []byte) (n int, err error) {
	if err := m.throttle(m.charged); err != nil {
		return 0, err
	}
	n, err = m.Conn.Read(p)
	m.charge(n)
	return n, err
}

// chargeReply treats a reply of the given size as a part of the current request, and limits the time for
// sending it.
func (m *meteredConn) chargeReply(size int) error {
	if err := m.throttle(m.charged + size); err != nil {
		return err
	}
	m.charge(size)
	return m.SetWriteDeadline(time.Now().Add(largeRequestTimeout))
}

func (m *meteredConn) charge(n int) {
	m.charged += n
	m.tenant.server.memoryQuota.add(m.tenant, n)
}

// throttle acquires the slot if a request of the given size is large, and does not hold it yet.
func (m *meteredConn) throttle(size int) error {
	if size <= largeRequestThreshold || m.large {
		return nil
	}
	select {
	case m.slot <- struct{}{}:
		m.large = true
		return m.SetReadDeadline(time.Now().Add(largeRequestTimeout))
	case <-m.tenant.ctx.Done():
		return m.tenant.ctx.Err()
	}
}
