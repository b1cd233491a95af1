// Package rtnetlink talks to the kernel by netlink where the library is too slow or says too little: many requests in
// one system call, long lists entry by entry, and news that does not stop when some of it was lost.
package rtnetlink

import (
	"encoding/binary"

	"golang.org/x/sys/unix"
)

// A Batch is a row of netlink requests, to be handed to the kernel with few system
// calls. It is written by hand rather than by the netlink library, which has no
// batches and allocates for each attribute: a thousand renewals are a matter of
// each few seconds.
type Batch struct {
	buf    []byte
	starts []int // of each request in buf
}

// List returns the request for a list; body is as in Add. It may be given attributes, by which the kernel chooses.
func List(kind uint16, body []byte) *Batch {
	b := &Batch{}
	b.Add(kind, unix.NLM_F_DUMP, body)
	return b
}

// Add begins a request; body is what comes between the header and the attributes.
func (b *Batch) Add(kind, flags uint16, body []byte) {
	b.starts = append(b.starts, len(b.buf))
	b.buf = binary.NativeEndian.AppendUint32(b.buf, 0) // the length, see Attr
	b.buf = binary.NativeEndian.AppendUint16(b.buf, kind)
	b.buf = binary.NativeEndian.AppendUint16(b.buf, flags|unix.NLM_F_REQUEST)
	b.buf = append(b.buf, make([]byte, 8)...) // sequence number, and the sender, which the kernel knows
	b.buf = append(b.buf, body...)
	b.updateLength()
}

// Attr adds an attribute to the last request.
func (b *Batch) Attr(kind uint16, value []byte) {
	b.buf = binary.NativeEndian.AppendUint16(b.buf, uint16(unix.SizeofRtAttr+len(value)))
	b.buf = binary.NativeEndian.AppendUint16(b.buf, kind)
	b.buf = append(b.buf, value...)
	for len(b.buf)%unix.NLMSG_ALIGNTO != 0 {
		b.buf = append(b.buf, 0)
	}
	b.updateLength()
}

// Attr32 adds an attribute that is a number.
func (b *Batch) Attr32(kind uint16, value uint32) {
	b.Attr(kind, binary.NativeEndian.AppendUint32(nil, value))
}

func (b *Batch) updateLength() {
	start := b.starts[len(b.starts)-1]
	binary.NativeEndian.PutUint32(b.buf[start:], uint32(len(b.buf)-start))
}

// Len returns how many requests there are.
func (b *Batch) Len() int { return len(b.starts) }

// from returns requests i to j-1.
func (b *Batch) slice(i, j int) []byte {
	if j == b.Len() {
		return b.buf[b.starts[i]:]
	}
	return b.buf[b.starts[i]:b.starts[j]]
}
