// Package rtnetlink is a small netlink client for the cases in which github.com/vishvananda/netlink
// is too slow or reports too little. [Conn.Run] sends a [Batch] of many requests with few system
// calls, [Conn.Dump] streams a large dump entry by entry, and [Subscriber] subscribes to
// notifications and recovers when some are lost.
//
// This package exists for quorate's own use. It is not meant for other programs.
package rtnetlink

import (
	"encoding/binary"

	"golang.org/x/sys/unix"
)

// A Batch is a sequence of netlink requests that is sent to the kernel with few system calls. The
// zero value is an empty batch.
//
// Requests are encoded directly because vishvananda/netlink has no batching and allocates for each
// attribute, which is too costly for a thousand address renewals every few seconds.
type Batch struct {
	buf    []byte
	starts []int // offset of each request in buf
}

// DumpRequest returns a dump request for Conn.Dump, with body as in Add. The caller may add
// attributes by which the kernel filters the dump.
func DumpRequest(kind uint16, body []byte) *Batch {
	b := &Batch{}
	b.Add(kind, unix.NLM_F_DUMP, body)
	return b
}

// Add starts a new request of the message type kind. body is the fixed-size part between the
// netlink header and the attributes.
func (b *Batch) Add(kind, flags uint16, body []byte) {
	b.starts = append(b.starts, len(b.buf))
	b.buf = binary.NativeEndian.AppendUint32(b.buf, 0) // length; see updateLength
	b.buf = binary.NativeEndian.AppendUint16(b.buf, kind)
	b.buf = binary.NativeEndian.AppendUint16(b.buf, flags|unix.NLM_F_REQUEST)
	b.buf = append(b.buf, make([]byte, 8)...) // sequence number (set when sending) and port ID
	b.buf = append(b.buf, body...)
	b.updateLength()
}

// Attr appends an attribute to the last request.
func (b *Batch) Attr(kind uint16, value []byte) {
	b.buf = binary.NativeEndian.AppendUint16(b.buf, uint16(unix.SizeofRtAttr+len(value)))
	b.buf = binary.NativeEndian.AppendUint16(b.buf, kind)
	b.buf = append(b.buf, value...)
	for len(b.buf)%unix.NLMSG_ALIGNTO != 0 {
		b.buf = append(b.buf, 0)
	}
	b.updateLength()
}

// Attr32 appends a 32-bit attribute in native byte order to the last request.
func (b *Batch) Attr32(kind uint16, value uint32) {
	b.Attr(kind, binary.NativeEndian.AppendUint32(nil, value))
}

func (b *Batch) updateLength() {
	start := b.starts[len(b.starts)-1]
	binary.NativeEndian.PutUint32(b.buf[start:], uint32(len(b.buf)-start))
}

// requestAck asks the kernel to acknowledge request i even if the request succeeds.
func (b *Batch) requestAck(i int) {
	flags := b.buf[b.starts[i]+6:]
	binary.NativeEndian.PutUint16(flags, binary.NativeEndian.Uint16(flags)|unix.NLM_F_ACK)
}

// Len returns the number of requests in the batch.
func (b *Batch) Len() int { return len(b.starts) }

// slice returns the encoded requests i to j-1.
func (b *Batch) slice(i, j int) []byte {
	if j == b.Len() {
		return b.buf[b.starts[i]:]
	}
	return b.buf[b.starts[i]:b.starts[j]]
}
