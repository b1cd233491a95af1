// Package wire sends and receives VRRP packets on Linux, by multicast or to unicast peers. A
// [Transport] delivers each received message with the IP and link-layer metadata needed to validate
// it, and keeps its sockets, multicast memberships and source addresses up to date as interfaces
// and addresses change.
//
// Create a Transport with [New], select interfaces with [Transport.Listen], and call
// [Transport.Run] to receive packets through Options.Receive. [Transport.Send] works with or
// without Run. Sending and receiving require CAP_NET_RAW.
//
// The package does not interpret messages: package vrrpcompat encodes, decodes and validates
// adverts, and the caller acts on them. Receiving never delays sending, because the two share no
// socket or goroutine, and hold their common lock only for map lookups.
package wire

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/internal/util/syncx"
	"github.com/quorate/quorate/vipctl/rtnetlink"
	"github.com/quorate/quorate/vrrpcompat"
)

// Options configures a Transport. The callbacks may be called from several goroutines concurrently.
type Options struct {
	// Receive is called for each VRRP packet on the interfaces that the Transport listens on,
	// including packets that must be ignored, which have a Reason. Calls for one interface and
	// family are made sequentially from one goroutine. The packet and its payload are valid only
	// during the call. While Receive runs, the kernel queues a few hundred packets and drops the
	// rest. Receive is required.
	Receive func(*Packet)

	// IsVirtual reports whether an address is a VIP. Adverts are never sent from a VIP, because
	// VIPs move and other routers break ties by source address. If IsVirtual is nil, no address is
	// a VIP.
	IsVirtual func(netip.Addr) bool

	// SourceChanged, if not nil, reports the source address that adverts to a destination use. It
	// is called initially and after every change, for each destination on the interfaces that the
	// Transport listens on. peer is the zero address for the multicast group, or one of the
	// addresses passed to SetPeers. A zero source means that no address is usable, or that the
	// destination is no longer tracked.
	SourceChanged func(device string, family vrrpcompat.Family, peer, source netip.Addr)

	// In runs a function on a thread in the desired network namespace. If In is nil, the process's
	// own namespace is used.
	In func(func() error) error
}

// A Transport sends and receives the VRRP messages of one network namespace. All methods are safe
// for concurrent use, except that Run may be called only once, and Close only when Run is not
// running.
type Transport struct {
	opts         Options
	nl           *netlink.Handle
	conn         *rtnetlink.Conn
	changes      changeSet   // since host was read
	used         atomic.Bool // reconcile has been called
	host         atomic.Pointer[hostState]
	sourcesDirty syncx.Signal // signals that source addresses may have changed

	reconcileMu sync.Mutex // serialises reconcile, and keeps it from running after nl is closed

	mu          sync.Mutex // guards the fields below; held only for map operations
	closed      bool
	runCtx      context.Context // context of Run; nil while Run is not running
	readers     sync.WaitGroup
	listeners   map[portKey]*listener    // a nil value is a requested listener that is not open
	peers       map[portKey][]netip.Addr // peers passed to SetPeers
	listenErrs  map[portKey]error        // why a requested listener is not open
	senders     map[senderKey]*sender
	closedDrops uint64 // packets dropped by listeners that are now closed
}

// A portKey identifies an interface and an address family.
type portKey struct {
	device string
	family vrrpcompat.Family
}

func (k portKey) String() string { return fmt.Sprintf("%v on %s", k.family, k.device) }

// New returns a Transport that is not listening on any interface. It starts no goroutines. The
// caller must call Close.
func New(opts Options) (*Transport, error) {
	if opts.Receive == nil {
		return nil, errors.New("vrrp transport: Options.Receive is required")
	}
	if opts.IsVirtual == nil {
		opts.IsVirtual = func(netip.Addr) bool { return false }
	}
	if opts.SourceChanged == nil {
		opts.SourceChanged = func(string, vrrpcompat.Family, netip.Addr, netip.Addr) {}
	}
	if opts.In == nil {
		opts.In = func(f func() error) error { return f() }
	}
	t := &Transport{
		opts:         opts,
		listeners:    map[portKey]*listener{},
		peers:        map[portKey][]netip.Addr{},
		listenErrs:   map[portKey]error{},
		senders:      map[senderKey]*sender{},
		sourcesDirty: syncx.NewSignal(),
	}
	err := opts.In(func() (err error) {
		if t.nl, err = netlink.NewHandle(unix.NETLINK_ROUTE); err != nil {
			return err
		}
		if t.conn, err = rtnetlink.Open(unix.NETLINK_ROUTE); err != nil {
			t.nl.Close()
		}
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("vrrp transport: open netlink: %w", err)
	}
	t.host.Store(&hostState{})
	return t, nil
}

// Listen starts receiving multicast and unicast VRRP packets of the family on the interface, and
// joins the family's multicast group there. Repeated calls are cheap. Listen requires CAP_NET_RAW,
// and no packets are read until Run is called.
//
// An error means that listening is not possible at present. The request is still remembered, and
// Run retries it whenever the interface changes.
func (t *Transport) Listen(device string, family vrrpcompat.Family) error {
	if family != vrrpcompat.IPv4 && family != vrrpcompat.IPv6 {
		return fmt.Errorf("listen for vrrp on %s: %v is neither %v nor %v",
			device, family, vrrpcompat.IPv4, vrrpcompat.IPv6)
	}
	key := portKey{device, family}
	t.mu.Lock()
	l := t.listeners[key]
	listenErr := t.listenErrs[key]
	closed := t.closed
	if l == nil && !closed {
		t.listeners[key] = nil // mark the listener as requested
	}
	t.mu.Unlock()
	switch {
	case closed:
		return fmt.Errorf("listen for vrrp %v: %w", key, net.ErrClosed)
	case l != nil:
		return nil
	case listenErr != nil && !t.isRefreshDue():
		return listenErr // the last attempt failed moments ago
	}
	if err := t.reconcile(); err != nil {
		return err
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.listenErrs[key]
}

// SetPeers sets the unicast peers for which Options.SourceChanged reports the local source address,
// as it always does for the multicast group. Reports are made only while the Transport listens on
// the interface and family. SetPeers replaces the previous peers, closes the sending sockets of
// those that were removed, and does not block.
func (t *Transport) SetPeers(device string, family vrrpcompat.Family, peers []netip.Addr) {
	t.mu.Lock()
	t.peers[portKey{device, family}] = slices.Clone(peers)
	t.mu.Unlock()
	t.closeUnicastSenders(portKey{device, family}, peers)
	t.sourcesDirty.Notify()
}

// Unlisten undoes Listen and SetPeers for the interface and family, and leaves the multicast group.
// No further packets are delivered, although a call to Receive may still be in progress.
func (t *Transport) Unlisten(device string, family vrrpcompat.Family) {
	key := portKey{device, family}
	t.reconcileMu.Lock() // otherwise a concurrent reconcile could reopen the listener
	defer t.reconcileMu.Unlock()
	t.mu.Lock()
	l := t.listeners[key]
	delete(t.listeners, key)
	delete(t.peers, key)
	delete(t.listenErrs, key)
	t.mu.Unlock()
	t.closeListener(l)
	t.closeUnicastSenders(key, nil)
	t.sourcesDirty.Notify()
}

// Listening reports whether the Transport currently has an open listener for the interface and
// family.
func (t *Transport) Listening(device string, family vrrpcompat.Family) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.listeners[portKey{device, family}] != nil
}

// Overruns returns the total number of packets that the kernel dropped because they arrived faster
// than they were read.
func (t *Transport) Overruns() uint64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	sum := t.closedDrops
	for _, l := range t.listeners {
		if l != nil {
			sum += l.overruns()
		}
	}
	return sum
}

// Run receives packets and tracks interface and address changes until ctx is cancelled. It then
// leaves all multicast groups and returns nil. It returns an error if it cannot monitor the kernel
// for changes. Send may be used before, during and after Run.
func (t *Transport) Run(ctx context.Context) error {
	t.mu.Lock()
	if t.closed || t.runCtx != nil {
		t.mu.Unlock()
		return errors.New("run vrrp transport: it is closed or already running")
	}
	t.runCtx = ctx
	for _, l := range t.listeners {
		t.startReader(l)
	}
	t.mu.Unlock()

	err := t.watchKernel(ctx)

	t.reconcileMu.Lock()
	t.mu.Lock()
	t.runCtx = nil
	old := t.listeners
	t.listeners = map[portKey]*listener{}
	t.mu.Unlock()
	for _, l := range old {
		t.closeListener(l)
	}
	t.reconcileMu.Unlock()
	t.readers.Wait()
	return err
}

// startReader starts the goroutine that reads from l, if Run is running. The caller must hold t.mu.
func (t *Transport) startReader(l *listener) {
	if l == nil || t.runCtx == nil {
		return
	}
	t.readers.Go(func() { l.run(t.handle) })
}

// closeListener closes a listener that has been removed from t.listeners, which also stops its
// reader, and preserves its drop count.
func (t *Transport) closeListener(l *listener) {
	if l == nil {
		return
	}
	n := l.overruns()
	l.close()
	t.mu.Lock()
	t.closedDrops += n
	t.mu.Unlock()
}

// Close closes all sockets.
func (t *Transport) Close() error {
	t.mu.Lock()
	wasClosed := t.closed
	t.closed = true
	listeners := t.listeners
	senders := t.senders
	t.listeners = nil
	t.senders = nil
	t.mu.Unlock()
	var errs []error
	for _, l := range listeners {
		if l != nil {
			l.close()
		}
	}
	for _, s := range senders {
		errs = append(errs, s.close())
	}
	t.reconcileMu.Lock()
	defer t.reconcileMu.Unlock()
	t.nl.Close()
	if !wasClosed {
		errs = append(errs, t.conn.Close())
	}
	return errors.Join(errs...)
}

func (t *Transport) isClosed() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.closed
}
