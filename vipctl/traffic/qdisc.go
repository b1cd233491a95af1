package traffic

import (
	"cmp"
	"encoding/binary"
	"math"
	"time"

	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/vipctl"
	"github.com/quorate/quorate/vipctl/rtnetlink"
)

// This file parses the kernel's descriptions of queueing disciplines (qdiscs) and their classes, as
// far as needed to bound the queueing delay. vishvananda/netlink does not parse the limits of FIFO
// qdiscs or of cake.

// sizeofTcMsg is the size of struct tcmsg: family, interface index, handle, parent and info.
const sizeofTcMsg = 20

// Attribute types from include/uapi/linux/rtnetlink.h and gen_stats.h.
const (
	tcaKind, tcaOptions, tcaStats2, tcaDumpInvisible = 1, 2, 7, 10
	statsBasic, statsQueue                           = 1, 3
)

// parseQueue parses one entry of a qdisc or class dump. ok is false if the entry is malformed or
// does not queue outgoing frames (ingress and clsact).
func parseQueue(entry []byte, class bool) (device int, q vipctl.Queue, ok bool) {
	q.Class = class
	if len(entry) < sizeofTcMsg {
		return 0, q, false
	}
	device = int(int32(rtnetlink.Uint32(entry[4:])))
	q.Handle = rtnetlink.Uint32(entry[8:])
	q.Parent = rtnetlink.Uint32(entry[12:])
	var options []byte
	for kind, value := range rtnetlink.Attributes(entry[sizeofTcMsg:]) {
		switch kind {
		case tcaKind:
			q.Kind = unix.ByteSliceToString(value)
		case tcaOptions:
			options = value
		case tcaStats2:
			q.QueueState = parseQueueState(value)
		}
	}
	if q.Kind == "" || isFilterOnly(q.Kind) {
		return 0, q, false
	}
	if q.Class {
		parseClassLimits(&q, options)
	} else {
		parseQdiscLimits(&q, options)
	}
	return device, q, true
}

// isFilterOnly reports whether a kind of qdisc holds filters and no frames.
func isFilterOnly(kind string) bool { return kind == "ingress" || kind == "clsact" }

func parseQueueState(stats []byte) (s vipctl.QueueState) {
	for kind, value := range rtnetlink.Attributes(stats) {
		switch kind {
		case statsBasic:
			s.Sent = parseUint64(value)
		case statsQueue:
			s.Frames = rtnetlink.Uint32(value)
			s.Waiting = uint32At(value, 4)
		}
	}
	return s
}

// parseQdiscLimits parses the options of a qdisc, as defined in include/uapi/linux/pkt_sched.h.
func parseQdiscLimits(q *vipctl.Queue, b []byte) {
	switch q.Kind {
	case "bfifo":
		q.Bytes = uint32At(b, 0)
	case "pfifo", "pfifo_head_drop":
		q.Packets = uint32At(b, 0)
	case "sfq":
		q.Packets = uint32At(b, 8)
	case "netem":
		parseNetemLimits(q, b)
	}
	for kind, value := range rtnetlink.Attributes(b) {
		limit := uint32At(value, 0)
		switch (qdiscOption{q.Kind, kind}) {
		case qdiscOption{"tbf", 1}:
			// TCA_TBF_PARMS, which starts with the rate, peak rate and byte limit.
			q.Rate = max(q.Rate, uint32At(value, rateOffset))
			q.Bytes = uint32At(value, 2*sizeofRate)
		case qdiscOption{"tbf", 4}:
			q.Rate = parseUint64(value)
		case qdiscOption{"red", 1}, qdiscOption{"fq_codel", 9}:
			q.Bytes = limit
		case qdiscOption{"codel", 2}, qdiscOption{"pie", 2}, qdiscOption{"fq_codel", 2}, qdiscOption{"fq_pie", 1},
			qdiscOption{"fq", 1}:
			q.Packets = limit
		case qdiscOption{"fq", 7}:
			if limit != math.MaxUint32 { // maximum rate per flow
				q.Rate = limit
			}
		}
	}
	if q.Kind == "cake" {
		parseCakeLimits(q, b)
	}
}

// A qdiscOption identifies an attribute of one kind of qdisc.
type qdiscOption struct {
	kind string
	attr uint16
}

// The size of struct tc_ratespec and the offset of its last field, the rate in bytes per second.
const sizeofRate, rateOffset = 12, 8

// parseClassLimits parses the guaranteed rate of a class. The class may send faster.
func parseClassLimits(q *vipctl.Queue, b []byte) {
	var guaranteed, shared uint64
	for kind, value := range rtnetlink.Attributes(b) {
		switch (qdiscOption{q.Kind, kind}) {
		case qdiscOption{"htb", 1}:
			guaranteed = max(guaranteed, uint32At(value, rateOffset))
		case qdiscOption{"htb", 6}:
			guaranteed = parseUint64(value)
		case qdiscOption{"hfsc", 1}:
			// Real-time service curve; its final slope (m2) is the guaranteed rate.
			guaranteed = uint32At(value, 8)
		case qdiscOption{"hfsc", 2}, qdiscOption{"hfsc", 3}:
			if r := uint32At(value, 8); r > 0 && (shared == 0 || r < shared) {
				shared = r
			}
		}
	}
	q.Rate = cmp.Or(guaranteed, shared)
}

// parseNetemLimits parses struct tc_netem_qopt, whose times are in ticks of 64 ns, and the
// attributes that follow it.
func parseNetemLimits(q *vipctl.Queue, b []byte) {
	const size, tick = 24, 64
	delay := uint32At(b, 0) * tick
	jitter := uint32At(b, 20) * tick
	q.Packets = uint32At(b, 4)
	for kind, value := range rtnetlink.Attributes(skipBytes(b, size)) {
		switch kind {
		case 6:
			q.Rate = max(q.Rate, uint32At(value, 0))
		case 8:
			q.Rate = parseUint64(value)
		case 10:
			delay = parseUint64(value)
		case 11:
			jitter = parseUint64(value)
		}
	}
	// The longest delay is the base delay plus four times the jitter, which is as far as netem's
	// delay distribution tables extend. Each of the two values is capped at maxDelay.
	const maxDelay = uint64(time.Hour)
	q.Delay = time.Duration(min(delay, maxDelay) + 4*min(jitter, maxDelay))
}

// parseCakeLimits parses the rate and memory limit of cake. If no limit is set, it computes the
// default in the same way as cake. The memory limit is an upper bound on the queued bytes, because
// a frame uses more memory than its length.
func parseCakeLimits(q *vipctl.Queue, b []byte) {
	const minMemory, defaultRTT = 4 << 20, 100_000 // in bytes and microseconds, respectively
	roundTrip := uint64(defaultRTT)
	for kind, value := range rtnetlink.Attributes(b) {
		switch kind {
		case 2:
			q.Rate = parseUint64(value)
		case 7:
			roundTrip = uint32At(value, 0)
		case 10:
			q.Bytes = uint32At(value, 0)
		}
	}
	if q.Bytes == 0 {
		perSecond := min(q.Rate, math.MaxUint32) * 4
		q.Bytes = max(minMemory, perSecond/1_000_000*min(roundTrip, math.MaxUint32))
	}
}

// skipBytes returns b without its first n bytes, or an empty slice if b is shorter.
func skipBytes(b []byte, n int) []byte { return b[min(n, len(b)):] }

// uint32At returns the native-endian 32-bit integer at offset n, or 0 if b is too short.
func uint32At(b []byte, n int) uint64 { return uint64(rtnetlink.Uint32(skipBytes(b, n))) }

func parseUint64(b []byte) uint64 {
	if len(b) < 8 {
		return 0
	}
	return binary.NativeEndian.Uint64(b)
}
