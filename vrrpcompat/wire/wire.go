// Package wire sends and receives VRRP messages. It sends them by multicast or to unicast peers. It receives those of others,
// together with what the message itself does not contain. It keeps its sockets, group memberships and source addresses right
// while devices and addresses come and go.
//
// Package vrrpcompat encodes, decodes and judges adverts, and the caller decides what to do about them. Sending never waits for
// receiving. The two share no socket, no goroutine, and no lock that is held for longer than a look-up.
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
	"github.com/quorate/quorate/vrrpcompat"
)

// Options has what a Transport needs. Several goroutines may call the functions at once.
type Options struct {
	// Receive gets each packet of protocol 112 on the devices on which the Transport listens, also those that must not be acted
	// on, which have a Reason. The goroutine that reads the device and family calls it, with one packet after the other. The
	// packet and its payload are only valid during the call. While Receive works, the kernel queues some hundred packets and
	// drops the rest. Receive is required.
	Receive func(*Packet)

	// IsVirtual reports whether an address is a virtual one. Adverts never come from those, because they move, and other routers
	// break ties by the source address. If IsVirtual is nil, there are none.
	IsVirtual func(netip.Addr) bool

	// SourceChanged is told the source address of adverts to a peer on a device on which the Transport listens, first at the
	// start and then at each change. The zero address as the peer stands for the group. The other peers are those of Follow. If
	// the source is the zero address, there is none at present, or nobody follows it any more. SourceChanged may be nil.
	SourceChanged func(device string, family vrrpcompat.Family, peer, source netip.Addr)

	// In runs a function on a thread of the right network namespace. If it is nil, the process's own namespace is used.
	In func(func() error) error
}

// A Transport sends and receives the VRRP messages of one network namespace. All methods are safe for concurrent use, except that
// Run may be called only once, and Close only when Run is not running.
type Transport struct {
	opts         Options
	nl           *netlink.Handle
	host         atomic.Pointer[hostState]
	sourcesDirty syncx.Signal // source addresses may have changed

	reconcileMu sync.Mutex // one convergence at a time, and none once nl is closed

	mu          sync.Mutex // guards what follows; held for map operations only
	closed      bool
	runCtx      context.Context // the context of Run; nil while that is not running
	readers     sync.WaitGroup
	listeners   map[portKey]*listener    // nil for a wanted one that could not be opened
	peers       map[portKey][]netip.Addr // the peers of Follow
	listenErrs  map[portKey]error        // why
	senders     map[senderKey]*sender
	closedDrops uint64 // how many packets closed listeners had dropped
}

// A portKey names a device and a family on it.
type portKey struct {
	device string
	family vrrpcompat.Family
}

func (k portKey) String() string { return fmt.Sprintf("%v on %s", k.family, k.device) }

// New returns a Transport that does not listen anywhere yet. It starts nothing. The caller has to close it.
func New(opts Options) (*Transport, error) {
	if opts.Receive == nil {
		return nil, errors.New("vrrp transport: Options.Receive is required: without it nobody would hear the others")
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
	t := &Transport{opts: opts, listeners: map[portKey]*listener{}, peers: map[portKey][]netip.Addr{}, listenErrs: map[portKey]error{},
		senders: map[senderKey]*sender{}, sourcesDirty: syncx.NewSignal()}
	err := opts.In(func() (err error) {
		t.nl, err = netlink.NewHandle(unix.NETLINK_ROUTE)
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("vrrp transport: open netlink: %w", err)
	}
	t.host.Store(&hostState{})
	return t, nil
}

// Listen makes the Transport hear the family on the device, by joining the family's group there and by reading all messages that
// reach this host. Unicast messages need nothing more. It may be called again, which costs nothing. It needs CAP_NET_RAW.
//
// An error says why the device cannot be heard at present. The device stays wanted all the same, and Run tries again whenever
// something about it has changed. Nothing is read before Run is called.
func (t *Transport) Listen(device string, family vrrpcompat.Family) error {
	if family != vrrpcompat.IPv4 && family != vrrpcompat.IPv6 {
		return fmt.Errorf("listen for vrrp on %s: %v is neither %v nor %v", device, family, vrrpcompat.IPv4, vrrpcompat.IPv6)
	}
	key := portKey{device, family}
	t.mu.Lock()
	l, listenErr, closed := t.listeners[key], t.listenErrs[key], t.closed
	if l == nil && !closed {
		t.listeners[key] = nil // wanted
	}
	t.mu.Unlock()
	switch {
	case closed:
		return fmt.Errorf("listen for vrrp %v: %w", key, net.ErrClosed)
	case l != nil:
		return nil
	case listenErr != nil && !t.isRefreshDue():
		return listenErr // this was so a moment ago
	}
	if err := t.reconcile(); err != nil {
		return err
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.listenErrs[key]
}

// Follow makes Options.SourceChanged report the source address for each of these peers, besides that for the group, while the
// Transport listens to the family on the device. The peers replace the earlier ones. Follow does not wait for anything.
func (t *Transport) Follow(device string, family vrrpcompat.Family, peers []netip.Addr) {
	t.mu.Lock()
	t.peers[portKey{device, family}] = slices.Clone(peers)
	t.mu.Unlock()
	t.sourcesDirty.Notify()
}

// Unlisten ends what Listen and Follow began. The Transport leaves the group, and receives nothing more of the family on the
// device, except for a packet with which Receive is being called now.
func (t *Transport) Unlisten(device string, family vrrpcompat.Family) {
	key := portKey{device, family}
	t.reconcileMu.Lock() // otherwise a convergence that is running could open it again
	defer t.reconcileMu.Unlock()
	t.mu.Lock()
	l := t.listeners[key]
	delete(t.listeners, key)
	delete(t.peers, key)
	delete(t.listenErrs, key)
	t.mu.Unlock()
	t.closeListener(l)
	t.sourcesDirty.Notify()
}

// Listening returns whether the family can be heard on the device at present.
func (t *Transport) Listening(device string, family vrrpcompat.Family) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.listeners[portKey{device, family}] != nil
}

// Overruns returns how many packets the kernel has dropped so far because they came faster than they were read.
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

// Run reads from the devices and follows changes of devices and addresses until ctx ends. Then it leaves all groups and returns
// nil. Messages can be sent before, during and after that. It returns an error if it cannot follow the kernel's news.
func (t *Transport) Run(ctx context.Context) error {
	t.mu.Lock()
	if t.closed || t.runCtx != nil {
		t.mu.Unlock()
		return errors.New("run vrrp transport: it is closed, or runs already")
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

// read starts the goroutine that reads from a listener, if Run is running. The caller holds t.mu.
func (t *Transport) startReader(l *listener) {
	if l == nil || t.runCtx == nil {
		return
	}
	t.readers.Go(func() { l.run(t.handle) })
}

// retire closes a listener that is not in any map any more. That also ends its reader.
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
	t.closed = true
	listeners, senders := t.listeners, t.senders
	t.listeners, t.senders = nil, nil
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
	return errors.Join(errs...)
}

func (t *Transport) isClosed() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.closed
}
