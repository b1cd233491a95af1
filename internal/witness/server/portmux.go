package server

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"sync"
	"time"

	"golang.org/x/net/netutil"

	"github.com/quorate/quorate/election/gossip"
	"github.com/quorate/quorate/election/peerlink"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/util/connlimit"
	"github.com/quorate/quorate/internal/witness"
)

const (
	// prefaceTimeout is the time limit for a client to send the preface that identifies its
	// cluster.
	prefaceTimeout = 2 * time.Second
	// maxPreauthConns is the maximum number of connections that have yet to send the preface that
	// identifies their cluster, or are still registering. A low file descriptor limit reduces it.
	// One source address can use half of them, because hundreds of hosts behind the same NAT may
	// start at the same time.
	maxPreauthConns = 1024
	// packetQueueLength is the capacity of each cluster's receive queue. Further packets are
	// dropped, as with a full socket buffer. A node that owns 2,000 groups sends 170 packets at
	// once. Forged packets with the cluster's label share the queue, but are rejected faster than
	// they arrive.
	packetQueueLength = 1024
	// maxPacketSize is the maximum size of a packet, in bytes.
	maxPacketSize = 2048
	// maxConnsPerCluster is the maximum number of open connections per cluster, including those
	// that have not authenticated yet.
	maxConnsPerCluster = 192
)

// A portMux owns the witness's single TCP and UDP port, and dispatches each connection and packet
// to its cluster.
type portMux struct {
	log *slog.Logger
	tcp net.Listener
	udp UDPConn

	preauth connlimit.Limiter // limits connections that are waiting for a preface or registering

	mu    sync.RWMutex
	ports map[fsm.ClusterID]*tenantPort
}

func openPortMux(opt Options, maxPreauth int) (*portMux, error) {
	if opt.Network == nil {
		opt.Network = peerlink.HostNetwork(opt.Listen.Addr())
	}
	tcp, err := opt.Network.Listen(opt.Listen)
	if err != nil {
		return nil, err
	}
	if opt.Packets == nil {
		if opt.Packets, err = listenUDP(opt.Listen); err != nil {
			return nil, errors.Join(err, tcp.Close())
		}
	}
	return &portMux{
		log:     opt.Log,
		tcp:     tcp,
		udp:     opt.Packets,
		ports:   map[fsm.ClusterID]*tenantPort{},
		preauth: connlimit.Limiter{MaxTotal: maxPreauth, MaxPerAddr: maxPreauth / 2},
	}, nil
}

func (m *portMux) close() error { return errors.Join(m.tcp.Close(), m.udp.Close()) }

// addCluster creates the tenantPort of a cluster. It calls onConnDelta with 1 for each new
// connection and with -1 for each closed one.
func (m *portMux) addCluster(cluster fsm.ClusterID, onConnDelta func(int)) *tenantPort {
	tp := &tenantPort{
		mux:         m,
		cluster:     cluster,
		onConnDelta: onConnDelta,
		conns:       connlimit.NewQueue(m.tcp, maxConnsPerCluster),
		packets:     make(chan *packet, packetQueueLength),
		returnPaths: map[netip.AddrPort]returnPath{},
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.ports[cluster] = tp
	return tp
}

// acceptLoop accepts and dispatches connections until ctx is done. It passes registration
// connections to register.
func (m *portMux) acceptLoop(ctx context.Context, register func(net.Conn)) error {
	return m.preauth.Serve(ctx, m.tcp, m.log, func(conn net.Conn, identified func()) {
		// Fails only if the connection is already closed.
		_ = conn.SetReadDeadline(time.Now().Add(prefaceTimeout))
		cluster, err := witness.ReadPreface(conn)
		_ = conn.SetReadDeadline(time.Time{})
		if err == nil && cluster.IsZero() {
			register(conn)
		}
		identified()
		m.mu.RLock()
		defer m.mu.RUnlock()
		if tp := m.ports[cluster]; tp != nil && err == nil {
			tp.onConnDelta(1)
			conn = countedConn{conn, sync.OnceFunc(func() { tp.onConnDelta(-1) })}
			if tp.conns.Put(conn) {
				return
			}
		}
		_ = conn.Close()
	})
}

// readLoop receives and dispatches packets until the port is closed.
func (m *portMux) readLoop(ctx context.Context) error {
	buf := make([]byte, maxPacketSize+1)
	for {
		n, back, err := readPacket(m.udp, buf)
		if ctx.Err() != nil {
			return nil
		}
		if err != nil {
			return fmt.Errorf("receive cluster packets: %w", err)
		}
		m.mu.RLock()
		if tp := m.ports[witness.PacketCluster(buf[:n])]; tp != nil && n <= maxPacketSize {
			tp.enqueue(&packet{bytes.Clone(buf[:n]), back})
		}
		m.mu.RUnlock()
	}
}

type packet struct {
	b        []byte
	returnTo returnPath
}

// A tenantPort is one cluster's view of the shared port. It is the only network access of the
// tenant, the witness's node in that cluster.
type tenantPort struct {
	mux         *portMux
	cluster     fsm.ClusterID
	onConnDelta func(int)
	conns       *connlimit.Queue
	packets     chan *packet // closed by Close; sending and closing are guarded by mux.mu

	// How to reply to the packet read last; used only by the reading goroutine.
	lastPath returnPath
	mu       sync.Mutex
	// How to reply to each node, taken from its latest packet and keyed by node address.
	returnPaths map[netip.AddrPort]returnPath
}

var _ gossip.ReturnPathLearner = (*tenantPort)(nil)

// Close removes the cluster from the shared port. Connections that were already accepted stay open
// until their users close them.
func (tp *tenantPort) Close() error {
	tp.mux.mu.Lock()
	defer tp.mux.mu.Unlock()
	if tp.mux.ports[tp.cluster] == tp {
		delete(tp.mux.ports, tp.cluster)
		close(tp.packets)
	}
	return tp.conns.Close()
}

// Listen returns a listener for the cluster's connections. The address is ignored.
func (tp *tenantPort) Listen(netip.AddrPort) (net.Listener, error) {
	return netutil.LimitListener(tp.conns, maxConnsPerCluster), nil
}

// Dial always fails. Nodes can be behind NAT, where the witness cannot reach them, so only they
// open connections.
func (tp *tenantPort) Dial(context.Context, netip.AddrPort) (net.Conn, error) {
	return nil, errors.New("a shared witness makes no outgoing connections")
}

// enqueue adds a packet to the cluster's receive queue, or drops it if the queue is full.
func (tp *tenantPort) enqueue(p *packet) {
	select {
	case tp.packets <- p:
	default:
	}
}

// ReadFromUDPAddrPort blocks until it can return the cluster's next packet.
func (tp *tenantPort) ReadFromUDPAddrPort(b []byte) (int, netip.AddrPort, error) {
	p, open := <-tp.packets
	if !open {
		return 0, netip.AddrPort{}, net.ErrClosed
	}
	tp.lastPath = p.returnTo
	return copy(b, p.b), p.returnTo.to, nil
}

// Learn records that the packet read last was sent by the node with the address from. NAT may have
// rewritten the packet's source address, and replies to that node must go to the rewritten one.
func (tp *tenantPort) Learn(from netip.AddrPort) {
	tp.mu.Lock()
	defer tp.mu.Unlock()
	if len(tp.returnPaths) > 256 { // bound the map, since nodes change over time
		clear(tp.returnPaths)
	}
	tp.returnPaths[from] = tp.lastPath
}

// WriteToUDPAddrPort sends a packet to a node along the return path of that node's latest packet.
// If nothing has been received from the node yet, the packet is silently dropped.
func (tp *tenantPort) WriteToUDPAddrPort(b []byte, to netip.AddrPort) (int, error) {
	tp.mu.Lock()
	back, known := tp.returnPaths[to]
	tp.mu.Unlock()
	if !known {
		return len(b), nil
	}
	n, _, err := tp.mux.udp.WriteMsgUDPAddrPort(b, []byte(back.control), back.to)
	return n, err
}
