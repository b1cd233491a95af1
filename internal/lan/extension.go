package lan

import (
	"bytes"
	"encoding/binary"
	"slices"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/vipctl/hello"
)

// The loss meter and the burst test share the field hello.Hello.Extension. A lossFrame is attached
// to every hello. Loss test frames and burst frames are hellos without a sender. The LANMonitor of
// every version ignores those, so they do not count as periodic hellos.

// receiveExtension passes the extension of a frame to the algorithm that it belongs to.
func (p *Port) receiveExtension(at election.Instant, extension []byte) {
	if f, ok := decodeBurstFrame(extension); ok {
		p.burst.receiveFrame(at, f)
	} else if f, ok := decodeLossFrame(extension); ok {
		p.loss.receive(at, f)
		p.checkMissedHellos(at, f)
	}
}

// frameWithoutSender returns a frame that carries only an extension.
func (p *Port) frameWithoutSender(extension []byte) *hello.Hello {
	return &hello.Hello{Cluster: p.monitor.Cluster, Extension: extension}
}

// A lossFrame is encoded as follows. Trailing bytes are ignored.
//
//	offset  content
//	0       the sender's node tag
//	4       the sender's port ID
//	8       sequence number
//	12      number of suspects, at most maxSuspects
//	13      for each suspect, its port ID and one byte for its loss
const (
	lossHeaderLen = 13
	suspectLen    = 5
	maxSuspects   = 64
)

// A portID identifies one interface of one node. A node can have several on the same LAN.
type portID uint32

type lossFrame struct {
	node     hello.ShortID
	port     portID
	seq      uint32
	suspects []suspect
}

// A suspect is a port from which the sender of a frame has missed frames, and wants test frames.
type suspect struct {
	port    portID
	percent uint8 // zero until the loss is confirmed
}

func (f lossFrame) encode() []byte {
	b := make([]byte, 0, lossHeaderLen+suspectLen*len(f.suspects))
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

func decodeLossFrame(b []byte) (f lossFrame, ok bool) {
	if len(b) < lossHeaderLen {
		return f, false
	}
	count := int(b[lossHeaderLen-1])
	if count > maxSuspects || len(b) < lossHeaderLen+count*suspectLen {
		return f, false
	}
	f.node = hello.ShortID(binary.BigEndian.Uint32(b))
	f.port = portID(binary.BigEndian.Uint32(b[4:]))
	f.seq = binary.BigEndian.Uint32(b[8:])
	for i := range count {
		item := b[lossHeaderLen+i*suspectLen:]
		f.suspects = append(f.suspects, suspect{portID(binary.BigEndian.Uint32(item)), min(item[4], 100)})
	}
	return f, true
}

// A burstFrame is encoded as burstPrefix, the sender's tag, and the tags of the nodes that it has
// received from. A release without the burst test reads the zeros as the sender of a lossFrame, and
// ignores the frame because it knows no such node.
const (
	burstPrefix = "\x00\x00\x00\x00c"
	tagLen      = 4
)

type burstFrame struct {
	from     hello.ShortID
	received []hello.ShortID
}

func (f burstFrame) encode() []byte {
	b := binary.BigEndian.AppendUint32([]byte(burstPrefix), uint32(f.from))
	for _, node := range f.received[:min(len(f.received), hello.MaxPeers)] {
		b = binary.BigEndian.AppendUint32(b, uint32(node))
	}
	return b
}

func decodeBurstFrame(b []byte) (f burstFrame, ok bool) {
	tags, ok := bytes.CutPrefix(b, []byte(burstPrefix))
	if !ok || len(tags) == 0 || len(tags)%tagLen != 0 {
		return f, false
	}
	f.from = hello.ShortID(binary.BigEndian.Uint32(tags))
	for tag := range slices.Chunk(tags[tagLen:], tagLen) {
		f.received = append(f.received, hello.ShortID(binary.BigEndian.Uint32(tag)))
	}
	return f, true
}
