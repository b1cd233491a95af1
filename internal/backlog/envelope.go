//lint:file-ignore SA1019 The envelope uses the field Leader because it is deprecated: no witness reads it.

package backlog

import (
	"bytes"
	"encoding/binary"

	"github.com/hashicorp/raft"

	"github.com/quorate/quorate/internal/raftentry"
)

// The sealed entries and the witness's status travel in fields of Raft's own messages that
// hashicorp/raft ignores, as do hosts that store no backlog. Those fields otherwise hold an
// address, which never begins like magic.
const magic = "\x00QB1"

// An Envelope accompanies a leader's AppendEntries request to the witness.
type Envelope struct {
	Floor   uint64  // see Backlog.Floor; zero if the leader does not know
	Entries []Entry // one for each entry of the request
}

// UnsealedEntries returns the entries of a request without their sealed data.
func UnsealedEntries(a *raft.AppendEntriesRequest) []Entry {
	entries := make([]Entry, len(a.Entries))
	prevTerm := a.PrevLogTerm
	for i, e := range a.Entries {
		entries[i] = Entry{Position: raftentry.Position{Term: e.Term, Index: e.Index}, PrevTerm: prevTerm}
		prevTerm = e.Term
	}
	return entries
}

// AttachTo returns a copy of the request with the envelope in its deprecated field Leader.
func (e Envelope) AttachTo(a *raft.AppendEntriesRequest) *raft.AppendEntriesRequest {
	out := *a
	out.Leader = binary.BigEndian.AppendUint64([]byte(magic), e.Floor)
	for _, entry := range e.Entries {
		out.Leader = appendBytes(out.Leader, entry.Sealed)
	}
	return &out
}

// EnvelopeOf returns the envelope of a request. If there is none, or it is malformed, the result is false
// and has only unsealed entries.
func EnvelopeOf(a *raft.AppendEntriesRequest) (_ Envelope, ok bool) {
	body, ok := bytes.CutPrefix(a.Leader, []byte(magic))
	if !ok {
		return Envelope{Entries: UnsealedEntries(a)}, false
	}
	d := decoder{in: bytes.NewReader(body)}
	e := Envelope{Floor: d.uint64(), Entries: UnsealedEntries(a)}
	for i := range e.Entries {
		e.Entries[i].Sealed = d.bytes(min(len(body), MaxSize))
	}
	if d.err != nil {
		return Envelope{Entries: UnsealedEntries(a)}, false
	}
	return e, true
}

// A Status describes the backlog on the witness's disk.
type Status struct {
	// Complete means that any host can catch up far enough to get the witness's vote.
	Complete bool
	// WantsSnapshot means that the backlog is incomplete or large, and that a snapshot would help.
	WantsSnapshot bool
}

// The bits of an encoded Status.
const (
	flagComplete = 1 << iota
	flagWantsSnapshot
)

func (s Status) flags() (flags byte) {
	if s.Complete {
		flags |= flagComplete
	}
	if s.WantsSnapshot {
		flags |= flagWantsSnapshot
	}
	return flags
}

func statusFromFlags(flags byte) Status {
	return Status{Complete: flags&flagComplete != 0, WantsSnapshot: flags&flagWantsSnapshot != 0}
}

// SetIn stores the status in the address field of a response, which no leader reads otherwise.
func (s Status) SetIn(r *raft.AppendEntriesResponse) { r.Addr = append([]byte(magic), s.flags()) }

// StatusOf returns the status in a response. It is zero if the witness keeps no backlog.
func StatusOf(r *raft.AppendEntriesResponse) Status {
	body, ok := bytes.CutPrefix(r.Addr, []byte(magic))
	if !ok || len(body) == 0 {
		return Status{}
	}
	return statusFromFlags(body[0])
}
