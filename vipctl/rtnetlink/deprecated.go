package rtnetlink

import (
	"time"

	"golang.org/x/net/bpf"
)

// The declarations below forward the names of release 9e9ceb67 to their replacements.

// Deprecated: use [ReplyTimeout].
const AnswerTime = ReplyTimeout

// Deprecated: use [GrowReceiveBuffer].
func GiveRoom(fd int) error { return GrowReceiveBuffer(fd) }

// Deprecated: use [IgnoreManagedAddresses].
func WithoutOurs() []bpf.Instruction { return IgnoreManagedAddresses() }

// Deprecated: use [DumpRequest].
func List(kind uint16, body []byte) *Batch { return DumpRequest(kind, body) }

// Deprecated: use [Conn.Dump].
func (c *Conn) Ask(list *Batch, deadline time.Time, fn func(entry []byte)) error {
	return c.Dump(list, deadline, fn)
}

// Deprecated: use [Subscriber].
type Follower = Subscriber

// Deprecated: use [AttachSocketFilter].
func Attach(fd int, program []bpf.Instruction) error { return AttachSocketFilter(fd, program) }

// Deprecated: use [ProtocolMark].
const Mark = ProtocolMark
