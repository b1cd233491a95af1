package rtnetlink

import (
	"encoding/binary"
	"fmt"
	"iter"

	"golang.org/x/sys/unix"
)

// A message is a netlink message received from the kernel.
type message struct {
	kind, flags uint16
	seq         uint32
	data        []byte // payload after the header
}

// messages iterates over the messages in one received datagram. It stops at a malformed length.
func messages(b []byte) iter.Seq[message] {
	return func(yield func(message) bool) {
		for len(b) >= unix.SizeofNlMsghdr {
			n := int(Uint32(b))
			if n < unix.SizeofNlMsghdr || n > len(b) {
				return
			}
			m := message{
				kind:  binary.NativeEndian.Uint16(b[4:]),
				flags: binary.NativeEndian.Uint16(b[6:]),
				seq:   Uint32(b[8:]),
				data:  b[unix.SizeofNlMsghdr:n],
			}
			if !yield(m) {
				return
			}
			b = b[min(align(n), len(b)):]
		}
	}
}

func align(n int) int { return (n + unix.NLMSG_ALIGNTO - 1) &^ (unix.NLMSG_ALIGNTO - 1) }

// sizeofNlMsgerr is the size of struct nlmsgerr: an error code and the header of the request.
const sizeofNlMsgerr = 4 + unix.SizeofNlMsghdr

// err returns the error in an NLMSG_ERROR or NLMSG_DONE message, or nil on success. It includes the
// kernel's extended error text, if there is any.
func (m message) err() error {
	code := int32(Uint32(m.data))
	if code == 0 {
		return nil
	}
	errno := unix.Errno(-code)
	const cappedWithAttrs = unix.NLM_F_ACK_TLVS | unix.NLM_F_CAPPED
	if m.kind == unix.NLMSG_ERROR && m.flags&cappedWithAttrs == cappedWithAttrs && len(m.data) > sizeofNlMsgerr {
		for kind, value := range Attributes(m.data[sizeofNlMsgerr:]) {
			if kind == nlmsgerrAttrMsg {
				return fmt.Errorf("%w (%s)", errno, unix.ByteSliceToString(value))
			}
		}
	}
	return errno
}

const nlmsgerrAttrMsg = 1 // NLMSGERR_ATTR_MSG in include/uapi/linux/netlink.h

// Attributes iterates over the types and values of the netlink attributes in b. The flags
// NLA_F_NESTED and NLA_F_NET_BYTEORDER are cleared from the types. Iteration stops at a malformed
// length.
func Attributes(b []byte) iter.Seq2[uint16, []byte] {
	return func(yield func(uint16, []byte) bool) {
		for len(b) >= unix.SizeofRtAttr {
			n := int(binary.NativeEndian.Uint16(b))
			if n < unix.SizeofRtAttr || n > len(b) {
				return
			}
			kind := binary.NativeEndian.Uint16(b[2:]) &^ (unix.NLA_F_NESTED | unix.NLA_F_NET_BYTEORDER)
			if !yield(kind, b[unix.SizeofRtAttr:n]) {
				return
			}
			b = b[min(align(n), len(b)):]
		}
	}
}

// NestedAttr returns the netlink attribute at the given path, or nil.
func NestedAttr(attrs []byte, path ...uint16) []byte {
	if len(path) == 0 {
		return attrs
	}
	for kind, value := range Attributes(attrs) {
		if kind == path[0] {
			return NestedAttr(value, path[1:]...)
		}
	}
	return nil
}

// Uint32 decodes a 32-bit integer in native byte order. It returns 0 if b is too short.
func Uint32(b []byte) uint32 {
	if len(b) < 4 {
		return 0
	}
	return binary.NativeEndian.Uint32(b)
}
