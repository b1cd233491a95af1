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
	// prefaceTime is how long a caller may take to send the preface, which says for which cluster the connection is.
	prefaceTimeout = 2 * time.Second
	// mostStrangers is how many connections may be at that point, or introduce a cluster, at the same time, if the process may open enough. One address may have half of
	// them: hundreds of hosts may be behind the same address translation, and start at the same time.
	maxPreauthConns = 1024
	// packetsWaiting is how many packets of one cluster wait to be read. More are dropped, as a full socket drops them. A node that owns
	// 2,000 groups sends 170 at once. What strangers send in the cluster's name also waits here, and is found out sooner than it comes.
	packetQueueLength = 1024
	// mostPacket is the length of the longest packet, in bytes.
	maxPacketSize = 2048
	// mostStreams is how many connections one cluster may have open, with those that have not proven yet that they are the cluster's.
	maxConnsPerCluster = 192
)

// A front is the witness's only port, for TCP and UDP. It hands each connection and each packet to the cluster that it is for.
type portMux struct {
	log *slog.Logger
	tcp net.Listener
	udp UDPConn

	preauth connlimit.Limiter // the connections that have no preface yet, or introduce a cluster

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
	return &portMux{log: opt.Log, tcp: tcp, udp: opt.Packets, ports: map[fsm.ClusterID]*tenantPort{},
		preauth: connlimit.Limiter{MaxTotal: maxPreauth, MaxPerAddr: maxPreauth / 2}}, nil
}

func (m *portMux) close() error { return errors.Join(m.tcp.Close(), m.udp.Close()) }

// open makes a cluster's part of the port. It is told how many connections there are more, or fewer.
func (m *portMux) addCluster(cluster fsm.ClusterID, onConnDelta func(int)) *tenantPort {
	tp := &tenantPort{mux: m, cluster: cluster, onConnDelta: onConnDelta, conns: connlimit.NewQueue(m.tcp, maxConnsPerCluster), packets: make(chan *packet, packetQueueLength), returnPaths: map[netip.AddrPort]returnPath{}}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.ports[cluster] = tp
	return tp
}

// accept takes connections until ctx ends. It calls introduce for a connection by which a cluster introduces itself.
func (m *portMux) acceptLoop(ctx context.Context, register func(net.Conn)) error {
	return m.preauth.Serve(ctx, m.tcp, m.log, func(conn net.Conn, known func()) {
		_ = conn.SetReadDeadline(time.Now().Add(prefaceTimeout)) // this fails only if the connection is closed already
		cluster, err := witness.ReadPreface(conn)
		_ = conn.SetReadDeadline(time.Time{})
		if err == nil && cluster.IsZero() {
			register(conn)
		}
		known()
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

// read takes packets until the port is closed.
func (m *portMux) readLoop(ctx context.Context) error {
	buf := make([]byte, maxPacketSize+1)
	for {
		n, back, err := readPacket(m.udp, buf)
		if ctx.Err() != nil {
			return nil
		}
		if err != nil {
			return fmt.Errorf("receive packets of clusters: %w", err)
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

// A door is one cluster's part of the port. The witness's node in that cluster has no other access to the network.
type tenantPort struct {
	mux         *portMux
	cluster     fsm.ClusterID
	onConnDelta func(int)
	conns       *connlimit.Queue
	packets     chan *packet // closed with the door; guarded by front.mu

	lastPath    returnPath // back to the sender of the packet that was read last; only the goroutine that reads uses it
	mu          sync.Mutex
	returnPaths map[netip.AddrPort]returnPath // for each node's own address, the way back to the sender of its last packet
}

var _ gossip.Learner = (*tenantPort)(nil)

// Close ends this part of the port. Connections that were accepted stay open until their users close them.
func (tp *tenantPort) Close() error {
	tp.mux.mu.Lock()
	defer tp.mux.mu.Unlock()
	if tp.mux.ports[tp.cluster] == tp {
		delete(tp.mux.ports, tp.cluster)
		close(tp.packets)
	}
	return tp.conns.Close()
}

// Listen returns the listener of the cluster's connections.
func (tp *tenantPort) Listen(netip.AddrPort) (net.Listener, error) {
	return netutil.LimitListener(tp.conns, maxConnsPerCluster), nil
}

// Dial always fails. The nodes may be behind address translation, where the witness cannot reach them, so they call the witness.
func (tp *tenantPort) Dial(context.Context, netip.AddrPort) (net.Conn, error) {
	return nil, errors.New("a witness of many clusters calls nobody")
}

// put hands a packet to the cluster. It drops the packet if the cluster does not read fast enough.
func (tp *tenantPort) enqueue(p *packet) {
	select {
	case tp.packets <- p:
	default:
	}
}

// ReadFromUDPAddrPort waits for a packet.
func (tp *tenantPort) ReadFromUDPAddrPort(b []byte) (int, netip.AddrPort, error) {
	p, open := <-tp.packets
	if !open {
		return 0, netip.AddrPort{}, net.ErrClosed
	}
	tp.lastPath = p.returnTo
	return copy(b, p.b), p.returnTo.to, nil
}

// Learn notes that the packet which was read last came from the node with this address. Address translation may have changed
// the sender's address, and answers must go to the changed one.
func (tp *tenantPort) Learn(from netip.AddrPort) {
	tp.mu.Lock()
	defer tp.mu.Unlock()
	if len(tp.returnPaths) > 256 { // nodes come and go
		clear(tp.returnPaths)
	}
	tp.returnPaths[from] = tp.lastPath
}

// WriteToUDPAddrPort sends a packet to the address that the node's last packet came from. If none came yet, the packet is dropped.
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
