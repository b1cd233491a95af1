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

// clockSlack is the tolerated difference between two clock readings of the same instant.
const clockSlack = 20 * time.Microsecond

// A frameReader reads frames with their kernel timestamps from a packet socket. On a busy machine
// the reader can lag by seconds, which does not affect the recorded times. See catchUp.
type frameReader struct {
	conn        *packet.Conn
	raw         syscall.RawConn
	handledUpTo atomic.Int64 // an Instant; all frames that arrived by then have been handled
}

// newFrameReader enables receive timestamps on conn, and enlarges its receive buffer to hold the
// frames that arrive while the reader is not scheduled.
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

// forEach calls onFrame for every frame until the socket is closed or fails, and returns the error.
func (r *frameReader) forEach(onFrame func(frame []byte, at Instant)) error {
	defer r.handledUpTo.Store(math.MaxInt64)
	buf := make([]byte, 2048)
	for {
		n, at, err := r.next(buf)
		switch {
		case errors.Is(err, unix.ENETDOWN): // the link went down; the socket remains usable
		case errors.Is(err, os.ErrDeadlineExceeded): // woken by catchUp
			err = r.conn.SetReadDeadline(time.Time{})
			if err != nil {
				return err
			}
		case err != nil:
			return err
		default:
			onFrame(buf[:n], at)
			// Frames arrive roughly in timestamp order.
			r.handledUpTo.Store(max(r.handledUpTo.Load(), int64(at)))
		}
	}
}

// next reads one frame and returns its length and kernel timestamp.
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

// catchUp waits until all frames that arrived up to the given time have been handled.
func (r *frameReader) catchUp(to Instant) {
	deadline := Now().Add(eventually.Slack)
	// Each iteration wakes an idle reader by expiring its read deadline. Pause between iterations,
	// or the reader would never get to read.
	pause := time.Millisecond
	for Instant(r.handledUpTo.Load()) < to && Now() < deadline {
		if r.conn.SetReadDeadline(time.Now()) != nil {
			return // the socket is closed
		}
		<-time.After(pause)
		pause = min(2*pause, 50*time.Millisecond)
	}
}

// arrivalTime converts the kernel's wall-clock timestamp in oob to boot time, by subtracting the
// timestamp's age from the current time. An implausible age means that the wall clock was stepped
// in between, in which case arrivalTime returns the current time.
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

// readClocks reads the boot time and the wall clock, in nanoseconds, at the same instant. It
// retries if the thread was preempted between the two readings.
func readClocks() (boot Instant, wall int64) {
	const maxSkew, tries = 10 * time.Microsecond, 20
	for range tries {
		var ts unix.Timespec
		before := Now()
		_ = unix.ClockGettime(unix.CLOCK_REALTIME, &ts) // cannot fail; see Now
		boot = Now()
		wall = ts.Nano()
		if boot.Sub(before) < maxSkew {
			break
		}
	}
	return boot, wall
}
