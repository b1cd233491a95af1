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

// dumpTries is how often a list that was disturbed by changes is asked for again.
const maxDumpAttempts = 10

// Dump asks again if a list came incomplete. If an entry is missing, an address could seem to be gone that is there.
func Dump[T any](description string, list func() ([]T, error)) ([]T, error) {
	all, err := list()
	for attempts := 1; attempts < maxDumpAttempts && errors.Is(err, netlink.ErrDumpInterrupted); attempts++ {
		all, err = list()
	}
	if err != nil {
		return nil, fmt.Errorf("list %s: %w", description, err)
	}
	return all, nil
}

// PrefixOf returns an address or network as the library has it; zero if there is none.
func PrefixOf(n *net.IPNet) netip.Prefix {
	if n == nil {
		return netip.Prefix{}
	}
	a, _ := netip.AddrFromSlice(n.IP)
	bits, _ := n.Mask.Size()
	return netip.PrefixFrom(a.Unmap(), bits)
}

// A Follower follows the kernel's messages about changes of devices and the like.
type Follower struct {
	// In runs a function in the right network namespace.
	In func(func() error) error
	// Groups has the groups of messages, such as unix.RTNLGRP_LINK.
	Groups []uint
	// Filter keeps some of the messages in the kernel, if it is set.
	Filter []bpf.Instruction
	// Look looks at everything. It is called at the beginning, when the kernel had to drop messages or there was
	// another problem, and regularly if Every is set. Look and Hear are called one at a time, in the namespace.
	Look  func() error
	Every time.Duration
	// Hear takes a message.
	Hear func(syscall.NetlinkMessage) error
}

// Run follows the messages until ctx ends. Then it returns nil. It returns an error only if nothing has worked for five
// seconds.
func (f Follower) Run(ctx context.Context) error {
	// There is a pause even after a round that worked. If there are more messages than can be followed, looking at
	// everything must not take all the time.
	const maxFailures, pause = 500, 10 * time.Millisecond
	for failed := 0; ; {
		synced, err := f.runOnce(ctx)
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

// round subscribes, looks, and follows the news until something fails.
func (f Follower) runOnce(ctx context.Context) (synced bool, err error) {
	var s *subscription
	if err := f.In(func() (err error) {
		s, err = subscribe(f.Groups, f.Filter)
		return err
	}); err != nil {
		return false, fmt.Errorf("subscribe to the kernel's news: %w", err)
	}
	defer s.file.Close()
	defer context.AfterFunc(ctx, func() { s.file.Close() })()
	// The first look comes after subscribing, so that a change falls into the one or the other.
	for next := (time.Time{}); ; { // zero: never
		if !synced || f.Every > 0 && !time.Now().Before(next) {
			if err := f.In(f.Look); err != nil {
				return synced, err
			}
			if synced = true; f.Every > 0 {
				next = time.Now().Add(syncx.AlignedDelay(f.Every))
			}
		}
		msgs, err := s.receive(next)
		switch {
		case errors.Is(err, os.ErrDeadlineExceeded), errors.Is(err, unix.EINTR):
			continue
		case err != nil: // ENOBUFS, too: some was lost
			return synced, fmt.Errorf("receive: %w", err)
		}
		for _, m := range msgs {
			if err := f.In(func() error { return f.Hear(m) }); err != nil {
				return synced, err
			}
		}
	}
}

// A feed is a socket on which the kernel reports changes. It reads into one buffer. The library takes another 64 KB for
// each message, and a thousand addresses are as many messages.
type subscription struct {
	file *os.File
	raw  syscall.RawConn
	buf  []byte
}

// openFeed opens a socket in the calling thread's network namespace.
func subscribe(groups []uint, filter []bpf.Instruction) (*subscription, error) {
	fd, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_RAW|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, unix.NETLINK_ROUTE)
	if err != nil {
		return nil, err
	}
	s := &subscription{file: os.NewFile(uintptr(fd), "netlink"), buf: make([]byte, receiveBufferSize)}
	err = GiveRoom(fd)
	if err == nil && filter != nil {
		err = Attach(fd, filter)
	}
	if err == nil {
		to := &unix.SockaddrNetlink{Family: unix.AF_NETLINK}
		for _, g := range groups {
			to.Groups |= 1 << (g - 1)
		}
		err = unix.Bind(fd, to)
	}
	if err == nil {
		s.raw, err = s.file.SyscallConn()
	}
	if err != nil {
		return nil, errors.Join(err, s.file.Close())
	}
	return s, nil
}

// receive returns the next messages from the kernel. It ignores what others send to the socket.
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
	return syscall.ParseNetlinkMessage(slices.Clone(s.buf[:min(align(n), len(s.buf))])) // the caller may keep parts of it
}

// Mark is the protocol number of what this program has put into the kernel: see kernel.Protocol.
const Mark = 112

// WithoutOurs returns a filter that drops the messages about addresses with our mark that were added or renewed. We
// know about those, and a thousand renewals every few seconds would wake the process as often.
func WithoutOurs() []bpf.Instruction {
	// The program reads words as the network orders them.
	var kind [2]byte
	binary.NativeEndian.PutUint16(kind[:], unix.RTM_NEWADDR)
	const (
		firstAttribute = unix.SizeofNlMsghdr + unix.SizeofIfAddrmsg
		protocol       = 11 // IFA_PROTO of include/uapi/linux/if_addr.h, from Linux 5.18
	)
	return []bpf.Instruction{
		bpf.LoadAbsolute{Off: 4, Size: 2}, // the kind of the message
		bpf.JumpIf{Cond: bpf.JumpNotEqual, Val: uint32(binary.BigEndian.Uint16(kind[:])), SkipTrue: 7},
		bpf.LoadConstant{Dst: bpf.RegA, Val: firstAttribute},
		bpf.LoadConstant{Dst: bpf.RegX, Val: protocol},
		bpf.LoadExtension{Num: bpf.ExtNetlinkAttr}, // where that attribute is; 0: nowhere
		bpf.JumpIf{Cond: bpf.JumpEqual, Val: 0, SkipTrue: 3},
		bpf.TAX{},
		bpf.LoadIndirect{Off: unix.SizeofRtAttr, Size: 1},
		bpf.JumpIf{Cond: bpf.JumpEqual, Val: Mark, SkipTrue: 1},
		bpf.RetConstant{Val: 1 << 20}, // the whole message
		bpf.RetConstant{Val: 0},
	}
}

// GiveRoom gives a socket a receive buffer of a megabyte, for some thousand messages that come while the reader waits
// for a processor. More than the system's limit needs CAP_NET_ADMIN.
func GiveRoom(fd int) error {
	const size = 1 << 20
	if unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_RCVBUFFORCE, size) == nil {
		return nil
	}
	return os.NewSyscallError("set receive buffer", unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_RCVBUF, size))
}

// Attach puts a filter on a socket.
func Attach(fd int, program []bpf.Instruction) error {
	raw, err := bpf.Assemble(program)
	if err != nil {
		return fmt.Errorf("assemble socket filter: %w", err)
	}
	filter := make([]unix.SockFilter, len(raw))
	for i, r := range raw {
		filter[i] = unix.SockFilter{Code: r.Op, Jt: r.Jt, Jf: r.Jf, K: r.K}
	}
	err = unix.SetsockoptSockFprog(fd, unix.SOL_SOCKET, unix.SO_ATTACH_FILTER, &unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]})
	return os.NewSyscallError("attach socket filter", err)
}
