package rtnetlink

import (
	"encoding/binary"
	"fmt"
	"iter"

	"golang.org/x/sys/unix"
)

// A message is one of those that the kernel sends.
type message struct {
	kind, flags uint16
	seq         uint32
	data        []byte // behind the header
}

// messages goes through what one receive has brought.
func messages(b []byte) iter.Seq[message] {
	return func(yield func(message) bool) {
		for len(b) >= unix.SizeofNlMsghdr {
			n := int(Uint32(b))
			if n < unix.SizeofNlMsghdr || n > len(b) {
				return
			}
			m := message{kind: binary.NativeEndian.Uint16(b[4:]), flags: binary.NativeEndian.Uint16(b[6:]),
				seq: Uint32(b[8:]), data: b[unix.SizeofNlMsghdr:n]}
			if !yield(m) {
				return
			}
			b = b[min(align(n), len(b)):]
		}
	}
}

func align(n int) int { return (n + unix.NLMSG_ALIGNTO - 1) &^ (unix.NLMSG_ALIGNTO - 1) }

// sizeofNlMsgerr is that of struct nlmsgerr: the error, and the header of the request that it is about.
const sizeofNlMsgerr = 4 + unix.SizeofNlMsghdr

// err is the outcome that an answer to a request or the end of a list tells, with the kernel's words if it has any.
func (m message) err() error {
	code := int32(Uint32(m.data))
	if code == 0 {
		return nil
	}
	errno := unix.Errno(-code)
	if m.kind == unix.NLMSG_ERROR && m.flags&unix.NLM_F_ACK_TLVS != 0 && m.flags&unix.NLM_F_CAPPED != 0 &&
		len(m.data) > sizeofNlMsgerr {
		for kind, value := range Attributes(m.data[sizeofNlMsgerr:]) {
			if kind == nlmsgerrAttrMsg {
				return fmt.Errorf("%w (%s)", errno, unix.ByteSliceToString(value))
			}
		}
	}
	return errno
}

const nlmsgerrAttrMsg = 1 // NLMSGERR_ATTR_MSG of include/uapi/linux/netlink.h

// Attributes goes through the attributes of a message, without the marks on their types.
func Attributes(b []byte) iter.Seq2[uint16, []byte] {
	return func(yield func(uint16, []byte) bool) {
		for len(b) >= unix.SizeofRtAttr {
			n := int(binary.NativeEndian.Uint16(b))
			if n < unix.SizeofRtAttr || n > len(b) {
				return
			}
			if !yield(binary.NativeEndian.Uint16(b[2:])&^(unix.NLA_F_NESTED|unix.NLA_F_NET_BYTEORDER), b[unix.SizeofRtAttr:n]) {
				return
			}
			b = b[min(align(n), len(b)):]
		}
	}
}

// Uint32 reads a number; 0: it is cut off.
func Uint32(b []byte) uint32 {
	if len(b) < 4 {
		return 0
	}
	return binary.NativeEndian.Uint32(b)
}
