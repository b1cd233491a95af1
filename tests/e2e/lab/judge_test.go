package lab

import (
	"slices"
	"testing"
	"time"
)

var macA, macB, macC = MAC{0xa}, MAC{0xb}, MAC{0xc}

// script makes a trace out of one word for each question, asked every 5 ms from 1 s on:
// "-" nobody answers, "a" host a after 100 µs, "ab" both, b 30 µs after a; a capital
// letter answers 6 ms late, that is after the next question.
func script(words ...string) Trace {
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
		{"nobody", []string{"-", "-"}, 0},
		{"hand-over with a gap", []string{"a", "a", "-", "-", "b", "b"}, 0},
		{"hand-over without a gap", []string{"a", "a", "b", "b"}, 0},
		{"there and back, slowly", []string{"a", "-", "-", "b", "-", "-", "a"}, 0},
		{"one question, two answers", []string{"a", "ab", "b"}, 5 * time.Millisecond},
		{"one question, two answers, nothing else", []string{"ab"}, 5 * time.Millisecond},
		{"one of b's between two of a's", []string{"a", "b", "a"}, 5 * time.Millisecond},
		{"flapping", []string{"a", "b", "a", "b"}, 10 * time.Millisecond},
		{"both for five questions", []string{"a", "ab", "ab", "ab", "ab", "ab", "b"}, 25 * time.Millisecond},
		{"both, with losses of fewer than a run", []string{"ab", "a", "-", "ab", "b"}, 20 * time.Millisecond},
		{"twice", []string{"ab", "a", "a", "a", "a", "a", "ab"}, 10 * time.Millisecond},
		{"three owners count once", []string{"abc", "abc", "abc"}, 15 * time.Millisecond},
		// a's answer was held up somewhere and overtaken by b's: when a gave it is unknown.
		{"an answer overtaken", []string{"a", "A", "b"}, 0},
		{"answers overtaken", []string{"a", "A", "A", "A", "b", "b", "b"}, 0},
		{"two owners, one of them slow", []string{"Ab", "Ab", "Ab", "Ab", "Ab"}, 15 * time.Millisecond},
		{"one question, one of two answers late", []string{"aB", "-", "-"}, 0},
	} {
		t.Run(tt.name, func(t *testing.T) {
			got := Overlaps([]Trace{script(tt.words...)})
			// Hosts answer 30 µs apart, so spans begin and end that much beside a period.
			if d := TotalLength(got).Round(time.Millisecond); d != tt.want {
				t.Errorf("Overlaps(%v) = %v, together %v; want %v", tt.words, got, d, tt.want)
			}
		})
	}
}

// TestOverlapsAcrossObservers checks that the traces of two observers are combined. An owner that
// is partitioned together with one observer is visible only to that observer.
func TestOverlapsAcrossObservers(t *testing.T) {
	inside := script("a", "a", "a", "a", "a", "-", "-", "-")
	outside := script("-", "-", "b", "b", "b", "b", "b", "b")
	for i := range outside.Replies {
		outside.Replies[i].At += Instant(time.Millisecond)
	}
	got := TotalLength(Overlaps([]Trace{inside, outside}))
	if want := 15 * time.Millisecond; got != want {
		t.Errorf("two observers: %v with two owners, want %v", got, want)
	}
	if d := TotalLength(Overlaps([]Trace{outside})); d != 0 {
		t.Errorf("one observer alone: %v with two owners, want 0", d)
	}
}

// TestOverlapsForClients checks that two owners are detected from a client's replies, which have no
// MAC address.
func TestOverlapsForClients(t *testing.T) {
	tr := script("ab", "ab", "ab")
	for i, a := range tr.Replies {
		tr.Replies[i].MAC, tr.Replies[i].Host = MAC{}, a.MAC.String()
	}
	if got, want := TotalLength(Overlaps([]Trace{tr})).Round(time.Millisecond), 15*time.Millisecond; got != want {
		t.Errorf("%v with two owners, want %v", got, want)
	}
}

func TestOutage(t *testing.T) {
	tr := script("a", "a", "-", "-", "-", "b", "b", "-")
	from, to := tr.Requests[0], tr.Requests[7]
	got := Outage(tr.Replies, from, to)
	want := Span{tr.Replies[1].At, tr.Replies[2].At}
	if got != want {
		t.Errorf("Outage = %v (%v), want %v (%v)", got, got.Length(), want, want.Length())
	}
	if got := Outage(nil, from, to); got != (Span{from, to}) {
		t.Errorf("Outage without answers = %v, want the whole window", got)
	}
	if got := Outage(tr.Replies[:2], from, to); got != (Span{tr.Replies[1].At, to}) {
		t.Errorf("Outage that lasts to the end = %v", got)
	}
	if got := Owners(tr.Replies, from, to); !slices.Equal(got, []string{"a", "b"}) {
		t.Errorf("Owners = %v", got)
	}
	tr.Requests = slices.Delete(tr.Requests, 2, 5)
	if got := LongestProbeGap(tr, from, to).Length(); got != 20*time.Millisecond {
		t.Errorf("Blind = %v, want 20ms", got)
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
		{3, (round+3)*ms - ms/10, 3, true},          // the next question with the same id was not asked yet
		{3, (round+3)*ms - ms/100, round + 3, true}, // a clock reading's width before it
		{31, 30 * ms, 0, false},
		{7, 3 * round * ms, 2*round + 7, true},
	} {
		got, ok := asked.match(tt.id, tt.at)
		if got != tt.want || ok != tt.ok {
			t.Errorf("find(id %d, at %d) = %d, %v; want %d, %v", tt.id, tt.at, got, ok, tt.want, tt.ok)
		}
	}
}

func TestCreatorPID(t *testing.T) {
	for name, want := range map[string]int{"qlab-123-1-n1": 123, "qlab-x-1": 0, "other-1-2": 0, "qlab-7": 0,
		"qlab--3-x": 0} {
		if got, ok := creatorPID(name); ok != (want != 0) || ok && got != want {
			t.Errorf("maker(%q) = %d, %v; want %d", name, got, ok, want)
		}
	}
}
