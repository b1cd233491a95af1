package kernel

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"os"
	"time"

	"github.com/mdlayher/packet"
	"golang.org/x/net/bpf"
	"golang.org/x/sys/unix"
)

// A PacketSocket is a packet socket on one interface that sends and receives whole Ethernet frames.
type PacketSocket struct{ *packet.Conn }

// Listen opens a packet socket in the calling thread's network namespace. It receives the frames of
// the given EtherType that pass the filter, or no frames if protocol is 0.
func Listen(l LinkInfo, protocol int, filter []bpf.Instruction) (PacketSocket, error) {
	program, err := bpf.Assemble(filter)
	if err != nil {
		return PacketSocket{}, fmt.Errorf("assemble socket filter: %w", err)
	}
	conn, err := packet.Listen(&net.Interface{Index: l.Index, MTU: l.MTU, Name: l.Name, HardwareAddr: l.MAC},
		packet.Raw, protocol, &packet.Config{Filter: program})
	if err != nil {
		return PacketSocket{}, fmt.Errorf("open a packet socket on %s: %w", l.Name, err)
	}
	return PacketSocket{conn}, nil
}

// Listen is like the function Listen, but opens the socket in the Kernel's network namespace.
func (k *Kernel) Listen(l LinkInfo, protocol int, filter []bpf.Instruction) (f PacketSocket, err error) {
	err = k.ns.Do(func() error {
		f, err = Listen(l, protocol, filter)
		return err
	})
	return f, err
}

// sendTimeout is the time limit for handing frames to an interface. It equals the margin before the
// end of a lease during which no announcements are sent.
const sendTimeout = 20 * time.Millisecond

// Send transmits frames on the interface. If some are dropped on egress, the rest are still sent
// and the error wraps ENOBUFS.
func (ps PacketSocket) Send(frames [][]byte) error {
	if err := ps.SetWriteDeadline(time.Now().Add(sendTimeout)); err != nil {
		return fmt.Errorf("set write deadline: %w", err)
	}
	raw, err := ps.SyscallConn()
	if err != nil {
		return fmt.Errorf("send: %w", err)
	}
	// Send all frames within one raw.Write, which checks the deadline between frames only if the
	// socket would block. A process that misses the deadline merely because it was not scheduled
	// therefore still sends its frames.
	dropped := 0
	started := false
	var writeErr error
	waitErr := raw.Write(func(fd uintptr) (done bool) {
		for started = true; len(frames) > 0; {
			_, err := unix.Write(int(fd), frames[0])
			switch err {
			case nil:
			case unix.ENOBUFS:
				dropped++
			case unix.EAGAIN:
				return false
			case unix.EINTR:
				continue
			default:
				writeErr = err
				return true
			}
			frames = frames[1:]
		}
		return true
	})
	switch {
	case writeErr != nil:
		return fmt.Errorf("send: %w", writeErr)
	case errors.Is(waitErr, os.ErrDeadlineExceeded) && !started:
		// The deadline passed before the first write was attempted, because the process was not
		// scheduled in time. Retry with a new deadline.
		return ps.Send(frames)
	case errors.Is(waitErr, os.ErrDeadlineExceeded):
		return fmt.Errorf("send: the interface has accepted no frame for %s: %w", sendTimeout, waitErr)
	case waitErr != nil:
		return fmt.Errorf("send: %w", waitErr)
	}
	if dropped > 0 {
		return fmt.Errorf("send: %d frames dropped on egress, by the fence if the address's lease has expired, "+
			"otherwise by a full queue: %w", dropped, unix.ENOBUFS)
	}
	return nil
}

// EnableTimestamps enables kernel receive timestamps, which Receive uses. They take effect after a
// short delay.
func (ps PacketSocket) EnableTimestamps() error {
	raw, err := ps.SyscallConn()
	if err != nil {
		return err
	}
	var optErr error
	err = raw.Control(func(fd uintptr) {
		optErr = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_TIMESTAMPNS, 1)
	})
	return errors.Join(err, os.NewSyscallError("enable frame timestamps", optErr))
}

// maxOverdueFrames is the maximum number of queued frames that Receive reads after its deadline. It
// is about as many as a socket buffer holds, and keeps a flood from extending the deadline.
const maxOverdueFrames = 256

// Receive receives frames and calls handle for each one with its arrival time. The frame is valid
// only during the call. Receive returns nil when ctx is done or the read deadline passes. If handle
// returns an error, Receive stops and returns it.
//
// Frames that are already queued at the deadline are still handled. Otherwise a process that is
// scheduled late would miss a reply that arrived in time.
func (ps PacketSocket) Receive(ctx context.Context, handle func(at time.Time, frame []byte) error) error {
	raw, err := ps.SyscallConn()
	if err != nil {
		return fmt.Errorf("listen: %w", err)
	}
	// A deadline in the past interrupts a blocked read.
	defer context.AfterFunc(ctx, func() { _ = ps.SetReadDeadline(time.Unix(1, 0)) })()
	frame := make([]byte, 2048)
	control := make([]byte, 128)
	var n, controlLen int
	var recvErr error
	receive := func(fd uintptr) (done bool) {
		n, controlLen, _, _, recvErr = unix.Recvmsg(int(fd), frame, control, 0)
		return !errors.Is(recvErr, unix.EAGAIN) && !errors.Is(recvErr, unix.EINTR)
	}
	for overdue := 0; overdue < maxOverdueFrames; {
		received := true
		err := raw.Read(receive)
		if errors.Is(err, os.ErrDeadlineExceeded) {
			overdue++
			err = raw.Control(func(fd uintptr) { received = receive(fd) })
		}
		switch {
		case !received:
			return nil // the deadline is the normal way to stop
		case err != nil:
			return fmt.Errorf("listen: %w", err)
		case ctx.Err() != nil:
			return nil
		case recvErr != nil:
			return fmt.Errorf("listen: %w", recvErr)
		}
		if err := handle(arrivalTime(control[:controlLen], time.Second), frame[:n]); err != nil {
			return err
		}
	}
	return nil
}

// FrameAge returns how long ago the kernel received a frame, given the frame's socket control
// messages. It returns about zero if the timestamp is missing, in the future, or ten or more
// seconds old.
func FrameAge(control []byte) time.Duration { return time.Since(arrivalTime(control, 10*time.Second)) }

// arrivalTime returns when the kernel received a frame, with a monotonic clock reading. The
// kernel's timestamp is wall-clock time, so it is replaced by the current time if it is missing, in
// the future, or at least maxAge old.
func arrivalTime(control []byte, maxAge time.Duration) time.Time {
	now := time.Now()
	messages, _ := unix.ParseSocketControlMessage(control) // empty on error
	for _, m := range messages {
		var stamp unix.Timespec
		_, err := binary.Decode(m.Data, binary.NativeEndian, &stamp)
		if err != nil || m.Header.Level != unix.SOL_SOCKET || m.Header.Type != unix.SO_TIMESTAMPNS {
			continue
		}
		if age := now.Round(0).Sub(time.Unix(stamp.Unix())); age >= 0 && age < maxAge {
			return now.Add(-age)
		}
	}
	return now
}

// A sender is a cached packet socket for one interface. It must be replaced if the interface is
// recreated.
type sender struct {
	PacketSocket
	index int
}

// Send is like PacketSocket.Send, but uses a socket that the Kernel keeps open for the interface.
func (k *Kernel) Send(l LinkInfo, frames [][]byte) error {
	k.sendMu.Lock()
	defer k.sendMu.Unlock()
	s, open := k.senders[l.Name]
	if open && s.index != l.Index { // the interface was recreated
		k.closeSender(l.Name)
		open = false
	}
	if !open {
		k.pruneSenders()
		conn, err := k.Listen(l, 0, nil)
		if err != nil {
			return err
		}
		s = sender{conn, l.Index}
		k.senders[l.Name] = s
	}
	err := s.Send(frames)
	if err != nil && !errors.Is(err, unix.ENOBUFS) {
		k.closeSender(l.Name)
	}
	return err
}

// minSendersToPrune is the number of cached sockets below which pruneSenders does nothing.
const minSendersToPrune = 4

// pruneSenders closes the sockets of interfaces that no longer exist. It runs only after the number
// of sockets has more than doubled since the last pruning, because a takeover can open hundreds and
// must not check all of them each time. The caller must hold k.sendMu.
func (k *Kernel) pruneSenders() {
	if len(k.senders) < minSendersToPrune+2*k.sendersAfterPrune {
		return
	}
	defer func() { k.sendersAfterPrune = len(k.senders) }()
	for link := range k.senders {
		if _, err := k.linkIndex(link); errors.Is(err, ErrNoLink) {
			k.closeSender(link)
		}
	}
}

func (k *Kernel) closeSender(link string) {
	_ = k.senders[link].Close() // best effort
	delete(k.senders, link)
}
