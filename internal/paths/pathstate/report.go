package pathstate

import (
	"encoding/binary"
	"fmt"

	"github.com/quorate/quorate/election"
)

// A Report tells a peer on which paths its datagrams fail to arrive, which the peer cannot observe
// if the fault affects only one direction, and on which networks the sender reaches a majority. Only
// nodes that announce a second address get reports.
//
// The fields are encoded in order, in big endian. Trailing bytes are ignored, so that later
// versions can add fields.
type Report struct {
	Stamp  election.Timestamp // the sender's lease clock, comparable with that in its renewals
	Echo   election.Timestamp // the newest timestamp that the sender has from the receiver
	Failed [2]bool            // by Path
	Query  bool               // the receiver is to reply with a Report

	// The fields below are indexed by Path.

	Received   [2]election.Instant // like Echo.At, for each path
	MajorityAt [2]election.Instant // the sender's Reach.MajorityAt, on the clock of Stamp
}

// Encode returns the payload of the datagram that carries r.
func (r Report) Encode() []byte {
	b, _ := binary.Append(nil, binary.BigEndian, r) // fails only for types of variable size
	return b
}

// DecodeReport is the inverse of Report.Encode.
func DecodeReport(payload []byte) (Report, error) {
	var r Report
	if _, err := binary.Decode(payload, binary.BigEndian, &r); err != nil {
		return Report{}, fmt.Errorf("decode a path report of %d bytes: %w", len(payload), err)
	}
	return r, nil
}
