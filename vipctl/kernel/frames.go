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

// A Frames is a packet socket on a device. It sends and reads whole Ethernet frames.
type Frames struct{ *packet.Conn }

// Listen opens a packet socket in the calling thread's network namespace. It receives the frames of the protocol that
// the filter lets through, or none if the protocol is 0.
func Listen(l LinkInfo, protocol int, filter []bpf.Instruction) (Frames, error) {
	program, err := bpf.Assemble(filter)
	if err != nil {
		return Frames{}, fmt.Errorf("assemble socket filter: %w", err)
	}
	conn, err := packet.Listen(&net.Interface{Index: l.Index, MTU: l.MTU, Name: l.Name, HardwareAddr: l.MAC},
		packet.Raw, protocol, &packet.Config{Filter: program})
	if err != nil {
		return Frames{}, fmt.Errorf("open a packet socket on %s: %w", l.Name, err)
	}
	return Frames{conn}, nil
}

// Listen does the same in the Kernel's network namespace.
func (k *Kernel) Listen(l LinkInfo, protocol int, filter []bpf.Instruction) (f Frames, err error) {
	err = k.ns.Do(func() error {
		f, err = Listen(l, protocol, filter)
		return err
	})
	return f, err
}

// sendTime is the longest time that it may take to pass frames to a device. That is also the time before the end of a
// lease in which nothing is announced any more.
const sendTimeout = 20 * time.Millisecond

// Send passes frames to the device. If some are dropped on the way out, the ones behind them are still sent. Then the
// error wraps ENOBUFS.
func (f Frames) Send(frames [][]byte) error {
	if err := f.SetWriteDeadline(time.Now().Add(sendTimeout)); err != nil {
		return fmt.Errorf("set the time for sending: %w", err)
	}
	raw, err := f.SyscallConn()
	if err != nil {
		return fmt.Errorf("send: %w", err)
	}
	// One Write sends them all. It looks at the deadline only when the device takes nothing, so a process that had to
	// wait for a processor sends all the same.
	dropped, started := 0, false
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
	case errors.Is(waitErr, os.ErrDeadlineExceeded) && !started: // it had to wait for one before the first frame
		return f.Send(frames)
	case errors.Is(waitErr, os.ErrDeadlineExceeded):
		return fmt.Errorf("send: the device has taken nothing for %s: %w", sendTimeout, waitErr)
	case waitErr != nil:
		return fmt.Errorf("send: %w", waitErr)
	}
	if dropped > 0 {
		return fmt.Errorf("send: %d frames dropped on the way out, by the fence if the address is in it "+
			"and past its deadline, else by a full queue: %w", dropped, unix.ENOBUFS)
	}
	return nil
}

// Stamp makes the kernel note when it got each frame, for Hear. The kernel begins with that a little later.
func (f Frames) Stamp() error {
	raw, err := f.SyscallConn()
	if err != nil {
		return err
	}
	var optErr error
	err = raw.Control(func(fd uintptr) { optErr = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_TIMESTAMPNS, 1) })
	return errors.Join(err, os.NewSyscallError("have frames stamped", optErr))
}

// Hear calls take for each frame, with the time when it came. It returns nil when ctx has ended or the deadline for
// reading has passed, and it also ends if take returns an error. The next frame overwrites the last one.
func (f Frames) Hear(ctx context.Context, handle func(at time.Time, frame []byte) error) error {
	raw, err := f.SyscallConn()
	if err != nil {
		return fmt.Errorf("listen: %w", err)
	}
	// A deadline in the past wakes a goroutine that waits for a frame.
	defer context.AfterFunc(ctx, func() { _ = f.SetReadDeadline(time.Unix(1, 0)) })()
	frame, control := make([]byte, 2048), make([]byte, 128)
	var recvErr error
	for {
		var n, controlLen int
		err := raw.Read(func(fd uintptr) bool {
			n, controlLen, _, _, recvErr = unix.Recvmsg(int(fd), frame, control, 0)
			return !errors.Is(recvErr, unix.EAGAIN) && !errors.Is(recvErr, unix.EINTR)
		})
		switch {
		case errors.Is(err, os.ErrDeadlineExceeded):
			return nil // whoever has set the deadline knows why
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
}

// Since returns how long ago the kernel got a frame that came with these control messages, but ten seconds at most.
func Since(control []byte) time.Duration { return time.Since(arrivalTime(control, 10*time.Second)) }

// arrivedWithin returns when the kernel got a frame, with a reading of the monotonic clock. It uses the kernel's stamp, which is a
// time of day, and ignores one that cannot be right.
func arrivalTime(control []byte, maxAge time.Duration) time.Time {
	now := time.Now()
	messages, _ := unix.ParseSocketControlMessage(control) // after an error there are none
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

// A sender is an open packet socket on a device. If the device is made anew, it needs another one.
type sender struct {
	Frames
	index int
}

// Send passes frames to a device in the same way as Frames.Send, by a socket that stays open.
func (k *Kernel) Send(l LinkInfo, frames [][]byte) error {
	k.sendMu.Lock()
	defer k.sendMu.Unlock()
	s, open := k.senders[l.Name]
	if open && s.index != l.Index { // the device was destroyed and made again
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

// fewSenders is how many sockets may be open without a look at whether their devices still exist.
const minSendersToPrune = 4

// dropGone closes the sockets of devices that do not exist any more, when there are twice as many as the last look has left. A
// takeover can open hundreds, and must not look at all of them each time. The caller must hold k.sending.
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
	_ = k.senders[link].Close() // an error does not matter any more
	delete(k.senders, link)
}
