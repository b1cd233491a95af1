package lab

import (
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/mdlayher/packet"
	"golang.org/x/net/bpf"
	"golang.org/x/sys/unix"
)

// A Capture records the frames that leave a host on eth0, after they have passed the fence and the
// transmit queues. It sees frames with any source MAC address, including frames that injected loss
// then drops. It does not capture at the switch port, where frames can arrive a second later on a
// busy machine.
type Capture struct {
	host     *Host
	conn     *packet.Conn
	receiver *frameReader
	onFrame  func(frame []byte, at Instant)
	wg       sync.WaitGroup
	once     sync.Once
	done     chan struct{}

	mu  sync.Mutex
	err error
}

// Capture calls onFrame sequentially for each Ethernet frame that the host sends and filter
// accepts, with the frame's kernel timestamp. A nil filter accepts every frame. The frame is valid
// only during the call. The capture runs until it or the lab is closed.
func (h *Host) Capture(filter []bpf.RawInstruction, onFrame func(frame []byte, at Instant)) (*Capture, error) {
	if filter == nil {
		filter = acceptAllFilter
	}
	c := &Capture{host: h, onFrame: onFrame, done: make(chan struct{})}
	err := h.Do(func() (err error) {
		// Only ETH_P_ALL sockets receive outgoing frames.
		c.conn, err = packet.Listen(h.ifi, packet.Raw, unix.ETH_P_ALL, &packet.Config{
			Filter: slices.Concat(outgoingFilter, filter),
		})
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("capture the outgoing frames of %s: %w", h.Name, err)
	}
	if c.receiver, err = newFrameReader(c.conn); err != nil {
		return nil, errors.Join(fmt.Errorf("capture the outgoing frames of %s: %w", h.Name, err), c.conn.Close())
	}
	c.wg.Go(c.readLoop)
	h.lab.onClose(c.Close)
	return c, nil
}

// acceptAllFilter accepts every frame. Its one instruction is BPF_RET | BPF_K, with the number of
// bytes to capture.
var acceptAllFilter = []bpf.RawInstruction{{Op: 0x06, K: 1 << 16}}

// outgoingFilter is prepended to a filter to drop incoming frames. It loads the packet type and
// rejects the frame unless the type is PACKET_OUTGOING (4).
var outgoingFilter = []bpf.RawInstruction{
	{Op: 0x20, K: 0xffff_f004},
	{Op: 0x15, Jt: 1, K: unix.PACKET_OUTGOING},
	{Op: 0x06},
}

func (c *Capture) readLoop() { c.setErr(c.receiver.forEach(c.onFrame)) }

func (c *Capture) setErr(err error) {
	select {
	case <-c.done:
		return // the read error is expected after Close
	default:
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.err = fmt.Errorf("capture of %s: %w", c.host.Name, err)
}

// CatchUp waits until onFrame has been called for every frame captured up to the given time. The
// reader can lag on a busy machine.
func (c *Capture) CatchUp(to Instant) { c.receiver.catchUp(to) }

// Err returns the error that stopped the capture, if any. After an error, the absence of frames
// proves nothing.
func (c *Capture) Err() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.err
}

// Close stops the capture. It is idempotent.
func (c *Capture) Close() {
	c.once.Do(func() {
		close(c.done)
		_ = c.conn.Close() // unblocks the read loop
		c.wg.Wait()
	})
}
