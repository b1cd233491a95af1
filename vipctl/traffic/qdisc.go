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

// What follows reads the kernel's descriptions of queueing disciplines and their classes, as far as they bound how long a frame
// waits. The netlink library does not know the limits of fifos, nor cake.

// sizeofTcMsg is the size of struct tcmsg, which has the family, device, handle, parent and info.
const sizeofTcMsg = 20

// Attributes, by include/uapi/linux/rtnetlink.h and gen_stats.h.
const (
	tcaKind, tcaOptions, tcaStats2, tcaDumpInvisible = 1, 2, 7, 10
	statsBasic, statsQueue                           = 1, 3
)

// queueOf reads one entry of a list of disciplines or classes. It returns false for an entry that is neither, or that holds no
// frames on their way out.
func queueOf(entry []byte, class bool) (device int, q vipctl.Queue, ok bool) {
	q.Class = class
	if len(entry) < sizeofTcMsg {
		return 0, q, false
	}
	device, q.Handle, q.Parent = int(int32(rtnetlink.Uint32(entry[4:]))), rtnetlink.Uint32(entry[8:]), rtnetlink.Uint32(entry[12:])
	var options []byte
	for kind, value := range rtnetlink.Attributes(entry[sizeofTcMsg:]) {
		switch kind {
		case tcaKind:
			q.Kind = unix.ByteSliceToString(value)
		case tcaOptions:
			options = value
		case tcaStats2:
			q.QueueState = stateOf(value)
		}
	}
	if q.Kind == "" || q.Kind == "ingress" || q.Kind == "clsact" {
		return 0, q, false
	}
	if q.Class {
		classLimits(&q, options)
	} else {
		limits(&q, options)
	}
	return device, q, true
}

func stateOf(stats []byte) (s vipctl.QueueState) {
	for kind, value := range rtnetlink.Attributes(stats) {
		switch kind {
		case statsBasic:
			s.Sent = uint64Of(value)
		case statsQueue:
			s.Frames, s.Waiting = rtnetlink.Uint32(value), word(value, 4)
		}
	}
	return s
}

// limits reads the options of a discipline, by include/uapi/linux/pkt_sched.h.
func limits(q *vipctl.Queue, b []byte) {
	switch q.Kind {
	case "bfifo":
		q.Bytes = word(b, 0)
	case "pfifo", "pfifo_head_drop":
		q.Packets = word(b, 0)
	case "sfq":
		q.Packets = word(b, 8)
	case "netem":
		netemLimits(q, b)
	}
	for kind, value := range rtnetlink.Attributes(b) {
		limit := word(value, 0)
		switch (option{q.Kind, kind}) {
		case option{"tbf", 1}: // rate, peak rate, limit
			q.Rate, q.Bytes = max(q.Rate, word(value, rateAt)), word(value, 2*sizeofRate)
		case option{"tbf", 4}:
			q.Rate = uint64Of(value)
		case option{"red", 1}, option{"fq_codel", 9}:
			q.Bytes = limit
		case option{"codel", 2}, option{"pie", 2}, option{"fq_codel", 2}, option{"fq_pie", 1}, option{"fq", 1}:
			q.Packets = limit
		case option{"fq", 7}:
			if limit != math.MaxUint32 { // of each flow
				q.Rate = limit
			}
		}
	}
	if q.Kind == "cake" {
		cakeLimits(q, b)
	}
}

// An option is an attribute of one kind of discipline.
type option struct {
	kind string
	attr uint16
}

// A rate in bytes for each second stands at the end of struct tc_ratespec.
const sizeofRate, rateAt = 12, 8

// classLimits reads which rate a class is sure to get. It may get more.
func classLimits(q *vipctl.Queue, b []byte) {
	var promised, shared uint64
	for kind, value := range rtnetlink.Attributes(b) {
		switch (option{q.Kind, kind}) {
		case option{"htb", 1}:
			promised = max(promised, word(value, rateAt))
		case option{"htb", 6}:
			promised = uint64Of(value)
		case option{"hfsc", 1}: // the rate at the end of the curve
			promised = word(value, 8)
		case option{"hfsc", 2}, option{"hfsc", 3}:
			if r := word(value, 8); r > 0 && (shared == 0 || r < shared) {
				shared = r
			}
		}
	}
	q.Rate = cmp.Or(promised, shared)
}

// netemLimits reads struct tc_netem_qopt, which counts in ticks of 64 ns, and the attributes that follow it.
func netemLimits(q *vipctl.Queue, b []byte) {
	const size, tick = 24, 64
	delay, jitter := word(b, 0)*tick, word(b, 20)*tick
	q.Packets = word(b, 4)
	for kind, value := range rtnetlink.Attributes(from(b, size)) {
		switch kind {
		case 6:
			q.Rate = max(q.Rate, word(value, 0))
		case 8:
			q.Rate = uint64Of(value)
		case 10:
			delay = uint64Of(value)
		case 11:
			jitter = uint64Of(value)
		}
	}
	// Its tables of distributions end at four times the jitter.
	const longest = uint64(time.Hour)
	q.Delay = time.Duration(min(delay, longest) + 4*min(jitter, longest))
}

// cakeLimits computes how much memory cake may use if no limit was set, in the same way as cake does. A frame takes more memory
// than it has bytes.
func cakeLimits(q *vipctl.Queue, b []byte) {
	const least, trip = 4 << 20, 100_000 // bytes; µs
	roundTrip := uint64(trip)
	for kind, value := range rtnetlink.Attributes(b) {
		switch kind {
		case 2:
			q.Rate = uint64Of(value)
		case 7:
			roundTrip = word(value, 0)
		case 10:
			q.Bytes = word(value, 0)
		}
	}
	if q.Bytes == 0 {
		perSecond := min(q.Rate, math.MaxUint32) * 4
		q.Bytes = max(least, perSecond/1_000_000*min(roundTrip, math.MaxUint32))
	}
}

// from returns what follows the first n bytes, if there is anything.
func from(b []byte, n int) []byte { return b[min(n, len(b)):] }

// word reads the number of 32 bits that follows the first n bytes. It is 0 if that is cut off.
func word(b []byte, n int) uint64 { return uint64(rtnetlink.Uint32(from(b, n))) }

func uint64Of(b []byte) uint64 {
	if len(b) < 8 {
		return 0
	}
	return binary.NativeEndian.Uint64(b)
}
