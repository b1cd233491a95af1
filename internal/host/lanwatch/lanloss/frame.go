package lanloss

import (
	"encoding/binary"

	"github.com/quorate/quorate/vipctl/hello"
)

// A frame is encoded in hello.Hello.Extension as follows. Trailing bytes are ignored.
//
//	offset  content
//	0       the sender's node tag
//	4       the sender's port ID
//	8       sequence number
//	12      number of suspects, at most maxSuspects
//	13      for each suspect, its port ID and one byte for its loss
const (
	headerLen   = 13
	suspectLen  = 5
	maxSuspects = 64
)

// A PortID identifies one interface of one node. A node can have several on the same LAN.
type PortID uint32

type frame struct {
	node     hello.ShortID
	port     PortID
	seq      uint32
	suspects []suspect
}

// A suspect is a port from which the sender of a frame has missed frames, and wants test frames.
type suspect struct {
	port    PortID
	percent uint8 // zero until the loss is confirmed
}

func (f frame) encode() []byte {
	b := make([]byte, 0, headerLen+suspectLen*len(f.suspects))
	b = binary.BigEndian.AppendUint32(b, uint32(f.node))
	b = binary.BigEndian.AppendUint32(b, uint32(f.port))
	b = binary.BigEndian.AppendUint32(b, f.seq)
	b = append(b, byte(len(f.suspects)))
	for _, s := range f.suspects {
		b = binary.BigEndian.AppendUint32(b, uint32(s.port))
		b = append(b, s.percent)
	}
	return b
}

func decode(b []byte) (f frame, ok bool) {
	if len(b) < headerLen {
		return f, false
	}
	count := int(b[headerLen-1])
	if count > maxSuspects || len(b) < headerLen+count*suspectLen {
		return f, false
	}
	f.node = hello.ShortID(binary.BigEndian.Uint32(b))
	f.port = PortID(binary.BigEndian.Uint32(b[4:]))
	f.seq = binary.BigEndian.Uint32(b[8:])
	for i := range count {
		item := b[headerLen+i*suspectLen:]
		f.suspects = append(f.suspects, suspect{PortID(binary.BigEndian.Uint32(item)), min(item[4], 100)})
	}
	return f, true
}
