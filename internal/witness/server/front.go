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
	prefaceTime = 2 * time.Second
	// mostStrangers is how many connections may be at that point, or introduce a cluster, at the same time, if the process may open enough. One address may have half of
	// them: hundreds of hosts may be behind the same address translation, and start at the same time.
	mostStrangers = 1024
	// packetsWaiting is how many packets of one cluster wait to be read. More are dropped, as a full socket drops them. A node that owns
	// 2,000 groups sends 170 at once. What strangers send in the cluster's name also waits here, and is found out sooner than it comes.
	packetsWaiting = 1024
	// mostPacket is the length of the longest packet, in bytes.
	mostPacket = 2048
	// mostStreams is how many connections one cluster may have open, with those that have not proven yet that they are the cluster's.
	mostStreams = 192
)

// A front is the witness's only port, for TCP and UDP. It hands each connection and each packet to the cluster that it is for.
type front struct {
	log *slog.Logger
	tcp net.Listener
	udp UDP

	strangers connlimit.Gate // the connections that have no preface yet, or introduce a cluster

	mu    sync.RWMutex
	doors map[fsm.ClusterID]*door
}

func openFront(opt Options, most int) (*front, error) {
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
	return &front{log: opt.Log, tcp: tcp, udp: opt.Packets, doors: map[fsm.ClusterID]*door{},
		strangers: connlimit.Gate{Most: most, OfOne: most / 2}}, nil
}

func (f *front) close() error { return errors.Join(f.tcp.Close(), f.udp.Close()) }

// open makes a cluster's part of the port. It is told how many connections there are more, or fewer.
func (f *front) open(cluster fsm.ClusterID, more func(int)) *door {
	d := &door{front: f, cluster: cluster, more: more, conns: connlimit.NewQueue(f.tcp, mostStreams), packets: make(chan *packet, packetsWaiting), ways: map[netip.AddrPort]way{}}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.doors[cluster] = d
	return d
}

// accept takes connections until ctx ends. It calls introduce for a connection by which a cluster introduces itself.
func (f *front) accept(ctx context.Context, introduce func(net.Conn)) error {
	return f.strangers.Serve(ctx, f.tcp, f.log, func(conn net.Conn, known func()) {
		_ = conn.SetReadDeadline(time.Now().Add(prefaceTime)) // this fails only if the connection is closed already
		cluster, err := witness.ReadPreface(conn)
		_ = conn.SetReadDeadline(time.Time{})
		if err == nil && cluster.IsZero() {
			introduce(conn)
		}
		known()
		f.mu.RLock()
		defer f.mu.RUnlock()
		if d := f.doors[cluster]; d != nil && err == nil {
			d.more(1)
			conn = counted{conn, sync.OnceFunc(func() { d.more(-1) })}
			if d.conns.Put(conn) {
				return
			}
		}
		_ = conn.Close()
	})
}

// read takes packets until the port is closed.
func (f *front) read(ctx context.Context) error {
	buf := make([]byte, mostPacket+1)
	for {
		n, back, err := receive(f.udp, buf)
		if ctx.Err() != nil {
			return nil
		}
		if err != nil {
			return fmt.Errorf("receive packets of clusters: %w", err)
		}
		f.mu.RLock()
		if d := f.doors[witness.ClusterOf(buf[:n])]; d != nil && n <= mostPacket {
			d.put(&packet{bytes.Clone(buf[:n]), back})
		}
		f.mu.RUnlock()
	}
}

type packet struct {
	b    []byte
	back way
}

// A door is one cluster's part of the port. The witness's node in that cluster has no other access to the network.
type door struct {
	front   *front
	cluster fsm.ClusterID
	more    func(int)
	conns   *connlimit.Queue
	packets chan *packet // closed with the door; guarded by front.mu

	last way // back to the sender of the packet that was read last; only the goroutine that reads uses it
	mu   sync.Mutex
	ways map[netip.AddrPort]way // for each node's own address, the way back to the sender of its last packet
}

var _ gossip.Learner = (*door)(nil)

// Close ends this part of the port. Connections that were accepted stay open until their users close them.
func (d *door) Close() error {
	d.front.mu.Lock()
	defer d.front.mu.Unlock()
	if d.front.doors[d.cluster] == d {
		delete(d.front.doors, d.cluster)
		close(d.packets)
	}
	return d.conns.Close()
}

// Listen returns the listener of the cluster's connections.
func (d *door) Listen(netip.AddrPort) (net.Listener, error) {
	return netutil.LimitListener(d.conns, mostStreams), nil
}

// Dial always fails. The nodes may be behind address translation, where the witness cannot reach them, so they call the witness.
func (d *door) Dial(context.Context, netip.AddrPort) (net.Conn, error) {
	return nil, errors.New("a witness of many clusters calls nobody")
}

// put hands a packet to the cluster. It drops the packet if the cluster does not read fast enough.
func (d *door) put(p *packet) {
	select {
	case d.packets <- p:
	default:
	}
}

// ReadFromUDPAddrPort waits for a packet.
func (d *door) ReadFromUDPAddrPort(b []byte) (int, netip.AddrPort, error) {
	p, open := <-d.packets
	if !open {
		return 0, netip.AddrPort{}, net.ErrClosed
	}
	d.last = p.back
	return copy(b, p.b), p.back.to, nil
}

// Learn notes that the packet which was read last came from the node with this address. Address translation may have changed
// the sender's address, and answers must go to the changed one.
func (d *door) Learn(from netip.AddrPort) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if len(d.ways) > 256 { // nodes come and go
		clear(d.ways)
	}
	d.ways[from] = d.last
}

// WriteToUDPAddrPort sends a packet to the address that the node's last packet came from. If none came yet, the packet is dropped.
func (d *door) WriteToUDPAddrPort(b []byte, to netip.AddrPort) (int, error) {
	d.mu.Lock()
	back, known := d.ways[to]
	d.mu.Unlock()
	if !known {
		return len(b), nil
	}
	n, _, err := d.front.udp.WriteMsgUDPAddrPort(b, []byte(back.control), back.to)
	return n, err
}
