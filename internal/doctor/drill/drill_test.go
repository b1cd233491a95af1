package drill

import (
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
)

const (
	one = "02:00:00:00:00:01"
	two = "02:00:00:00:00:02"
)

// A stretch is a time in which a host answers each question after 100 µs.
type stretch struct {
	mac      string
	from, to int // milliseconds
}

// observed returns the record of an observer that asks every 5 ms until end, except during a pause.
func observed(end int, pause [2]int, answers ...stretch) (r Record) {
	for at := 0; at <= end; at += 5 {
		if pause[0] < at && at < pause[1] {
			continue
		}
		r.Requests = append(r.Requests, time.Duration(at)*time.Millisecond)
		for _, s := range answers {
			if s.from <= at && at <= s.to {
				r.Replies = append(r.Replies, Reply{time.Duration(at)*time.Millisecond + 100*time.Microsecond, s.mac})
			}
		}
	}
	return r
}

func TestAnalyze(t *testing.T) {
	for _, tc := range []struct {
		name   string
		record Record
		want   Analysis
	}{
		{"nothing asked", Record{}, Analysis{Hosts: []Host{}}},
		{"nobody ever", observed(100, [2]int{}), Analysis{
			Requests:     21,
			OutageMS:     100,
			MinOutageMS:  100,
			ResolutionMS: 5,
			Hosts:        []Host{},
		}},
		{"no fault", observed(1000, [2]int{}, stretch{one, 0, 1000}), Analysis{
			Requests:     201,
			Answered:     201,
			OutageMS:     5,
			ResolutionMS: 5,
			UpAtEnd:      true,
			Hosts:        []Host{{MAC: one, Replies: 201, FirstMS: 0.1, LastMS: 1000.1}},
		}},
		{"taken over", observed(1000, [2]int{}, stretch{one, 0, 200}, stretch{two, 500, 1000}),
			Analysis{
				Requests:     201,
				Answered:     142,
				OutageMS:     300,
				MinOutageMS:  290,
				ResolutionMS: 5,
				UpAtEnd:      true,
				Hosts: []Host{
					{MAC: one, Replies: 41, FirstMS: 0.1, LastMS: 200.1},
					{MAC: two, Replies: 101, FirstMS: 500.1, LastMS: 1000.1},
				},
			}},
		{"nobody took over", observed(1000, [2]int{}, stretch{one, 0, 200}), Analysis{
			Requests:     201,
			Answered:     41,
			OutageMS:     799.9,
			MinOutageMS:  795,
			ResolutionMS: 5,
			Hosts:        []Host{{MAC: one, Replies: 41, FirstMS: 0.1, LastMS: 200.1}},
		}},
		{"it was blind for most of it", observed(1000, [2]int{250, 480}, stretch{one, 0, 200}, stretch{two, 500, 1000}),
			Analysis{
				Requests:     156,
				Answered:     142,
				OutageMS:     300,
				MinOutageMS:  290,
				ResolutionMS: 230,
				UpAtEnd:      true,
				Hosts: []Host{
					{MAC: one, Replies: 41, FirstMS: 0.1, LastMS: 200.1},
					{MAC: two, Replies: 101, FirstMS: 500.1, LastMS: 1000.1},
				},
			}},
		{"it was blind elsewhere", observed(1000, [2]int{600, 900}, stretch{one, 0, 200}, stretch{two, 220, 1000}),
			Analysis{
				Requests:     142,
				Answered:     139,
				OutageMS:     20,
				MinOutageMS:  10,
				ResolutionMS: 300,
				UpAtEnd:      true,
				Hosts: []Host{
					{MAC: one, Replies: 41, FirstMS: 0.1, LastMS: 200.1},
					{MAC: two, Replies: 98, FirstMS: 220.1, LastMS: 1000.1},
				},
			}},
		{"one question was lost, and it was blind elsewhere",
			observed(1000, [2]int{600, 900}, stretch{one, 0, 200}, stretch{one, 210, 1000}),
			Analysis{
				Requests:     142,
				Answered:     141,
				OutageMS:     10,
				ResolutionMS: 300,
				UpAtEnd:      true,
				Hosts:        []Host{{MAC: one, Replies: 141, FirstMS: 0.1, LastMS: 1000.1}},
			}},
		{"a late answer is no second owner", observed(1000, [2]int{}, stretch{one, 0, 215}, stretch{two, 200, 1000}),
			Analysis{Requests: 201, Answered: 201, OutageMS: 5, ResolutionMS: 5, UpAtEnd: true, Hosts: []Host{
				{MAC: one, Replies: 44, FirstMS: 0.1, LastMS: 215.1},
				{MAC: two, Replies: 161, FirstMS: 200.1, LastMS: 1000.1},
			}}},
		{"two owners", observed(1000, [2]int{}, stretch{one, 0, 300}, stretch{two, 200, 1000}),
			Analysis{
				Requests:     201,
				Answered:     201,
				OutageMS:     5,
				ResolutionMS: 5,
				TwoOwnersMS:  105,
				UpAtEnd:      true,
				Hosts: []Host{
					{MAC: one, Replies: 61, FirstMS: 0.1, LastMS: 300.1},
					{MAC: two, Replies: 161, FirstMS: 200.1, LastMS: 1000.1},
				},
			}},
		{"another answers once", observed(1000, [2]int{}, stretch{one, 0, 1000}, stretch{two, 500, 500}),
			Analysis{
				Requests:     201,
				Answered:     201,
				OutageMS:     5,
				ResolutionMS: 5,
				TwoOwnersMS:  5,
				UpAtEnd:      true,
				Hosts: []Host{
					{MAC: one, Replies: 201, FirstMS: 0.1, LastMS: 1000.1},
					{MAC: two, Replies: 1, FirstMS: 500.1, LastMS: 500.1},
				},
			}},
		{"there and back", observed(1000, [2]int{}, stretch{one, 0, 200}, stretch{two, 205, 400},
			stretch{one, 405, 1000}),
			Analysis{Requests: 201, Answered: 201, OutageMS: 5, ResolutionMS: 5, UpAtEnd: true, Hosts: []Host{
				{MAC: one, Replies: 161, FirstMS: 0.1, LastMS: 1000.1},
				{MAC: two, Replies: 40, FirstMS: 205.1, LastMS: 400.1},
			}}},
		{"asked late", observed(300, [2]int{}, stretch{one, 100, 300}), Analysis{
			Requests:     61,
			Answered:     41,
			OutageMS:     5,
			ResolutionMS: 5,
			UpAtEnd:      true,
			Hosts:        []Host{{MAC: one, Replies: 41, FirstMS: 100.1, LastMS: 300.1}},
		}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			if d := cmp.Diff(tc.want, Analyze(tc.record)); d != "" {
				t.Errorf("(-want +got)\n%s", d)
			}
		})
	}
}

func TestIsSteady(t *testing.T) {
	for _, tc := range []struct {
		name   string
		record Record
		want   bool
	}{
		{"nothing asked", Record{}, false},
		{"not asked for long enough", observed(900, [2]int{}, stretch{one, 0, 900}), false},
		{"answered all along", observed(2000, [2]int{}, stretch{one, 0, 2000}), true},
		{"answered since the outage", observed(2000, [2]int{}, stretch{one, 0, 200}, stretch{two, 900, 2000}), true},
		{"not for long enough since", observed(2000, [2]int{}, stretch{one, 0, 200}, stretch{two, 1200, 2000}), false},
		{"not any more", observed(2000, [2]int{}, stretch{one, 0, 1890}), false},
		{"with a break", observed(2000, [2]int{}, stretch{one, 0, 1500}, stretch{one, 1600, 2000}), false},
	} {
		if got := tc.record.IsSteady(time.Second, 100*time.Millisecond); got != tc.want {
			t.Errorf("%s: %t", tc.name, got)
		}
	}
}

// TestPauseBeforeLastRequest checks that the VIP counts as up if the observer pauses, and the record
// ends before the reply to the next request.
func TestPauseBeforeLastRequest(t *testing.T) {
	r := observed(1000, [2]int{}, stretch{one, 0, 1000})
	r.Requests = append(r.Requests, 1200*time.Millisecond)
	if !Analyze(r).UpAtEnd {
		t.Error("the VIP counts as down although only the last request has no reply yet")
	}
	r.Requests = append(r.Requests, 1200*time.Millisecond+RequestInterval)
	if Analyze(r).UpAtEnd {
		t.Error("the VIP counts as up although a request after the pause got no reply")
	}
}
