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

// A Capture hears what leaves a host by eth0, behind its fence and its queues: also the frames that a cut swallows, and
// whatever hardware address they bear. The switch port would get them later: on a busy machine by a second.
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

// Capture calls take with each Ethernet frame that the host sends and the filter lets
// pass (nil: every one), one after the other, and with the instant at which the kernel got it. The frame
// is valid during the call. It ends with Close of the capture or of the lab.
func (h *Host) Capture(filter []bpf.RawInstruction, onFrame func(frame []byte, at Instant)) (*Capture, error) {
	if filter == nil {
		filter = acceptAllFilter
	}
	c := &Capture{host: h, onFrame: onFrame, done: make(chan struct{})}
	err := h.Do(func() (err error) {
		// Taps of a single protocol are not shown what leaves.
		c.conn, err = packet.Listen(h.ifi, packet.Raw, unix.ETH_P_ALL, &packet.Config{Filter: slices.Concat(outgoingFilter, filter)})
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("capture what leaves %s: %w", h.Name, err)
	}
	if c.receiver, err = newFrameReader(c.conn); err != nil {
		return nil, errors.Join(fmt.Errorf("capture what leaves %s: %w", h.Name, err), c.conn.Close())
	}
	c.wg.Go(c.readLoop)
	h.lab.onClose(c.Close)
	return c, nil
}

// everything is a filter that lets all pass: BPF_RET | BPF_K, with the number of bytes to keep.
var acceptAllFilter = []bpf.RawInstruction{{Op: 0x06, K: 1 << 16}}

// outgoing is put before a filter, and drops what comes in: the type of the packet is loaded, and is 4 (PACKET_OUTGOING) or
// the packet is not for us.
var outgoingFilter = []bpf.RawInstruction{{Op: 0x20, K: 0xffff_f004}, {Op: 0x15, Jt: 1, K: unix.PACKET_OUTGOING}, {Op: 0x06}}

func (c *Capture) readLoop() { c.setErr(c.receiver.forEach(c.onFrame)) }

func (c *Capture) setErr(err error) {
	select {
	case <-c.done:
		return // closing the socket under its reader is how a capture ends
	default:
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.err = fmt.Errorf("capture of %s: %w", c.host.Name, err)
}

// CatchUp waits until take has had each frame that was there at an instant: on a busy machine it is late.
func (c *Capture) CatchUp(to Instant) { c.receiver.catchUp(to) }

// Err returns what went wrong in the capture itself, if anything: its silence is then
// no evidence.
func (c *Capture) Err() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.err
}

// Close ends the capture. It may be called again.
func (c *Capture) Close() {
	c.once.Do(func() {
		close(c.done)
		_ = c.conn.Close() // ends the reader
		c.wg.Wait()
	})
}
