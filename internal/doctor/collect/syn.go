package collect

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"
	"sync"
	"time"
	"unsafe"

	"github.com/mdlayher/socket"
	"golang.org/x/net/bpf"
	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/internal/doctor"
	"github.com/quorate/quorate/internal/util/sockaddr"
	"github.com/quorate/quorate/internal/util/syncx"
	"github.com/quorate/quorate/vipctl/kernel"
)

// A service must not notice the test of its port. MariaDB, for example, blocks a host after a few
// connections that do not log in. The socket therefore has a filter that drops the SYN-ACK, so the kernel
// cannot complete the handshake even if this process is paused. The socket's count of dropped packets
// shows that the SYN-ACK has arrived. Once the socket is closed, the kernel answers the retransmitted
// SYN-ACK with a reset.

// dropSYNACK is a socket filter that drops the segments with the SYN flag. The filter of a TCP socket
// sees a segment from its TCP header.
var dropSYNACK = []bpf.Instruction{
	bpf.LoadAbsolute{Off: 13, Size: 1}, // the flags
	bpf.JumpIf{Cond: bpf.JumpBitsSet, Val: 0x02, SkipFalse: 1},
	bpf.RetConstant{Val: 0},
	bpf.RetConstant{Val: 1<<32 - 1},
}

// dropPollInterval is how often the count of dropped packets is read.
const dropPollInterval = 10 * time.Millisecond

// SendSYN begins a TCP handshake, and reports the reply without completing the handshake. It waits for up
// to doctor.ServiceQueryTime.
func SendSYN(ctx context.Context, k *kernel.Kernel, syn doctor.SYN) doctor.SYNResult {
	conn, err := openFilteredSocket(k, syn.From)
	if err != nil {
		return doctor.SYNResult{Error: err.Error()}
	}
	defer conn.Close()
	waiting, stop := context.WithTimeout(ctx, doctor.ServiceQueryTime)
	var wg sync.WaitGroup
	wg.Go(func() {
		for syncx.Sleep(waiting, dropPollInterval) {
			if drops, _ := countDrops(conn); drops > 0 { // openFilteredSocket has checked that this works
				stop()
			}
		}
	})
	_, err = conn.Connect(waiting, sockaddr.From(syn.To))
	stop()
	wg.Wait()

	drops, _ := countDrops(conn)
	errno, _ := errors.AsType[unix.Errno](err)
	switch {
	case drops > 0 || err == nil:
		return doctor.SYNResult{Outcome: doctor.SYNAccepted}
	case errno == unix.ECONNREFUSED && hasReceivedSegment(conn):
		return doctor.SYNResult{Outcome: doctor.SYNRefused, Error: errno.Error()}
	// The errors for the ICMP messages "port unreachable" and "administratively prohibited".
	case errno == unix.ECONNREFUSED, errno == unix.EHOSTUNREACH, errno == unix.EACCES:
		return doctor.SYNResult{Outcome: doctor.SYNRejected, Error: errno.Error()}
	case errors.Is(err, context.DeadlineExceeded) && ctx.Err() == nil:
		return doctor.SYNResult{Outcome: doctor.SYNUnanswered}
	}
	return doctor.SYNResult{Error: err.Error()}
}

// openFilteredSocket returns a TCP socket with the filter dropSYNACK that is bound to from.
func openFilteredSocket(k *kernel.Kernel, from netip.Addr) (conn *socket.Conn, err error) {
	filter, err := bpf.Assemble(dropSYNACK)
	if err != nil {
		return nil, err
	}
	family := unix.AF_INET
	if from.Is6() {
		family = unix.AF_INET6
	}
	err = k.InNamespace(func() (err error) {
		conn, err = socket.Socket(family, unix.SOCK_STREAM, unix.IPPROTO_TCP, "tcp", nil)
		return err
	})
	if err != nil {
		return nil, err
	}
	_, dropsErr := countDrops(conn)
	if err := errors.Join(dropsErr, conn.SetBPF(filter), conn.Bind(sockaddr.From(netip.AddrPortFrom(from, 0)))); err != nil {
		_ = conn.Close() // nothing was sent
		return nil, fmt.Errorf("prepare a socket on %s: %w", from, err)
	}
	return conn, nil
}

// countDrops returns the number of packets that the kernel has dropped for the socket.
func countDrops(conn *socket.Conn) (uint32, error) {
	var info [4 * unix.SK_MEMINFO_VARS]byte
	_, err := conn.GetsockoptBytes(unix.SOL_SOCKET, unix.SO_MEMINFO, info[:])
	return binary.NativeEndian.Uint32(info[4*unix.SK_MEMINFO_DROPS:]), err
}

// hasReceivedSegment reports whether a TCP segment has arrived, or whether that is unknown. The reset from a
// closed port and a firewall's ICMP "port unreachable" both cause ECONNREFUSED, but only the reset is a segment.
func hasReceivedSegment(conn *socket.Conn) bool {
	var info [unix.SizeofTCPInfo]byte
	_, err := conn.GetsockoptBytes(unix.IPPROTO_TCP, unix.TCP_INFO, info[:])
	return err != nil || binary.NativeEndian.Uint32(info[unsafe.Offsetof(unix.TCPInfo{}.Segs_in):]) > 0
}
