package election

import (
	"errors"
	"fmt"
	"net/netip"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/tests/testutil/must"
)

func sampleRenewal(groups int) Renewal {
	r := Renewal{
		Sender:  Sender{fsm.ClusterID{9}, n1},
		Stamp:   Timestamp{boot, 123456789},
		Lease:   lease,
		Grace:   grace,
		Applied: 77,
		Health:  Health{VoterReady: true, Stopping: true},
		Hears:   []PeerContact{{n0, time.Millisecond}, {n2, time.Hour}},
		Sources: []netip.Addr{netip.MustParseAddr("10.0.0.1"), netip.MustParseAddr("fe80::1")},
		Raft:    RaftView{Role: RaftFollower, Term: 1 << 40, SyncTime: 50 * time.Millisecond},
		Reaches: []uint32{7, 1 << 31},
		Others:  NonvoterReport{ReachableOnlyListed, []uint32{9, 1 << 30}},
	}
	for i := range groups {
		r.Groups = append(r.Groups, GroupState{
			Group:            fmt.Sprintf("group-%d", i),
			Epoch:            uint64(i),
			Phase:            Phase(1 + i%5),
			Since:            time.Second,
			Unfit:            UnfitCheckFailed,
			Adjust:           int16(i - 200),
			KeepsConnections: i%2 == 1,
		})
		if g := &r.Groups[i]; i%3 == 2 { // the other groups lack the optional fields
			g.Service = ServicePhase(i % 8)
			g.StartFailed = i%2 == 0
			g.Checks = CheckReport{Trend: TrendFailing, Subject: CheckAt(i), OtherRole: i%5 == 0, Pending: i%7 == 0}
		}
	}
	return r
}

func sampleAnswer(groups int) Answer {
	a := Answer{
		Sender: Sender{fsm.ClusterID{9}, n0}, Echo: Timestamp{boot, 5}, Lease: lease,
		Log: VoterLog{Last: set(2, 7, n0, n1, n2, n3), Previous: trio, LastCommitted: true},
	}
	for i := range groups {
		a.Groups = append(a.Groups, GroupAnswer{
			Group:   fmt.Sprintf("group-%d", i),
			Epoch:   uint64(i),
			Verdict: VerdictConfirmed,
			Blocked: time.Millisecond,
		})
	}
	return a
}

// Messages survive encoding and decoding, even across several datagrams: each part decodes by
// itself, and every group appears in exactly one part.
func TestDatagramRoundTrip(t *testing.T) {
	for _, groups := range []int{0, 1, 300} {
		want := sampleRenewal(groups)
		var got Renewal
		for i, d := range AppendRenewal(nil, want) {
			m := decode(t, d).(Renewal)
			if parts := len(AppendRenewal(nil, want)); int(m.Part) != i || int(m.Parts) != parts {
				t.Fatalf("datagram %d of %d decodes as part %d of %d, want the same numbers", i, parts, m.Part, m.Parts)
			}
			m.Part = 0
			m.Parts = 0
			if i == 0 {
				got = m
			} else {
				got.Groups = append(got.Groups, m.Groups...)
				m.Groups = nil
				want.Groups = nil
				if !reflect.DeepEqual(m, want) {
					t.Fatalf("decoded part %d without its groups = %+v, want %+v", i, m, want)
				}
				want = sampleRenewal(groups)
			}
		}
		if !reflect.DeepEqual(got, want) {
			t.Fatalf("renewal with %d groups after a round trip = %+v, want %+v", groups, got, want)
		}

		wantA := sampleAnswer(groups)
		var gotA Answer
		for i, d := range AppendAnswer(nil, wantA) {
			m := decode(t, d).(Answer)
			if i == 0 {
				gotA = m
			} else {
				gotA.Groups = append(gotA.Groups, m.Groups...)
			}
		}
		if !reflect.DeepEqual(gotA, wantA) {
			t.Fatalf("answer with %d groups after a round trip = %+v, want %+v", groups, gotA, wantA)
		}
	}
	r := release(n1, 42)
	if got := decode(t, AppendRelease(nil, r)[0]); !reflect.DeepEqual(got, r) {
		t.Fatalf("release after a round trip = %+v, want %+v", got, r)
	}
}

func decode(t *testing.T, d []byte) any {
	t.Helper()
	if len(d) > MaxDatagram {
		t.Fatalf("encoded datagram has %d bytes, want at most %d", len(d), MaxDatagram)
	}
	return must.Get(Decode(d))(t)
}

// Every proper prefix of a datagram is rejected, except that the optional trailer of a renewal
// (format version 1 and later) may be missing.
func TestDecodeRejectsTruncatedDatagram(t *testing.T) {
	r := sampleRenewal(2)
	r.Raft = RaftView{}
	r.Reaches = nil
	r.Others = NonvoterReport{}
	datagrams := [][]byte{
		AppendRenewal(nil, r)[0],
		AppendAnswer(nil, sampleAnswer(2))[0],
		AppendRelease(nil, release(n1, 1))[0],
	}
	for _, d := range datagrams {
		for n := range d {
			if m, err := Decode(d[:n]); !errors.Is(err, ErrMalformed) {
				t.Fatalf("Decode(first %d of %d bytes) = %+v, %v; want ErrMalformed", n, len(d), m, err)
			}
		}
	}
}

// From format version 1, the decoder accepts additions by later versions: trailing bytes, and
// unknown reasons and verdicts.
func TestDecodeIsForwardCompatible(t *testing.T) {
	r := sampleRenewal(2)
	a := sampleAnswer(2)
	r.Parts = 1
	r.Groups[1].Unfit = 200
	a.Groups[1].Verdict = 201
	for _, want := range []any{r, a, release(n1, 1)} {
		var d []byte
		switch m := want.(type) {
		case Renewal:
			d = AppendRenewal(nil, m)[0]
		case Answer:
			d = AppendAnswer(nil, m)[0]
		case Release:
			d = AppendRelease(nil, m)[0]
		}
		if got := decode(t, append(d, 1, 2, 3)); !reflect.DeepEqual(got, want) {
			t.Errorf("Decode(datagram with unknown values and trailing bytes) = %+v, want %+v", got, want)
		}
	}
}

// The sync time of format version 11 follows all earlier fields, so earlier releases ignore it.
func TestSyncTimeOnWire(t *testing.T) {
	for _, tt := range []struct {
		sync, decoded time.Duration
		links         []LinkCounters
		suffix        []byte
	}{
		{999 * time.Microsecond, 0, nil, nil},
		{300 * time.Millisecond, 300 * time.Millisecond, nil, []byte{0, 1, 44}}, // after an empty list
		{300 * time.Millisecond, 300 * time.Millisecond, []LinkCounters{{Voter: 1}}, []byte{1, 44}},
		{time.Hour, 65535 * time.Millisecond, []LinkCounters{{Voter: 1}}, []byte{255, 255}},
	} {
		r := sampleRenewal(1)
		r.Links = tt.links
		r.Raft.SyncTime = 0
		want := append(AppendRenewal(nil, r)[0], tt.suffix...)
		r.Raft.SyncTime = tt.sync
		got := AppendRenewal(nil, r)[0]
		if !slices.Equal(got, want) {
			t.Errorf("renewal with a sync time of %v = %x, want %x", tt.sync, got, want)
		}
		if decoded := decode(t, got).(Renewal).Raft.SyncTime; decoded != tt.decoded {
			t.Errorf("sync time of %v after a round trip = %v, want %v", tt.sync, decoded, tt.decoded)
		}
	}
}

// The largest renewal of the largest cluster still has room for its groups.
func TestLargestRenewalFits(t *testing.T) {
	r := sampleRenewal(0)
	r.Hears = make([]PeerContact, MaxVoters)
	r.Sources = nil
	r.Reaches = make([]uint32, MaxReportedLANs)
	r.Others.Nodes = make([]uint32, maxOthers)
	for range MaxAdvertSources {
		r.Sources = append(r.Sources, netip.MustParseAddr("fe80::1"))
	}
	for range 10 {
		r.Groups = append(r.Groups, GroupState{Group: strings.Repeat("g", fsm.MaxGroupName), Phase: PhaseServing})
	}
	groups := 0
	for _, d := range AppendRenewal(nil, r) {
		groups += len(decode(t, d).(Renewal).Groups)
	}
	if groups != len(r.Groups) {
		t.Errorf("the parts of the largest renewal contain %d groups, want %d", groups, len(r.Groups))
	}
}

// The part number has one byte. A renewal must still arrive complete with the maximum number of
// groups, the longest names, and all other fields set.
func TestRenewalOfManyParts(t *testing.T) {
	r := sampleRenewal(0)
	r.Hears = make([]PeerContact, MaxVoters)
	r.Reaches = make([]uint32, MaxReportedLANs)
	r.Others.Nodes = make([]uint32, maxOthers)
	r.Sources = slices.Repeat([]netip.Addr{netip.MustParseAddr("fe80::1")}, MaxAdvertSources)
	for i := range 2000 {
		r.Groups = append(r.Groups, GroupState{
			Group: fmt.Sprintf("%s%04d", strings.Repeat("g", fsm.MaxGroupName-4), i),
			Phase: PhaseServing,
		})
	}
	var groups []GroupState
	parts := AppendRenewal(nil, r)
	for i, d := range parts {
		m, err := Decode(d)
		part, ok := m.(Renewal)
		if err != nil || !ok {
			t.Fatalf("Decode(datagram %d) = %T, %v; want a Renewal and no error", i, m, err)
		}
		if int(part.Part) != i || int(part.Parts) != len(parts) || len(d) > 2*MaxDatagram {
			t.Fatalf("datagram %d of %d decodes as part %d of %d and has %d bytes, want the same numbers and at most %d bytes",
				i, len(parts), part.Part, part.Parts, len(d), 2*MaxDatagram)
		}
		groups = append(groups, part.Groups...)
	}
	if !slices.Equal(groups, r.Groups) {
		t.Errorf("the %d decoded groups differ from the %d that were encoded, want them equal",
			len(groups), len(r.Groups))
	}
}

// FuzzDecode checks that any accepted message can be encoded again and decodes to the same value.
func FuzzDecode(f *testing.F) {
	f.Add(AppendRenewal(nil, sampleRenewal(2))[0])
	f.Add(AppendAnswer(nil, sampleAnswer(2))[0])
	f.Add(AppendRelease(nil, release(n1, 1))[0])
	f.Fuzz(func(t *testing.T, b []byte) {
		m, err := Decode(b)
		if err != nil {
			if !errors.Is(err, ErrMalformed) {
				t.Fatalf("Decode error = %v, want it to wrap ErrMalformed", err)
			}
			return
		}
		if len(b) > MaxDatagram {
			return // encoding would split the message
		}
		var again [][]byte
		want := m
		switch m := m.(type) {
		case Renewal:
			if m.Raft.Role == 0 {
				m.Raft.Term = 0 // no node sends a term without a role, so the encoder may omit both
			}
			again = AppendRenewal(nil, m)
			// The message is encoded as a single part.
			m.Part = 0
			m.Parts = 1
			want = m
		case Answer:
			again = AppendAnswer(nil, m)
		case Release:
			again = AppendRelease(nil, m)
		}
		got, err := Decode(again[0])
		if err != nil || !reflect.DeepEqual(got, want) {
			t.Fatalf("message after a second round trip = %+v, %v; want %+v", got, err, want)
		}
	})
}

// Once a voter has cached the list of groups, renewals and replies are shorter but equivalent.
func TestCompactRenewal(t *testing.T) {
	r := sampleRenewal(300)
	r.Parts = 1
	r.List = r.Digest()
	var cache GroupListCache
	for _, d := range AppendRenewal(nil, r) {
		cache.Add(decode(t, d).(Renewal))
	}
	later := r
	later.Groups = slices.Clone(r.Groups)
	later.Stamp.At += Instant(time.Minute)
	for i := range later.Groups {
		later.Groups[i].Since += time.Minute
	}
	if later.List = later.Digest(); later.List != r.List {
		t.Fatalf("Digest() of the same groups a minute later = %x, want it unchanged at %x", later.List, r.List)
	}
	compact := AppendRenewal(nil, later.Compact())
	if len(compact) != 1 {
		t.Fatalf("compact renewal takes %d datagrams, want 1", len(compact))
	}
	got, known := cache.Expand(decode(t, compact[0]).(Renewal))
	if !known || !reflect.DeepEqual(got, later) {
		t.Fatalf("Expand(compact renewal) = %+v, %v; want %+v, true", got, known, later)
	}

	a := Answer{
		Sender: Sender{fsm.ClusterID{9}, n0},
		Echo:   later.Stamp,
		Lease:  lease,
		Log:    committed(trio),
		Groups: later.ConfirmAll(),
	}
	short := AppendAnswer(nil, a.WithGroupListStatus(got, true))
	if want := (GroupListStatus{List: r.List, All: true}); len(short) != 1 ||
		decode(t, short[0]).(Answer).Known != want {
		t.Errorf("answer that confirms all groups takes %d datagrams, the first %+v; want 1 with Known = %+v",
			len(short), decode(t, short[0]), want)
	}
	for what, change := range map[string]func(*Answer){
		"a refused group":   func(a *Answer) { a.Groups[7].Verdict = VerdictNotOwner },
		"a blocked group":   func(a *Answer) { a.Groups[7].Blocked = 1 },
		"a missing group":   func(a *Answer) { a.Groups = a.Groups[1:] },
		"a different epoch": func(a *Answer) { a.Groups[7].Epoch++ },
	} {
		a.Groups = later.ConfirmAll()
		change(&a)
		if a.WithGroupListStatus(got, true).Known.All {
			t.Errorf("answer with %s: Known.All = true, want false", what)
		}
	}
}

// Any change to a list of groups changes its digest, and a renewal that refers to a different list
// is not expanded.
func TestDigestMismatch(t *testing.T) {
	r := sampleRenewal(3)
	r.Parts = 1
	r.List = r.Digest()
	var cache GroupListCache
	cache.Add(r)
	for what, change := range map[string]func(*Renewal){
		"boot":             func(r *Renewal) { r.Stamp.Boot[0]++ },
		"epoch":            func(r *Renewal) { r.Groups[1].Epoch++ },
		"phase":            func(r *Renewal) { r.Groups[1].Phase++ },
		"unfit":            func(r *Renewal) { r.Groups[1].Unfit = 0 },
		"adjust":           func(r *Renewal) { r.Groups[1].Adjust++ },
		"kept connections": func(r *Renewal) { r.Groups[1].KeepsConnections = false },
		"service":          func(r *Renewal) { r.Groups[1].Service = ServiceStopping },
		"start failed":     func(r *Renewal) { r.Groups[1].StartFailed = true },
		"no address":       func(r *Renewal) { r.Groups[1].NoAddress = true },
		"no adverts":       func(r *Renewal) { r.Groups[1].NoAdverts = true },
		"other role":       func(r *Renewal) { r.Groups[1].Checks.OtherRole = true },
		"pending":          func(r *Renewal) { r.Groups[1].Checks.Pending = true },
		"check subject":    func(r *Renewal) { r.Groups[2].Checks.Subject++ },
		"since":            func(r *Renewal) { r.Groups[1].Since++ },
		"zero since":       func(r *Renewal) { r.Groups[1].Since = 0 },
		"name":             func(r *Renewal) { r.Groups[1].Group = "other" },
		"fewer groups":     func(r *Renewal) { r.Groups = r.Groups[:2] },
		"no groups":        func(r *Renewal) { r.Groups = nil },
	} {
		other := r
		other.Groups = slices.Clone(r.Groups)
		change(&other)
		other.List = other.Digest()
		if got, known := cache.Expand(other.Compact()); known || other.List == r.List {
			t.Errorf("after a change (%s): Expand ok = %v, digest unchanged = %v; want both false; expanded groups: %+v",
				what, known, other.List == r.List, got.Groups)
		}
	}
}
