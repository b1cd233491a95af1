package rtnetlink

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"syscall"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/net/bpf"
	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/internal/util/syncx"
)

// maxDumpAttempts is the maximum number of attempts at a dump that concurrent changes keep
// interrupting.
const maxDumpAttempts = 10

// Dump calls list and retries, up to ten attempts in total, while it returns
// netlink.ErrDumpInterrupted. An interrupted dump can miss entries, so an existing address could
// appear to be gone. description names the entries in error messages. With an error, Dump also
// returns the entries of the last attempt, for callers that can use an incomplete list.
func Dump[T any](description string, list func() ([]T, error)) ([]T, error) {
	all, err := list()
	for attempts := 1; attempts < maxDumpAttempts && errors.Is(err, netlink.ErrDumpInterrupted); attempts++ {
		all, err = list()
	}
	if err != nil {
		return all, fmt.Errorf("list %s: %w", description, err)
	}
	return all, nil
}

// PrefixOf converts a net.IPNet, as used by vishvananda/netlink, to a netip.Prefix. It returns the
// zero Prefix for nil.
func PrefixOf(n *net.IPNet) netip.Prefix {
	if n == nil {
		return netip.Prefix{}
	}
	a, _ := netip.AddrFromSlice(n.IP)
	bits, _ := n.Mask.Size()
	return netip.PrefixFrom(a.Unmap(), bits)
}

// A Subscriber subscribes to rtnetlink notifications, such as interface and address changes, and
// resynchronizes when notifications are lost.
type Subscriber struct {
	// In runs a function in the network namespace to be watched.
	In func(func() error) error
	// Groups lists the multicast groups to subscribe to, such as unix.RTNLGRP_LINK.
	Groups []uint
	// Filter is an optional socket filter that discards unwanted notifications in the kernel.
	Filter []bpf.Instruction
	// Look is the callback for a full resynchronization. It is called at the start, after dropped
	// notifications or any other error, and at the interval Every if that is positive. Look and
	// Hear run in the namespace and are never called concurrently.
	Look  func() error
	Every time.Duration
	// Hear is the callback for each notification.
	Hear func(syscall.NetlinkMessage) error
}

// Run processes notifications until ctx is done, and then returns nil. It retries after errors, and
// returns an error only after five seconds of continuous failure.
func (s Subscriber) Run(ctx context.Context) error {
	// Pause even after a successful resynchronization. If notifications arrive faster than they can
	// be processed, resynchronizing must not use all CPU time.
	const maxFailures, pause = 500, 10 * time.Millisecond
	for failed := 0; ; {
		synced, err := s.runOnce(ctx)
		if ctx.Err() != nil {
			return nil
		}
		failed++
		if synced {
			failed = 0
		}
		if failed == maxFailures {
			return err
		}
		if !syncx.Sleep(ctx, pause) {
			return nil
		}
	}
}

// runOnce subscribes, resynchronizes, and then processes notifications until an error occurs.
// synced reports whether Look succeeded at least once.
func (s Subscriber) runOnce(ctx context.Context) (synced bool, err error) {
	var sub *subscription
	if err := s.In(func() (err error) {
		sub, err = subscribe(s.Groups, s.Filter)
		return err
	}); err != nil {
		return false, fmt.Errorf("subscribe to netlink notifications: %w", err)
	}
	defer sub.file.Close()
	defer context.AfterFunc(ctx, func() { sub.file.Close() })()
	// Resynchronize only after subscribing, so that every change shows up either in the
	// resynchronization or in a notification.
	for next := (time.Time{}); ; { // zero means no periodic resync
		if !synced || s.Every > 0 && !time.Now().Before(next) {
			if err := s.In(s.Look); err != nil {
				return synced, err
			}
			synced = true
			if s.Every > 0 {
				next = time.Now().Add(syncx.AlignedDelay(s.Every))
			}
		}
		msgs, err := sub.receive(next)
		switch {
		case errors.Is(err, os.ErrDeadlineExceeded), errors.Is(err, unix.EINTR):
			continue
		case err != nil: // including ENOBUFS, which means that notifications were lost
			return synced, fmt.Errorf("receive: %w", err)
		}
		for _, m := range msgs {
			if err := s.In(func() error { return s.Hear(m) }); err != nil {
				return synced, err
			}
		}
	}
}

// A subscription is a socket that receives kernel notifications into a reused buffer.
// vishvananda/netlink allocates 64 KB per message, and a thousand addresses cause a thousand
// messages.
type subscription struct {
	file *os.File
	raw  syscall.RawConn
	buf  []byte
}

// subscribe opens a subscription in the calling thread's network namespace.
func subscribe(groups []uint, filter []bpf.Instruction) (*subscription, error) {
	fd, err := openMulticastSocket(groups, filter)
	if err != nil {
		return nil, err
	}
	s := &subscription{file: os.NewFile(uintptr(fd), "netlink"), buf: make([]byte, receiveBufferSize)}
	if s.raw, err = s.file.SyscallConn(); err != nil {
		return nil, errors.Join(err, s.file.Close())
	}
	return s, nil
}

// openMulticastSocket opens a nonblocking socket that receives the notifications of the given groups.
// filter may be nil.
func openMulticastSocket(groups []uint, filter []bpf.Instruction) (fd int, err error) {
	fd, err = unix.Socket(unix.AF_NETLINK, unix.SOCK_RAW|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, unix.NETLINK_ROUTE)
	if err != nil {
		return -1, err
	}
	err = GrowReceiveBuffer(fd)
	if err == nil && filter != nil {
		err = AttachSocketFilter(fd, filter)
	}
	if err == nil {
		to := &unix.SockaddrNetlink{Family: unix.AF_NETLINK}
		for _, g := range groups {
			to.Groups |= 1 << (g - 1)
		}
		err = unix.Bind(fd, to)
	}
	if err != nil {
		return -1, errors.Join(err, unix.Close(fd))
	}
	return fd, nil
}

// receive returns the next messages from the kernel. It ignores messages from other senders.
func (s *subscription) receive(deadline time.Time) ([]syscall.NetlinkMessage, error) {
	if err := s.file.SetReadDeadline(deadline); err != nil {
		return nil, err
	}
	var (
		n    int
		from unix.Sockaddr
		err  error
	)
	waitErr := s.raw.Read(func(fd uintptr) bool {
		n, from, err = unix.Recvfrom(int(fd), s.buf, 0)
		return !errors.Is(err, unix.EAGAIN)
	})
	if err := cmp.Or(waitErr, err); err != nil {
		return nil, err
	}
	if sender, ok := from.(*unix.SockaddrNetlink); !ok || sender.Pid != 0 {
		return nil, nil
	}
	// Copy the data, because the caller may retain parts of it.
	return syscall.ParseNetlinkMessage(slices.Clone(s.buf[:min(align(n), len(s.buf))]))
}

// ProtocolMark is the protocol number that identifies quorate's addresses, routes and rules in the
// kernel. See kernel.Protocol.
const ProtocolMark = 112

// IgnoreManagedAddresses returns a socket filter that drops notifications about added or renewed
// addresses that have the protocol ProtocolMark. The process already knows about those, and a
// thousand renewals every few seconds would otherwise wake it a thousand times.
func IgnoreManagedAddresses() []bpf.Instruction {
	// Classic BPF loads values in network byte order.
	var kind [2]byte
	binary.NativeEndian.PutUint16(kind[:], unix.RTM_NEWADDR)
	const firstAttribute = unix.SizeofNlMsghdr + unix.SizeofIfAddrmsg
	return []bpf.Instruction{
		bpf.LoadAbsolute{Off: 4, Size: 2}, // message type
		bpf.JumpIf{Cond: bpf.JumpNotEqual, Val: uint32(binary.BigEndian.Uint16(kind[:])), SkipTrue: 7},
		bpf.LoadConstant{Dst: bpf.RegA, Val: firstAttribute},
		bpf.LoadConstant{Dst: bpf.RegX, Val: ifaProto},
		bpf.LoadExtension{Num: bpf.ExtNetlinkAttr}, // offset of the attribute, or 0 if absent
		bpf.JumpIf{Cond: bpf.JumpEqual, Val: 0, SkipTrue: 3},
		bpf.TAX{},
		bpf.LoadIndirect{Off: unix.SizeofRtAttr, Size: 1},
		bpf.JumpIf{Cond: bpf.JumpEqual, Val: ProtocolMark, SkipTrue: 1},
		bpf.RetConstant{Val: 1 << 20}, // accept the whole message
		bpf.RetConstant{Val: 0},
	}
}

// GrowReceiveBuffer sets the receive buffer of a socket to 1 MiB, enough for about a thousand
// messages that arrive while the reader waits for a CPU. Exceeding the system limit requires
// CAP_NET_ADMIN; without it the size is capped at that limit.
func GrowReceiveBuffer(fd int) error {
	const size = 1 << 20
	if unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_RCVBUFFORCE, size) == nil {
		return nil
	}
	return os.NewSyscallError("set receive buffer", unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_RCVBUF, size))
}

// AttachSocketFilter assembles a classic BPF program and attaches it to a socket as a filter.
func AttachSocketFilter(fd int, program []bpf.Instruction) error {
	raw, err := bpf.Assemble(program)
	if err != nil {
		return fmt.Errorf("assemble socket filter: %w", err)
	}
	filter := make([]unix.SockFilter, len(raw))
	for i, r := range raw {
		filter[i] = unix.SockFilter{Code: r.Op, Jt: r.Jt, Jf: r.Jf, K: r.K}
	}
	err = unix.SetsockoptSockFprog(fd, unix.SOL_SOCKET, unix.SO_ATTACH_FILTER, &unix.SockFprog{
		Len:    uint16(len(filter)),
		Filter: &filter[0],
	})
	return os.NewSyscallError("attach socket filter", err)
}
