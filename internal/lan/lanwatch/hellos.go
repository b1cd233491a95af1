package lanwatch

import (
	"context"
	"errors"
	"net"
	"sync"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/lan"
	"github.com/quorate/quorate/vipctl/hello"
)

// A helloSocket sends and receives hellos on one interface. See lan.HelloSocket.
type helloSocket interface {
	Broadcast(hello.Hello) error
	Poll(receive func(ago time.Duration, h hello.Hello)) (flooded bool, err error)
	MACOf(node hello.ShortID) net.HardwareAddr
	Close() error
}

// SetHelloLinks replaces the set of interfaces on which this node sends hellos. It does not block,
// and the latest call wins. Only one goroutine may call it.
func (w *Watcher) SetHelloLinks(cfg core.SetHelloLinks) {
	select {
	case <-w.helloConfig:
	default:
	}
	w.helloConfig <- cfg
}

// NodeMAC returns the MAC address from which another node sends hellos on the LAN of an interface,
// or nil if none has arrived.
func (w *Watcher) NodeMAC(link string, node fsm.InstanceID) net.HardwareAddr {
	h := w.hellos.Load()
	if h == nil {
		return nil
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if socket := h.sockets[link]; socket != nil {
		return socket.MACOf(hello.TagOf(node))
	}
	return nil
}

// A helloRunner connects a lan.Node to the sockets, the timer and the agent.
type helloRunner struct {
	watcher *Watcher
	ctx     context.Context
	pings   sync.WaitGroup

	mu      sync.Mutex // guards the fields below, and the ports of node
	node    lan.Node
	sockets map[string]helloSocket // the open sockets, by interface name
}

// RunHellos exchanges hellos on the interfaces passed to SetHelloLinks, until ctx is cancelled.
func (w *Watcher) RunHellos(ctx context.Context) error {
	h := &helloRunner{watcher: w, ctx: ctx, sockets: map[string]helloSocket{}}
	w.hellos.Store(h)
	defer h.pings.Wait()
	defer h.configure(core.SetHelloLinks{})
	defer w.hellos.Store(nil)
	for wait := time.Duration(0); ; wait = h.step() {
		select {
		case <-ctx.Done():
			return nil
		case cfg := <-w.helloConfig:
			h.configure(cfg)
		case f := <-w.pathFailures:
			h.onPathFailure(f)
		case m := <-w.vipInbox.burstReports:
			h.onBurstReports(m)
		case <-time.After(wait):
		}
	}
}

func (h *helloRunner) configure(cfg core.SetHelloLinks) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.node.Configure(h.watcher.now(), cfg)
	h.closeUnusedSockets()
}

// step runs the ports that are due, and returns the time until the next step.
func (h *helloRunner) step() time.Duration {
	h.mu.Lock()
	defer h.mu.Unlock()
	now := h.watcher.now()
	for _, p := range h.node.Ports() {
		if p.NeedsSocket(now) {
			h.openSocket(p, now)
		}
		if p.NeedsFrames(now) {
			h.readFrames(p, now)
		}
	}
	actions, messages := h.node.Step(now)
	for _, do := range actions {
		h.perform(do)
	}
	for _, m := range messages {
		h.watcher.sendVIPMessage(vipMessage{LANs: &m})
	}
	h.closeUnusedSockets()
	return core.Earliest(now.Add(time.Hour), h.node.DueAt()).Sub(now)
}

func (h *helloRunner) openSocket(p *lan.Port, now election.Instant) {
	link := p.Config().Link
	socket, err := h.watcher.kernel.OpenHelloSocket(link, h.node.Cluster())
	if err != nil {
		if !errors.Is(err, errors.ErrUnsupported) && h.watcher.logLimit.Allow("hello "+link) {
			h.watcher.log.Warn("failed to send LAN hello; retrying", "link", link, "error", err)
		}
		h.watcher.post(p.OpenFailed(now))
		return
	}
	h.sockets[link] = socket
	p.SocketOpened()
}

func (h *helloRunner) readFrames(p *lan.Port, now election.Instant) {
	overflow, err := h.sockets[p.Config().Link].Poll(func(ago time.Duration, frame hello.Hello) {
		p.Receive(now.Add(-ago), frame)
	})
	if overflow {
		p.RecordOverflow(now)
	}
	if err != nil { // the interface is down or gone; if that lasts, the kernel notifies the agent
		p.CloseSocket()
	}
}

func (h *helloRunner) perform(do lan.Actions) {
	link := do.Port.Config()
	socket := h.sockets[link.Link]
	if do.BurstFrame != nil {
		// A frame that cannot be sent gets no reply, which is what the burst test is about.
		_ = socket.Broadcast(*do.BurstFrame)
	}
	if do.Frame != nil {
		if err := socket.Broadcast(*do.Frame); err != nil {
			do.Port.CloseSocket()
		}
	}
	for _, ev := range do.Events {
		h.watcher.post(ev)
	}
	if do.Ping {
		h.startPing(do.Port)
	}
}

func (h *helloRunner) closeUnusedSockets() {
	for link, socket := range h.sockets {
		if !h.node.Port(link).IsOpen() {
			_ = socket.Close() // the socket is discarded either way
			delete(h.sockets, link)
		}
	}
}
