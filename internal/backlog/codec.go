package backlog

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"io"

	"github.com/quorate/quorate/internal/raftentry"
)

// AppendTo appends the encoding of the entry to b. The witness stores entries in this format, and sends
// them in it.
func (e Entry) AppendTo(b []byte) []byte {
	b = binary.BigEndian.AppendUint64(appendPosition(b, e.Position), e.PrevTerm)
	return appendBytes(b, e.Sealed)
}

// DecodeEntry decodes the result of Entry.AppendTo. The entry shares no memory with b.
func DecodeEntry(b []byte) (Entry, error) {
	d := decoder{in: bytes.NewReader(b)}
	e := d.entry()
	return e, d.err
}

func appendPosition(b []byte, p raftentry.Position) []byte {
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(b, p.Term), p.Index)
}

func appendBytes(b, data []byte) []byte {
	return append(binary.BigEndian.AppendUint32(b, uint32(len(data))), data...)
}

// A decoder reads big-endian values. After the first error it reads nothing, and its results have no
// meaning.
type decoder struct {
	in  io.Reader
	err error
}

func (d *decoder) read(n int) []byte {
	b := make([]byte, n)
	if d.err == nil {
		_, d.err = io.ReadFull(d.in, b)
	}
	return b
}

func (d *decoder) uint64() uint64 { return binary.BigEndian.Uint64(d.read(8)) }

// bytes reads the result of appendBytes, which may have at most limit bytes.
func (d *decoder) bytes(limit int) []byte {
	n := binary.BigEndian.Uint32(d.read(4))
	if d.err == nil && uint64(n) > uint64(limit) {
		d.err = fmt.Errorf("a value has %d bytes, the maximum is %d", n, limit)
	}
	if d.err != nil || n == 0 {
		return nil
	}
	return d.read(int(n))
}

func (d *decoder) position() raftentry.Position {
	return raftentry.Position{Term: d.uint64(), Index: d.uint64()}
}

func (d *decoder) entry() Entry {
	return Entry{Position: d.position(), PrevTerm: d.uint64(), Sealed: d.bytes(MaxSize)}
}
