package lab

import (
	"cmp"
	"net/netip"
	"slices"
	"time"
)

// This file defines how outages and overlapping owners are measured. Every measure is a pure
// function of the probes' traces.
//
// A probe sends one request for the VIP per period. It stamps each reply with the kernel's receive
// time, so a slow reader does not affect the result. Requests rotate through 1,024 pairs of sender
// addresses, which the replies echo. A reply can therefore be matched to its request if it is less
// than 1,024 periods (five seconds) late. A reply proves only that its sender held the VIP at some
// instant between the sending of the request and the arrival of the reply. On an idle machine that
// interval is 30 µs. On an overloaded machine, intervals of 100 ms and reordered replies have been
// observed.
//
// The outage is the longest part of a window in which no reply arrived, where both ends of the
// window count as replies. It is never underestimated by more than one period.
//
// A sender is assumed to hold the VIP from one reply to the next if their requests are at most
// maxRunGap periods apart. Such a chain of replies proves ownership from its earliest arrival to
// its latest request. A handover and its reversal within that gap, such as two manual moves without
// a pause, is reported as two owners, so the measure errs towards false positives. Two senders held
// the VIP at the same time in any of these cases:
//
//   - Their proven intervals overlap.
//   - The whole interval from a request to one sender's reply lies within the other's proven
//     interval.
//   - Both replied to the same request within a millisecond.
//
// The last two cases count one period per request, so the total can be too long by one period at
// each end. A handover counts as no overlap, however fast it is, if the old owner's last reply
// precedes the first request that the new owner replied to.
//
// The measure misses an overlap that falls between two requests, an overlap in which all shared
// requests got late replies, and an owner whose replies form no chain. LongestProbeGap shows
// whether the probe itself paused.
//
// A false positive is also possible because a request reaches the hosts one after the other. If
// delivery is preempted between two hosts while a complete handover runs on another CPU, all within
// a millisecond, both hosts reply. This did not occur in 1,000 handovers on an idle machine, or in
// 2,000 on a machine with three busy loops per core.

// DefaultPeriod is the default interval between a probe's requests.
const DefaultPeriod = 5 * time.Millisecond

// maxRunGap is the maximum number of periods between consecutive replies of one run or chain.
const maxRunGap = 3

// MinTenure returns how long a test must leave the VIP with a new owner before the next handover,
// given the period of the probes. If the previous owner returns sooner, Overlaps can report two
// owners.
func MinTenure(period time.Duration) time.Duration { return (maxRunGap + 1) * period }

// maxPromptDelay is the longest delay at which two replies to the same request prove that there
// were two owners at once.
const maxPromptDelay = time.Millisecond

// A Reply is one reply for the VIP, as recorded by one observer.
type Reply struct {
	// MAC address that the sender reported; zero in a Client's trace.
	MAC  MAC     `json:"mac"`
	Host string  `json:"host,omitempty"` // name of the replying host
	At   Instant `json:"at"`             // arrival time; a kernel timestamp in a Probe's trace
	Seq  int     `json:"seq"`            // index of the request in the same Trace, or -1 if unknown
	Sent Instant `json:"sent"`           // time just before the request was sent; 0 if Seq is -1
}

// An identity distinguishes the senders of replies. It includes the host name because replies to a
// Client have no MAC address.
type identity struct {
	mac  MAC
	host string
}

func (r Reply) identity() identity { return identity{r.MAC, r.Host} }

// An Announcement is a gratuitous ARP or an unsolicited neighbour advertisement for the VIP.
type Announcement struct {
	MAC  MAC     `json:"mac"`
	Host string  `json:"host,omitempty"`
	At   Instant `json:"at"`
}

// A Trace holds everything that one observer recorded about one VIP.
type Trace struct {
	Observer      string         `json:"observer"`
	Target        netip.Addr     `json:"target"`
	Period        time.Duration  `json:"period"`
	Requests      []Instant      `json:"asked"`   // send times, in ascending order
	Replies       []Reply        `json:"answers"` // ordered by At
	Announcements []Announcement `json:"announcements"`
}

// Between returns the part of the trace in [from, to]. In the result, Reply.Seq still identifies a
// request but is no longer an index into Requests.
func (t Trace) Between(from, to Instant) Trace {
	out := t
	out.Requests = nil
	out.Replies = nil
	out.Announcements = nil
	for _, at := range t.Requests {
		if from <= at && at <= to {
			out.Requests = append(out.Requests, at)
		}
	}
	for _, a := range t.Replies {
		if from <= a.At && a.At <= to {
			out.Replies = append(out.Replies, a)
		}
	}
	for _, a := range t.Announcements {
		if from <= a.At && a.At <= to {
			out.Announcements = append(out.Announcements, a)
		}
	}
	return out
}

// HasReplySince reports whether the latest reply belongs to a request that was sent at or after
// since.
func (t Trace) HasReplySince(since Instant) bool {
	return len(t.Replies) > 0 && t.Replies[len(t.Replies)-1].Sent >= since
}

// A Span is a closed interval of time.
type Span struct {
	From Instant `json:"from"`
	To   Instant `json:"to"`
}

// Length returns To - From.
func (s Span) Length() time.Duration { return s.To.Sub(s.From) }

// Outage returns the longest part of [from, to] without a reply.
func Outage(replies []Reply, from, to Instant) Span {
	times := make([]Instant, 0, len(replies))
	for _, a := range replies {
		times = append(times, a.At)
	}
	return longestGap(times, from, to)
}

// LongestProbeGap returns the longest part of [from, to] in which the probe sent no request. An
// outage that is not much longer than this gap says little about the hosts.
func LongestProbeGap(t Trace, from, to Instant) Span { return longestGap(t.Requests, from, to) }

func longestGap(times []Instant, from, to Instant) Span {
	inside := []Instant{from}
	for _, at := range times {
		if from < at && at < to {
			inside = append(inside, at)
		}
	}
	slices.Sort(inside)
	inside = append(inside, to)
	var worst Span
	for i := 1; i < len(inside); i++ {
		if gap := (Span{inside[i-1], inside[i]}); gap.Length() > worst.Length() {
			worst = gap
		}
	}
	return worst
}

// A Run is a span in which one sender replied without interruption.
type Run struct {
	MAC  MAC
	Host string
	Span
	Replies int
}

// Runs groups replies into runs by sender and arrival time, and returns the runs ordered by start
// time. Runs show what an observer received and are meant for display.
func Runs(replies []Reply, period time.Duration) []Run {
	sorted := slices.Clone(replies)
	slices.SortStableFunc(sorted, func(a, b Reply) int { return cmp.Compare(a.At, b.At) })
	open := map[identity]*Run{}
	var all []*Run
	for _, a := range sorted {
		r := open[a.identity()]
		if r == nil || a.At.Sub(r.To) > maxRunGap*period {
			r = &Run{MAC: a.MAC, Host: a.Host, Span: Span{a.At, a.At}}
			open[a.identity()] = r
			all = append(all, r)
		}
		r.To = a.At
		r.Replies++
	}
	out := make([]Run, 0, len(all))
	for _, r := range all {
		out = append(out, *r)
	}
	return out
}

// Overlaps returns the spans in which two owners held the VIP at once, disjoint and in order. All
// traces must be for the same VIP, but may come from different observers. Replies that match no
// request are ignored.
func Overlaps(traces []Trace) []Span {
	var spans []Span
	var all []Reply
	period := DefaultPeriod
	for i, t := range traces {
		if i == 0 || t.Period > period {
			period = t.Period
		}
		all = append(all, t.Replies...)
		spans = append(spans, duplicateReplySpans(t)...)
	}
	chains := buildChains(all, period)
	for i, a := range chains {
		for _, b := range chains[i+1:] {
			if b.first > a.last {
				break // Chains are sorted by first request, so the rest start even later
			}
			if a.sender != b.sender {
				spans = append(spans, a.overlaps(b, period)...)
			}
		}
	}
	return union(spans)
}

// A chain is a sequence of one sender's replies to requests that are close together in time.
type chain struct {
	sender      identity
	replies     []Reply
	first, last Instant // first request and latest arrival; the chain proves nothing outside them
	proven      Span    // earliest arrival to latest request; empty if To < From
}

// buildChains groups replies into chains, ordered by their first request.
func buildChains(replies []Reply, period time.Duration) []*chain {
	sorted := slices.DeleteFunc(slices.Clone(replies), func(a Reply) bool { return a.Seq < 0 })
	slices.SortStableFunc(sorted, func(a, b Reply) int { return cmp.Compare(a.Sent, b.Sent) })
	open := map[identity]*chain{}
	var all []*chain
	for _, a := range sorted {
		c := open[a.identity()]
		if c == nil || a.Sent.Sub(c.proven.To) > maxRunGap*period {
			c = &chain{sender: a.identity(), first: a.Sent, last: a.At, proven: Span{a.At, a.Sent}}
			open[a.identity()] = c
			all = append(all, c)
		}
		c.replies = append(c.replies, a)
		c.last = max(c.last, a.At)
		c.proven = Span{min(c.proven.From, a.At), max(c.proven.To, a.Sent)}
	}
	return all
}

// overlaps returns the spans in which the senders of c and o both held the VIP.
func (c *chain) overlaps(o *chain, period time.Duration) []Span {
	var spans []Span
	if from, to := max(c.proven.From, o.proven.From), min(c.proven.To, o.proven.To); from < to {
		spans = append(spans, Span{from, to})
	}
	for _, pair := range [][2]*chain{{c, o}, {o, c}} {
		for _, a := range pair[1].replies {
			if pair[0].proven.From <= a.Sent && a.At <= pair[0].proven.To {
				spans = append(spans, Span{a.Sent, a.Sent.Add(period)})
			}
		}
	}
	return spans
}

// duplicateReplySpans returns a span of one period for each request that two senders replied to
// within maxPromptDelay.
func duplicateReplySpans(t Trace) []Span {
	prompt := map[int]identity{} // first prompt sender, by request
	var spans []Span
	for _, a := range t.Replies {
		if a.Seq < 0 || a.At.Sub(a.Sent) > maxPromptDelay {
			continue
		}
		if first, ok := prompt[a.Seq]; !ok {
			prompt[a.Seq] = a.identity()
		} else if first != a.identity() {
			spans = append(spans, Span{a.Sent, a.Sent.Add(t.Period)})
		}
	}
	return spans
}

// union merges overlapping and adjacent spans, so that no instant is counted twice.
func union(spans []Span) []Span {
	slices.SortFunc(spans, func(a, b Span) int { return cmp.Compare(a.From, b.From) })
	var out []Span
	for _, s := range spans {
		if n := len(out); n > 0 && s.From <= out[n-1].To {
			out[n-1].To = max(out[n-1].To, s.To)
			continue
		}
		out = append(out, s)
	}
	return out
}

// TotalLength returns the sum of the spans' lengths.
func TotalLength(spans []Span) time.Duration {
	var sum time.Duration
	for _, s := range spans {
		sum += s.Length()
	}
	return sum
}

// Owners returns the names of the hosts that replied in [from, to], in the order in which their
// runs started. Consecutive duplicates are removed.
func Owners(replies []Reply, from, to Instant) []string {
	inside := slices.DeleteFunc(slices.Clone(replies), func(a Reply) bool { return a.At < from || a.At > to })
	var out []string
	for _, r := range Runs(inside, DefaultPeriod) {
		if len(out) == 0 || out[len(out)-1] != r.Host {
			out = append(out, r.Host)
		}
	}
	return out
}
