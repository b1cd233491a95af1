package lab

import (
	"errors"
	"math"
	"os"
	"sync/atomic"
	"syscall"
	"time"
	"unsafe"

	"github.com/mdlayher/packet"
	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/tests/testutil/eventually"
)

// clockSlack is how far two readings of clocks may be apart that were meant as one.
const clockSlack = 20 * time.Microsecond

// A frameReader takes the frames of a packet socket, with the instants at which the kernel got them. On a busy
// machine it may be seconds late, which changes nothing about what was recorded: see catchUp.
type frameReader struct {
	conn        *packet.Conn
	raw         syscall.RawConn
	handledUpTo atomic.Int64 // an Instant: whatever had arrived by then has been taken
}

// readFrames asks the kernel for receive times, and for room for what comes while the reader has no processor.
func newFrameReader(conn *packet.Conn) (*frameReader, error) {
	raw, err := conn.SyscallConn()
	if err != nil {
		return nil, err
	}
	var serr error
	err = raw.Control(func(fd uintptr) {
		serr = errors.Join(
			unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_TIMESTAMPNS, 1),
			unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_RCVBUFFORCE, 32<<20))
	})
	return &frameReader{conn: conn, raw: raw}, errors.Join(err, serr)
}

// all takes every frame until the socket is closed or fails, and returns why.
func (r *frameReader) forEach(onFrame func(frame []byte, at Instant)) error {
	defer r.handledUpTo.Store(math.MaxInt64)
	buf := make([]byte, 2048)
	for {
		n, at, err := r.next(buf)
		switch {
		case errors.Is(err, unix.ENETDOWN): // the cable came out; the socket stays good
		case errors.Is(err, os.ErrDeadlineExceeded): // somebody wants to know whether all has been taken
			err = r.conn.SetReadDeadline(time.Time{})
			if err != nil {
				return err
			}
		case err != nil:
			return err
		default:
			onFrame(buf[:n], at)
			r.handledUpTo.Store(max(r.handledUpTo.Load(), int64(at))) // they come in about the order of their instants
		}
	}
}

// next reads one frame and the instant at which the kernel got it.
func (r *frameReader) next(buf []byte) (n int, at Instant, err error) {
	oob := make([]byte, 128)
	rerr := r.raw.Read(func(fd uintptr) bool {
		var oobn int
		polledAt := Now()
		n, oobn, _, _, err = unix.Recvmsg(int(fd), buf, oob, 0)
		if err == unix.EAGAIN {
			r.handledUpTo.Store(int64(polledAt))
		}
		if err == unix.EAGAIN || err == unix.EINTR {
			return false
		}
		if err == nil {
			at = arrivalTime(oob[:oobn])
		}
		return true
	})
	if rerr != nil {
		return 0, 0, rerr
	}
	return n, at, err
}

// catchUp waits until whatever had arrived at an instant has been taken.
func (r *frameReader) catchUp(to Instant) {
	deadline := Now().Add(eventually.Slack)
	// Each time a reader is woken to whom nothing comes. It needs some time in between, or it would read nothing at all.
	for pause := time.Millisecond; Instant(r.handledUpTo.Load()) < to && Now() < deadline; pause = min(2*pause, 50*time.Millisecond) {
		if r.conn.SetReadDeadline(time.Now()) != nil {
			return // the socket is closed
		}
		<-time.After(pause)
	}
}

// arrival turns the kernel's wall-clock stamp into boot time by the age that it has
// now. An age that is no time that a reader can be late by means that the wall clock was
// stepped in between: then now is the honest answer.
func arrivalTime(oob []byte) Instant {
	now, wall := readClocks()
	msgs, err := unix.ParseSocketControlMessage(oob)
	if err != nil {
		return now
	}
	for _, m := range msgs {
		if m.Header.Level != unix.SOL_SOCKET || m.Header.Type != unix.SO_TIMESTAMPNS ||
			len(m.Data) < int(unsafe.Sizeof(unix.Timespec{})) {
			continue
		}
		stamp := *(*unix.Timespec)(unsafe.Pointer(&m.Data[0]))
		age := time.Duration(wall - stamp.Nano())
		if age < 0 || age > eventually.Slack {
			return now
		}
		return now.Add(-age)
	}
	return now
}

// bothClocks reads boot time and wall clock (ns) at one instant: again if the processor
// was taken away between the two, for then they would be of two instants.
func readClocks() (boot Instant, wall int64) {
	const maxSkew, tries = 10 * time.Microsecond, 20
	for range tries {
		var ts unix.Timespec
		before := Now()
		_ = unix.ClockGettime(unix.CLOCK_REALTIME, &ts) // as with Now, it cannot fail
		boot, wall = Now(), ts.Nano()
		if boot.Sub(before) < maxSkew {
			break
		}
	}
	return boot, wall
}
