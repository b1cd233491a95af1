package lab

import (
	"slices"
	"testing"
	"time"
)

var macA, macB, macC = MAC{0xa}, MAC{0xb}, MAC{0xc}

// makeTrace builds a trace with one request per word, sent every 5 ms starting at 1 s. Each letter
// is a reply from the host of that name: "a" arrives after 100 µs, and in "ab" host b replies 30 µs
// after a. A capital letter arrives after 6 ms, which is after the next request. "-" means no
// reply.
func makeTrace(words ...string) Trace {
	t := Trace{Observer: "judge", Period: DefaultPeriod}
	macs := map[rune]MAC{'a': macA, 'b': macB, 'c': macC, 'A': macA, 'B': macB}
	for n, w := range words {
		asked := Instant(time.Second).Add(time.Duration(n) * DefaultPeriod)
		t.Requests = append(t.Requests, asked)
		for i, r := range w {
			if r == '-' {
				continue
			}
			late := 100 * time.Microsecond
			if r < 'a' {
				late = 6 * time.Millisecond
				r += 'a' - 'A'
			}
			t.Replies = append(t.Replies, Reply{
				MAC: macs[r], Host: string(r), Seq: n, Sent: asked,
				At: asked.Add(late + time.Duration(i)*30*time.Microsecond),
			})
		}
	}
	slices.SortStableFunc(t.Replies, func(a, b Reply) int { return int(a.At - b.At) })
	return t
}

func TestOverlaps(t *testing.T) {
	for _, tt := range []struct {
		name  string
		words []string
		want  time.Duration
	}{
		{"one owner", []string{"a", "a", "a", "a"}, 0},
		{"no owner", []string{"-", "-"}, 0},
		{"handover with a gap", []string{"a", "a", "-", "-", "b", "b"}, 0},
		{"handover without a gap", []string{"a", "a", "b", "b"}, 0},
		{"slow handover and failback", []string{"a", "-", "-", "b", "-", "-", "a"}, 0},
		{"two replies to one request", []string{"a", "ab", "b"}, 5 * time.Millisecond},
		{"two replies to the only request", []string{"ab"}, 5 * time.Millisecond},
		{"a reply of b between two of a", []string{"a", "b", "a"}, 5 * time.Millisecond},
		{"flapping", []string{"a", "b", "a", "b"}, 10 * time.Millisecond},
		{"two owners for five requests", []string{"a", "ab", "ab", "ab", "ab", "ab", "b"}, 25 * time.Millisecond},
		{"two owners with brief loss", []string{"ab", "a", "-", "ab", "b"}, 20 * time.Millisecond},
		{"two separate overlaps", []string{"ab", "a", "a", "a", "a", "a", "ab"}, 10 * time.Millisecond},
		{"three owners count once", []string{"abc", "abc", "abc"}, 15 * time.Millisecond},
		// The reply of a was delayed and overtaken by that of b, so it is unknown when a sent it.
		{"one reply overtaken", []string{"a", "A", "b"}, 0},
		{"several replies overtaken", []string{"a", "A", "A", "A", "b", "b", "b"}, 0},
		{"two owners, one of them slow", []string{"Ab", "Ab", "Ab", "Ab", "Ab"}, 15 * time.Millisecond},
		{"two replies to one request, one late", []string{"aB", "-", "-"}, 0},
	} {
		t.Run(tt.name, func(t *testing.T) {
			got := Overlaps([]Trace{makeTrace(tt.words...)})
			// Hosts reply 30 µs apart, so the spans are not exact multiples of the period.
			if d := TotalLength(got).Round(time.Millisecond); d != tt.want {
				t.Errorf("Overlaps(%q) = %v with a total length of %v, want %v", tt.words, got, d, tt.want)
			}
		})
	}
}

// TestOverlapsAcrossObservers checks that the traces of two observers are combined. An owner that
// is partitioned together with one observer is visible only to that observer.
func TestOverlapsAcrossObservers(t *testing.T) {
	inside := makeTrace("a", "a", "a", "a", "a", "-", "-", "-")
	outside := makeTrace("-", "-", "b", "b", "b", "b", "b", "b")
	for i := range outside.Replies {
		outside.Replies[i].At += Instant(time.Millisecond)
	}
	got := TotalLength(Overlaps([]Trace{inside, outside}))
	if want := 15 * time.Millisecond; got != want {
		t.Errorf("the overlap in the traces of both observers = %v, want %v", got, want)
	}
	if d := TotalLength(Overlaps([]Trace{outside})); d != 0 {
		t.Errorf("the overlap in the trace of the outside observer alone = %v, want 0", d)
	}
}

// TestOverlapsForClients checks that two owners are detected from a client's replies, which have no
// MAC address.
func TestOverlapsForClients(t *testing.T) {
	tr := makeTrace("ab", "ab", "ab")
	for i, a := range tr.Replies {
		tr.Replies[i].MAC = MAC{}
		tr.Replies[i].Host = a.MAC.String()
	}
	if got, want := TotalLength(Overlaps([]Trace{tr})).Round(time.Millisecond), 15*time.Millisecond; got != want {
		t.Errorf("the overlap in a trace without MAC addresses = %v, want %v", got, want)
	}
}

func TestOverlapsWithoutHost(t *testing.T) {
	traces := []Trace{makeTrace("a", "ab", "b", "bc", "c")}
	for host, want := range map[string]time.Duration{"a": DefaultPeriod, "b": 0, "absent": 2 * DefaultPeriod} {
		if got := TotalLength(overlapsInEither(nil, withoutHost(traces, host))); got != want {
			t.Errorf("time with two owners without host %q = %v, want %v", host, got, want)
		}
	}
}

func TestOutage(t *testing.T) {
	tr := makeTrace("a", "a", "-", "-", "-", "b", "b", "-")
	from := tr.Requests[0]
	to := tr.Requests[7]
	got := Outage(tr.Replies, from, to)
	want := Span{tr.Replies[1].At, tr.Replies[2].At}
	if got != want {
		t.Errorf("Outage() with a gap between two owners = %v (%v), want %v (%v)",
			got, got.Length(), want, want.Length())
	}
	if got := Outage(nil, from, to); got != (Span{from, to}) {
		t.Errorf("Outage() without replies = %v, want the whole window %v", got, Span{from, to})
	}
	if got, want := Outage(tr.Replies[:2], from, to), (Span{tr.Replies[1].At, to}); got != want {
		t.Errorf("Outage() with no replies at the end of the window = %v, want %v", got, want)
	}
	if got := Owners(tr.Replies, from, to); !slices.Equal(got, []string{"a", "b"}) {
		t.Errorf("Owners() = %v, want [a b]", got)
	}
	tr.Requests = slices.Delete(tr.Requests, 2, 5)
	if got := LongestProbeGap(tr, from, to).Length(); got != 20*time.Millisecond {
		t.Errorf("LongestProbeGap() with three requests missing = %v, want 20ms", got)
	}
}

func TestRequestLog_match(t *testing.T) {
	var asked requestLog
	const ms, round = Instant(time.Millisecond), senderIDs
	for n := range 2*round + round/2 {
		asked.add(Instant(n) * ms)
	}
	for _, tt := range []struct {
		id   int
		at   Instant
		want int
		ok   bool
	}{
		{3, 3*ms + ms/2, 3, true},
		{3, (round+3)*ms - ms/10, 3, true},          // before the next request with the same ID
		{3, (round+3)*ms - ms/100, round + 3, true}, // within clockSlack of that request
		{31, 30 * ms, 0, false},
		{7, 3 * round * ms, 2*round + 7, true},
	} {
		got, ok := asked.match(tt.id, tt.at)
		if got != tt.want || ok != tt.ok {
			t.Errorf("requestLog.match(%d, %d) = %d, %v; want %d, %v", tt.id, tt.at, got, ok, tt.want, tt.ok)
		}
	}
}

func TestCreatorPID(t *testing.T) {
	for name, want := range map[string]int{
		"qlab-123-1-n1": 123,
		"qlab-x-1":      0,
		"other-1-2":     0,
		"qlab-7":        0,
		"qlab--3-x":     0,
	} {
		if got, ok := creatorPID(name); ok != (want != 0) || ok && got != want {
			t.Errorf("creatorPID(%q) = %d, %t; want %d, %t", name, got, ok, want, want != 0)
		}
	}
}
