package drill

import (
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
)

const (
	mac1 = "02:00:00:00:00:01"
	mac2 = "02:00:00:00:00:02"
)

// A replyPeriod is a period in which a host replies to each request after 100 µs.
type replyPeriod struct {
	mac      string
	from, to int // milliseconds
}

// observed returns the record of an observer that sends a request every 5 ms until end, except
// during a pause.
func observed(end int, pause [2]int, periods ...replyPeriod) (r Record) {
	for at := 0; at <= end; at += 5 {
		if pause[0] < at && at < pause[1] {
			continue
		}
		r.Requests = append(r.Requests, time.Duration(at)*time.Millisecond)
		for _, s := range periods {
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
		{"no requests", Record{}, Analysis{Hosts: []Host{}}},
		{"no replies", observed(100, [2]int{}), Analysis{
			Requests:     21,
			OutageMS:     100,
			MinOutageMS:  100,
			ResolutionMS: 5,
			Hosts:        []Host{},
		}},
		{"no fault", observed(1000, [2]int{}, replyPeriod{mac1, 0, 1000}), Analysis{
			Requests:     201,
			Answered:     201,
			OutageMS:     5,
			ResolutionMS: 5,
			UpAtEnd:      true,
			Hosts:        []Host{{MAC: mac1, Replies: 201, FirstMS: 0.1, LastMS: 1000.1}},
		}},
		{"taken over", observed(1000, [2]int{}, replyPeriod{mac1, 0, 200}, replyPeriod{mac2, 500, 1000}),
			Analysis{
				Requests:     201,
				Answered:     142,
				OutageMS:     300,
				MinOutageMS:  290,
				ResolutionMS: 5,
				UpAtEnd:      true,
				Hosts: []Host{
					{MAC: mac1, Replies: 41, FirstMS: 0.1, LastMS: 200.1},
					{MAC: mac2, Replies: 101, FirstMS: 500.1, LastMS: 1000.1},
				},
			}},
		{"no takeover", observed(1000, [2]int{}, replyPeriod{mac1, 0, 200}), Analysis{
			Requests:     201,
			Answered:     41,
			OutageMS:     799.9,
			MinOutageMS:  795,
			ResolutionMS: 5,
			Hosts:        []Host{{MAC: mac1, Replies: 41, FirstMS: 0.1, LastMS: 200.1}},
		}},
		{"observer paused during the outage",
			observed(1000, [2]int{250, 480}, replyPeriod{mac1, 0, 200}, replyPeriod{mac2, 500, 1000}),
			Analysis{
				Requests:     156,
				Answered:     142,
				OutageMS:     300,
				MinOutageMS:  290,
				ResolutionMS: 230,
				UpAtEnd:      true,
				Hosts: []Host{
					{MAC: mac1, Replies: 41, FirstMS: 0.1, LastMS: 200.1},
					{MAC: mac2, Replies: 101, FirstMS: 500.1, LastMS: 1000.1},
				},
			}},
		{"observer paused after the outage",
			observed(1000, [2]int{600, 900}, replyPeriod{mac1, 0, 200}, replyPeriod{mac2, 220, 1000}),
			Analysis{
				Requests:     142,
				Answered:     139,
				OutageMS:     20,
				MinOutageMS:  10,
				ResolutionMS: 300,
				UpAtEnd:      true,
				Hosts: []Host{
					{MAC: mac1, Replies: 41, FirstMS: 0.1, LastMS: 200.1},
					{MAC: mac2, Replies: 98, FirstMS: 220.1, LastMS: 1000.1},
				},
			}},
		{"one request lost, and observer paused later",
			observed(1000, [2]int{600, 900}, replyPeriod{mac1, 0, 200}, replyPeriod{mac1, 210, 1000}),
			Analysis{
				Requests:     142,
				Answered:     141,
				OutageMS:     10,
				ResolutionMS: 300,
				UpAtEnd:      true,
				Hosts:        []Host{{MAC: mac1, Replies: 141, FirstMS: 0.1, LastMS: 1000.1}},
			}},
		{"a late reply is not a second owner",
			observed(1000, [2]int{}, replyPeriod{mac1, 0, 215}, replyPeriod{mac2, 200, 1000}),
			Analysis{Requests: 201, Answered: 201, OutageMS: 5, ResolutionMS: 5, UpAtEnd: true, Hosts: []Host{
				{MAC: mac1, Replies: 44, FirstMS: 0.1, LastMS: 215.1},
				{MAC: mac2, Replies: 161, FirstMS: 200.1, LastMS: 1000.1},
			}}},
		{"two owners", observed(1000, [2]int{}, replyPeriod{mac1, 0, 300}, replyPeriod{mac2, 200, 1000}),
			Analysis{
				Requests:     201,
				Answered:     201,
				OutageMS:     5,
				ResolutionMS: 5,
				TwoOwnersMS:  105,
				UpAtEnd:      true,
				Hosts: []Host{
					{MAC: mac1, Replies: 61, FirstMS: 0.1, LastMS: 300.1},
					{MAC: mac2, Replies: 161, FirstMS: 200.1, LastMS: 1000.1},
				},
			}},
		{"second host replies once", observed(1000, [2]int{}, replyPeriod{mac1, 0, 1000}, replyPeriod{mac2, 500, 500}),
			Analysis{
				Requests:     201,
				Answered:     201,
				OutageMS:     5,
				ResolutionMS: 5,
				TwoOwnersMS:  5,
				UpAtEnd:      true,
				Hosts: []Host{
					{MAC: mac1, Replies: 201, FirstMS: 0.1, LastMS: 1000.1},
					{MAC: mac2, Replies: 1, FirstMS: 500.1, LastMS: 500.1},
				},
			}},
		{"failover and failback", observed(1000, [2]int{}, replyPeriod{mac1, 0, 200}, replyPeriod{mac2, 205, 400},
			replyPeriod{mac1, 405, 1000}),
			Analysis{Requests: 201, Answered: 201, OutageMS: 5, ResolutionMS: 5, UpAtEnd: true, Hosts: []Host{
				{MAC: mac1, Replies: 161, FirstMS: 0.1, LastMS: 1000.1},
				{MAC: mac2, Replies: 40, FirstMS: 205.1, LastMS: 400.1},
			}}},
		{"first reply is late", observed(300, [2]int{}, replyPeriod{mac1, 100, 300}), Analysis{
			Requests:     61,
			Answered:     41,
			OutageMS:     5,
			ResolutionMS: 5,
			UpAtEnd:      true,
			Hosts:        []Host{{MAC: mac1, Replies: 41, FirstMS: 100.1, LastMS: 300.1}},
		}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			if d := cmp.Diff(tc.want, Analyze(tc.record)); d != "" {
				t.Errorf("Analyze() differs (-want +got):\n%s", d)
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
		{"no requests", Record{}, false},
		{"record shorter than the window", observed(900, [2]int{}, replyPeriod{mac1, 0, 900}), false},
		{"replies throughout", observed(2000, [2]int{}, replyPeriod{mac1, 0, 2000}), true},
		{"replies for a whole window since the outage",
			observed(2000, [2]int{}, replyPeriod{mac1, 0, 200}, replyPeriod{mac2, 900, 2000}), true},
		{"outage within the window",
			observed(2000, [2]int{}, replyPeriod{mac1, 0, 200}, replyPeriod{mac2, 1200, 2000}), false},
		{"replies stopped", observed(2000, [2]int{}, replyPeriod{mac1, 0, 1890}), false},
		{"gap within the window",
			observed(2000, [2]int{}, replyPeriod{mac1, 0, 1500}, replyPeriod{mac1, 1600, 2000}), false},
	} {
		if got := tc.record.IsSteady(time.Second, 100*time.Millisecond); got != tc.want {
			t.Errorf("IsSteady(%s) = %t, want %t", tc.name, got, tc.want)
		}
	}
}

// TestPauseBeforeLastRequest checks that the VIP counts as up if the observer pauses, and the
// record ends before the reply to the next request.
func TestPauseBeforeLastRequest(t *testing.T) {
	r := observed(1000, [2]int{}, replyPeriod{mac1, 0, 1000})
	r.Requests = append(r.Requests, 1200*time.Millisecond)
	if !Analyze(r).UpAtEnd {
		t.Error("Analyze().UpAtEnd = false when only the last request has no reply yet, want true")
	}
	r.Requests = append(r.Requests, 1200*time.Millisecond+RequestInterval)
	if Analyze(r).UpAtEnd {
		t.Error("Analyze().UpAtEnd = true after a request following the pause got no reply, want false")
	}
}
