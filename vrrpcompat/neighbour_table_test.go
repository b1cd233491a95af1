package vrrpcompat

import (
	"encoding/binary"
	"fmt"
	"net"
	"net/netip"
	"reflect"
	"runtime"
	"slices"
	"testing"
	"time"

	"github.com/quorate/quorate/election"
)

var eth0 = Origin{Interface: "eth0", From: highAddr, MAC: net.HardwareAddr{0, 0, 0x5e, 0, 1, 7}}

func advert3(p Priority) Advert { v := virtual3(); return v.Advert(V3, p) }

func TestNeighbourTableRecordsNeighbours(t *testing.T) {
	table := NewNeighbourTable()
	mac := slices.Clone(eth0.MAC)
	list := addrs("192.0.2.10", "192.0.2.11")
	a := advert3(150)
	a.Addresses = list
	table.RecordAdvert(10, Origin{"eth0", highAddr, mac}, a, ChecksumPlain, nil)
	reject := &Reject{ReasonCollision, 7, 0, 2}
	a.Priority = 160
	a.Interval = 200
	table.RecordAdvert(20, Origin{"eth0", highAddr, mac}, a, ChecksumPseudoHeader, reject)
	clear(mac) // the table must have copied both slices
	clear(list)
	want := []Neighbour{{
		Interface:  "eth0",
		Family:     IPv4,
		VRID:       7,
		From:       highAddr,
		MAC:        eth0.MAC,
		Dialect:    ProtocolVRRP,
		Version:    V3,
		Priority:   160,
		Interval:   200,
		Checksum:   ChecksumPseudoHeader,
		Addresses:  addrs("192.0.2.10", "192.0.2.11"),
		First:      10,
		Last:       20,
		Adverts:    2,
		Refused:    1,
		Reject:     *reject,
		RejectedAt: 20,
	}}
	got := table.Neighbours(30)
	if !reflect.DeepEqual(got, want) {
		t.Fatalf("Neighbours() =\n %+v, want\n %+v", got, want)
	}
	// The result must be a copy too.
	got[0].MAC[0] = 9
	got[0].Addresses[0] = lowAddr
	if again := table.Neighbours(30); !reflect.DeepEqual(again, want) {
		t.Errorf("Neighbours() after modifying an earlier result = %+v, want %+v", again, want)
	}
	c := table.Counts()
	if c.Accepted != 1 || c.Refused[ReasonCollision] != 1 || len(c.Refused) != len(Reasons()) || c.Crowded != 0 {
		t.Errorf("Counts() = %+v, want 1 accepted, 1 collision, 0 crowded and an entry for every reason", c)
	}
}

// TestNeighbourTableDistinguishesNeighbours checks each field that identifies a neighbour, and the
// sort order of the list.
func TestNeighbourTableDistinguishesNeighbours(t *testing.T) {
	table := NewNeighbourTable()
	record := func(o Origin, a Advert) { table.RecordAdvert(1, o, a, ChecksumPlain, nil) }
	other := advert3(1)
	other.VRID = 8
	v2 := advert3(1)
	v2.Version = V2
	record(Origin{Interface: "eth1", From: highAddr}, advert3(1))
	record(Origin{Interface: "eth0", From: highAddr6.WithZone("eth0")}, advert3(1))
	record(Origin{Interface: "eth0", From: highAddr6}, advert3(1)) // same neighbour without the zone
	record(eth0, other)
	record(eth0, advert3(1))
	record(eth0, v2)
	record(Origin{Interface: "eth0", From: lowAddr}, advert3(1))
	var got []string
	for _, n := range table.Neighbours(1) {
		got = append(got, fmt.Sprint(n.Interface, " ", n.Family, " ", n.VRID, " ", n.From, " ", n.Version, " ",
			n.Adverts))
	}
	want := []string{
		"eth0 ipv4 7 192.0.2.4 3 1", "eth0 ipv4 7 192.0.2.130 2 1", "eth0 ipv4 7 192.0.2.130 3 1",
		"eth0 ipv4 8 192.0.2.130 3 1",
		"eth0 ipv6 7 fe80::8000:0:0:0 3 2", "eth1 ipv4 7 192.0.2.130 3 1",
	}
	if !slices.Equal(got, want) {
		t.Errorf("Neighbours() =\n %q, want\n %q", got, want)
	}
}

func TestNeighbourTableIgnoresOwnAddresses(t *testing.T) {
	table := NewNeighbourTable()
	table.SetOwn([]netip.Addr{lowAddr})
	table.SetOwn([]netip.Addr{localAddr, localAddr6.WithZone("eth0")})
	table.RecordAdvert(1, Origin{Interface: "eth0", From: localAddr}, advert3(100), ChecksumPlain, nil)
	table.RecordMalformed(1, Origin{Interface: "eth0", From: localAddr6.WithZone("eth1")},
		&Reject{Reason: ReasonType, VRID: 7}, nil)
	if n := table.Neighbours(1); len(n) != 0 {
		t.Errorf("Neighbours() after packets from own addresses = %+v, want none", n)
	}
	if c := table.Counts(); c.Refused[ReasonOwnSource] != 2 || c.Accepted != 0 || c.Refused[ReasonType] != 0 {
		t.Errorf("Counts() = %+v, want only 2 packets rejected as own-source", c)
	}
	table.RecordAdvert(1, Origin{Interface: "eth0", From: lowAddr}, advert3(100), ChecksumPlain, nil)
	if n := table.Neighbours(1); len(n) != 1 {
		t.Errorf("Neighbours() after an advert from a former own address = %+v, want one", n)
	}
}

func TestNeighbourTableUndecoded(t *testing.T) {
	table := NewNeighbourTable()
	reject := &Reject{ReasonChecksum, 7, 1, 2}
	table.RecordMalformed(5, eth0, reject, nil)
	carp := append([]byte{0x21, 9, 240, 7, 3, 1}, make([]byte, 30)...)
	_, _, err := Decode(carp, referencePackets[0].meta, nil)
	table.RecordMalformed(6, eth0, err.(*Reject), carp)
	got := table.Neighbours(6)
	if len(got) != 2 {
		t.Fatalf("Neighbours() after a corrupt packet and a CARP packet = %+v, want two", got)
	}
	if n := got[0]; n.Dialect != ProtocolUndecodable || n.Reject != *reject || n.Refused != 1 || n.Adverts != 0 ||
		n.IsActive(6) {
		t.Errorf("sender of the corrupt packet = %+v, want unreadable and inactive, with one checksum rejection and no adverts",
			n)
	}
	n := got[1]
	if n.Dialect != ProtocolCARP || n.VRID != 9 || n.CARP != (CARP{VHID: 9, AdvBase: 1, AdvSkew: 240, Demote: 3}) ||
		n.Reject.Reason != ReasonCARP {
		t.Errorf("sender of the CARP packet = %+v, want CARP with VHID 9, base 1, skew 240 and demotion 3", n)
	}
	const three = 3*sec + 3*240*sec/256
	if !n.IsActive(election.Instant(6).Add(three-1)) || n.IsActive(election.Instant(6).Add(three)) {
		t.Errorf("IsActive() of a CARP neighbour does not change after %v, want true for exactly three intervals",
			three)
	}
	if c := table.Counts(); c.Refused[ReasonChecksum] != 1 || c.Refused[ReasonCARP] != 1 {
		t.Errorf("Counts() = %+v, want one rejection each for checksum and carp", c)
	}
}

func TestParseCARPRejectsOtherPackets(t *testing.T) {
	five := Advert{V2, 7, PriorityDefault, 100, Auth{},
		addrs("192.0.2.1", "192.0.2.2", "192.0.2.3", "192.0.2.4", "192.0.2.5")}
	b, err := five.AppendTo(nil, highAddr, GroupIPv4, ChecksumPlain)
	if err != nil || len(b) != carpLen {
		t.Fatalf("AppendTo() = %d bytes, %v; want %d bytes, the length of a CARP packet", len(b), err, carpLen)
	}
	for name, b := range map[string][]byte{
		"vrrp advert of the same length": b,
		"truncated":                      make([]byte, 35),
		"other version":                  append([]byte{0x31, 9, 240, 7}, make([]byte, 32)...),
	} {
		if c, ok := ParseCARP(b); ok || c != (CARP{}) {
			t.Errorf("ParseCARP(%s) = %+v, %v; want zero, false", name, c, ok)
		}
	}
}

func TestNeighbourSpeaking(t *testing.T) {
	table := NewNeighbourTable()
	table.RecordAdvert(0, eth0, advert3(200), ChecksumPlain, nil)
	n := table.Neighbours(0)[0]
	const wait = 3*sec + 996093750
	if !n.IsActive(election.Instant(wait-1)) || n.IsActive(election.Instant(wait)) {
		t.Errorf("IsActive() does not change after %v, want true for exactly the down interval of priority 1", wait)
	}
	table.RecordAdvert(1, eth0, advert3(PriorityRelease), ChecksumPlain, nil)
	if n := table.Neighbours(1)[0]; n.IsActive(1) {
		t.Error("IsActive() after an advert with priority 0 = true, want false")
	}
}

func TestNeighbourTableExpiresNeighbours(t *testing.T) {
	table := NewNeighbourTable()
	table.RecordAdvert(0, eth0, advert3(200), ChecksumPlain, nil)
	table.RecordAdvert(0, eth0, advert3(200), ChecksumPlain, nil)
	table.RecordAdvert(0, Origin{Interface: "eth0", From: lowAddr}, advert3(200), ChecksumPlain, nil) // only one packet
	for _, c := range []struct {
		at   time.Duration
		want int
	}{{time.Minute - 1, 2}, {time.Minute, 1}, {time.Hour - 1, 1}, {time.Hour, 0}} {
		if got := len(table.Neighbours(election.Instant(c.at))); got != c.want {
			t.Errorf("Neighbours() after %v has %d entries, want %d", c.at, got, c.want)
		}
	}
}

func TestNeighbourTableReaddsExpiredNeighbour(t *testing.T) {
	table := NewNeighbourTable()
	table.RecordAdvert(0, eth0, advert3(200), ChecksumPlain, nil)
	table.Expire(election.Instant(time.Hour))
	table.RecordAdvert(election.Instant(time.Hour), eth0, advert3(200), ChecksumPlain, nil)
	if got := table.Neighbours(election.Instant(time.Hour)); len(got) != 1 ||
		got[0].First != election.Instant(time.Hour) ||
		got[0].Adverts != 1 {
		t.Errorf("Neighbours() after an expired router returned = %+v, want one new entry with one advert", got)
	}
}

// TestNeighbourTableKeepsTheMAC checks that a packet without a MAC address does not erase a known
// one.
func TestNeighbourTableKeepsTheMAC(t *testing.T) {
	table := NewNeighbourTable()
	table.RecordAdvert(0, eth0, advert3(200), ChecksumPlain, nil)
	table.RecordAdvert(1, Origin{Interface: "eth0", From: highAddr}, advert3(200), ChecksumPlain, nil)
	if got := table.Neighbours(1); len(got) != 1 || !slices.Equal(got[0].MAC, eth0.MAC) {
		t.Errorf("Neighbours() after an advert without a MAC address = %+v, want one entry with MAC %v", got, eth0.MAC)
	}
}

// TestNeighbourTableUnknownReason checks that an undefined Reason is harmless and is not counted.
func TestNeighbourTableUnknownReason(t *testing.T) {
	table := NewNeighbourTable()
	table.RecordMalformed(0, eth0, &Reject{Reason: reasonEnd, VRID: 7}, nil)
	if got := table.Neighbours(0); len(got) != 1 || got[0].Refused != 1 {
		t.Errorf("Neighbours() after a rejection with an undefined reason = %+v, want one entry with one rejection",
			got)
	}
}

// TestNeighbourTableResetsReusedEntries checks that each new neighbour in a full table gets its own
// entry, with no data left from the evicted one.
func TestNeighbourTableResetsReusedEntries(t *testing.T) {
	table := NewNeighbourTable()
	flood(table, 0, MaxNeighbours, 0)
	// Each sends two adverts, because the second neighbour could evict one that has sent only one.
	for _, from := range []netip.Addr{highAddr, highAddr, lowAddr, lowAddr} {
		table.RecordAdvert(1, Origin{Interface: "eth0", From: from}, advert3(1), ChecksumPlain, nil)
	}
	found := 0
	for _, n := range table.Neighbours(1) {
		if n.From == highAddr || n.From == lowAddr {
			found++
			if n.MAC != nil || n.Priority != 1 || n.Adverts != 2 || n.First != 1 {
				t.Errorf("reused entry for %v = %+v, want no MAC, priority 1, 2 adverts and first time 1",
					n.From, n)
			}
		}
	}
	if found != 2 || len(table.neighbours) != MaxNeighbours {
		t.Errorf("the table has %d of the 2 newest neighbours and %d entries, want 2 and %d",
			found, len(table.neighbours), MaxNeighbours)
	}
}

// flood records n adverts from forged sources at the given interval, and returns the end time.
func flood(table *NeighbourTable, now election.Instant, n int, every time.Duration) election.Instant {
	a := advert3(255)
	mac := slices.Clone(eth0.MAC)
	for i := range n {
		var from [4]byte
		binary.BigEndian.PutUint32(from[:], 10<<24|uint32(i))
		mac[5] = byte(i)
		table.RecordAdvert(now, Origin{"eth0", netip.AddrFrom4(from), mac}, a, ChecksumPlain, nil)
		now = now.Add(every)
	}
	return now
}

// TestNeighbourTableFlood sends 10,000 packets per second from distinct sources for ten seconds,
// and checks that a real router stays in the table and that memory does not grow.
func TestNeighbourTableFlood(t *testing.T) {
	table := NewNeighbourTable()
	var now election.Instant
	second := func() {
		table.RecordAdvert(now, eth0, advert3(200), ChecksumPlain, nil)
		now = flood(table, now, 10_000, 100*time.Microsecond)
	}
	table.RecordAdvert(now, eth0, advert3(200), ChecksumPlain, nil)
	second()
	var before, after runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&before)
	for range 9 {
		second()
	}
	runtime.GC()
	runtime.ReadMemStats(&after)
	if grown := int64(after.HeapAlloc) - int64(before.HeapAlloc); grown > 64<<10 {
		t.Errorf("the heap grew by %d bytes during the flood, want at most 64 KiB", grown)
	}
	got := table.Neighbours(now)
	i := slices.IndexFunc(got, func(n Neighbour) bool { return n.From == highAddr })
	if len(got) != MaxNeighbours || i < 0 || got[i].Adverts != 11 {
		t.Errorf("after the flood: %d entries, real router at index %d; want %d entries, including it with 11 adverts",
			len(got), i, MaxNeighbours)
	}
	if c := table.Counts(); c.Accepted != 100_011 {
		t.Errorf("Counts().Accepted = %d, want 100011", c.Accepted)
	}
	// After the flood, a new router is tracked again.
	now = now.Add(time.Minute)
	table.RecordAdvert(now, Origin{Interface: "eth0", From: lowAddr}, advert3(100), ChecksumPlain, nil)
	if got := table.Neighbours(now); len(got) != 2 && len(got) != 3 {
		t.Errorf("Neighbours() a minute after the flood has %d entries, want 2 or 3", len(got))
	}
}

// TestNeighbourTableFull checks that a new sender is counted but not tracked when every entry
// belongs to an advertising router.
func TestNeighbourTableFull(t *testing.T) {
	table := NewNeighbourTable()
	flood(table, 0, MaxNeighbours, 0)
	flood(table, 1, MaxNeighbours, 0) // every source has now sent two adverts
	table.RecordAdvert(2, eth0, advert3(100), ChecksumPlain, nil)
	table.RecordMalformed(2, eth0, &Reject{Reason: ReasonType, VRID: 7}, nil)
	if c := table.Counts(); c.Crowded != 2 || c.Accepted != 2*MaxNeighbours+1 || c.Refused[ReasonType] != 1 {
		t.Errorf("full table: %d accepted, %d crowded, %d rejected by type; want %d, 2, 1",
			c.Accepted, c.Crowded, c.Refused[ReasonType], 2*MaxNeighbours+1)
	}
	const afterDownInterval = 4 * sec
	// The other routers have stopped advertising, so one of them can be evicted.
	table.RecordAdvert(election.Instant(afterDownInterval), eth0, advert3(100), ChecksumPlain, nil)
	if got := table.Neighbours(election.Instant(afterDownInterval)); len(got) != MaxNeighbours ||
		!slices.ContainsFunc(got, func(n Neighbour) bool { return n.From == highAddr }) {
		t.Errorf("after the other routers became idle: %d entries, want %d including the new router",
			len(got), MaxNeighbours)
	}
}

func TestNeighbourTableDoesNotAllocateForKnownNeighbour(t *testing.T) {
	table := NewNeighbourTable()
	a := advert3(200)
	table.RecordAdvert(0, eth0, a, ChecksumPlain, nil)
	if n := testing.AllocsPerRun(100, func() { table.RecordAdvert(1, eth0, a, ChecksumPlain, nil) }); n != 0 {
		t.Errorf("RecordAdvert(known neighbour) made %v allocations, want 0", n)
	}
}

func TestDialectNames(t *testing.T) {
	for d, want := range map[NeighbourProtocol]string{
		ProtocolVRRP:        "vrrp",
		ProtocolCARP:        "carp",
		ProtocolUndecodable: "unreadable",
		0:                   "dialect(0)",
	} {
		if got := d.String(); got != want {
			t.Errorf("NeighbourProtocol(%d).String() = %q, want %q", uint8(d), got, want)
		}
	}
	for r, want := range map[DetectResult]string{
		DetectUnchanged: "known",
		DetectSwitched:  "learned",
		DetectConflict:  "conflict",
		0:               "lesson(0)",
	} {
		if got := r.String(); got != want {
			t.Errorf("DetectResult(%d).String() = %q, want %q", uint8(r), got, want)
		}
	}
}
