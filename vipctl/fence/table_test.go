package fence

import (
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"os"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/vipctl/internal/netfilter"
)

// TestDecisionTable checks the programs against the table at the top of fence.bpf.c: every cell,
// for each kind of frame that the row covers, for each way to reach the column's state, and with
// current and outdated lists of interfaces.
func TestDecisionTable(t *testing.T) {
	h := newSandboxHost(t)
	s := newSandbox(t, bpfObject, TCX, true)
	columns, rows := readDecisionTable(t)
	for _, row := range rows {
		cases := tableCases(row)
		if len(cases) == 0 {
			t.Errorf("row %q matches no kind of frame that this test knows", row)
		}
		for i := 4; i < len(columns); i++ {
			want := map[string]int32{"pass": verdictPass, "drop": verdictDrop}[strings.Fields(row[i])[0]]
			h.Run(t, func() error {
				for _, c := range cases {
					for _, c.lists = range listStates(row) {
						if err := c.check(s, columns[i], want); err != nil {
							t.Errorf("row %q, state %s, %s, with %s: %v", row[:4], columns[i], c.name, c.lists, err)
						}
					}
				}
				return nil
			})
		}
	}
}

// readDecisionTable returns the column headings and the rows of the table.
func readDecisionTable(t *testing.T) (columns []string, rows [][]string) {
	t.Helper()
	for line := range strings.Lines(string(must.Get(os.ReadFile("fence.bpf.c"))(t))) {
		text, inTable := strings.CutPrefix(line, "//   | ")
		if !inTable {
			continue
		}
		var cells []string
		for cell := range strings.SplitSeq(strings.TrimSuffix(text, "|\n"), "|") {
			cells = append(cells, strings.TrimSpace(cell))
		}
		rows = append(rows, cells)
	}
	if len(rows) < 2 {
		t.Fatalf("found %d lines of the decision table in fence.bpf.c, want a heading and rows", len(rows))
	}
	return rows[0], rows[1:]
}

// entriesForState returns the sets of map entries that put vip into a state of the table.
func entriesForState(state string, vip netip.Addr) [][]mapEntry {
	key := addrKey(vip.As16())
	listed := mapEntry{blocklistMap, key, ownerUnknown}
	deadline := func(at uint64) []mapEntry { return []mapEntry{listed, {deadlinesMap, key, at}} }
	endOfDrops := sandboxNow - uint64(InboundDropPeriod)
	switch state {
	case "LEASED":
		return [][]mapEntry{deadline(sandboxNow + 2), deadline((sandboxNow + uint64(time.Second)) | relayBit)}
	case "EXPIRED":
		permanent := append(deadline(endOfDrops-2), mapEntry{permanentMap, key, uint8(1)})
		return [][]mapEntry{deadline(0), deadline(sandboxNow), deadline(endOfDrops), permanent}
	case "BLOCKLISTED":
		return [][]mapEntry{{listed}, deadline(endOfDrops - 2)}
	case "REAL_SERVER":
		return [][]mapEntry{{{blocklistMap, key, ownerUnknown | realServerBit}}}
	}
	return nil
}

// A tableCase is one frame that a row of the table covers.
type tableCase struct {
	name    string
	vip     netip.Addr
	payload payload
	egress  bool
	origin  string
	ifindex uint32
	lists   listState
}

// A listState is how well the fence's maps describe the uplink firstIfindex.
type listState string

const (
	currentLists listState = "current lists, without nftables"
	markedFrames listState = "current lists"
	outdatedMAC  listState = "an outdated MAC address"
	unlisted     listState = "an uplink in neither list"
)

// entries returns the contents of the maps of interfaces.
func (l listState) entries() []mapEntry {
	entries := []mapEntry{{internalMap, uint32(secondIfindex), uint8(0)}}
	switch l {
	case unlisted:
		return entries
	case outdatedMAC:
		return append(entries, mapEntry{uplinksMap, uint32(firstIfindex), uplinkEntry{MAC: [6]byte{2, 5: 0x99}}})
	}
	return append(entries, mapEntry{uplinksMap, uint32(firstIfindex), uplinkEntry{MAC: ownMAC}})
}

// listStates returns the states in which a row must hold.
func listStates(row []string) []listState {
	switch {
	case row[1] == "reply": // note 6
		return []listState{markedFrames, outdatedMAC, unlisted}
	case row[2] == "forwarded" && row[3] == "uplink": // note 7
		return []listState{currentLists}
	}
	return []listState{currentLists, markedFrames, outdatedMAC, unlisted}
}

// tableCases returns the frames that a row covers.
func tableCases(row []string) []tableCase {
	direction, kind := row[0], row[1]
	origins := []string{row[2]}
	if row[2] == "any" && direction == "egress" {
		origins = []string{"local", "NATed", "forwarded", "bridged"}
	} else if row[2] == "any" {
		origins = []string{"received", "bridged"}
	}
	interfaces := map[string][]uint32{
		"uplink":   {firstIfindex},
		"internal": {secondIfindex},
		"any":      {firstIfindex, secondIfindex},
	}[row[3]]

	var cases []tableCase
	for _, vip := range []netip.Addr{vip4, vip6} {
		for name, p := range payloadsOfKind(kind, vip) {
			for _, origin := range origins {
				for _, ifindex := range interfaces {
					cases = append(cases, tableCase{
						name:    fmt.Sprintf("%s %s for %s on interface %d", origin, name, vip, ifindex),
						vip:     vip,
						payload: p,
						egress:  direction == "egress",
						origin:  origin,
						ifindex: ifindex,
					})
				}
			}
		}
	}
	return cases
}

func payloadsOfKind(kind string, vip netip.Addr) map[string]payload {
	own := vip.Next()
	other := own.Next()
	segment := tcpHeader(80, 80, tcpACK)
	advert := ipPayload(own, other, protoVRRP, vrrpMessage(100, other, vip))
	discovery := func(messageType byte, source, target netip.Addr) payload {
		return ipPayload(source, other, protoICMPv6, icmpMessage(messageType, target.AsSlice()))
	}
	switch {
	case kind == "IP from addr":
		return map[string]payload{"TCP segment": ipPayload(vip, other, protoTCP, segment)}
	case kind == "IP to addr":
		return map[string]payload{"TCP segment": ipPayload(other, vip, protoTCP, segment)}
	case kind == "claim":
		all := payloadsOfKind("other claim", vip)
		maps.Copy(all, payloadsOfKind("reply", vip))
		return all
	case kind == "reply" && vip.Is4():
		return map[string]payload{"ARP reply": arpPayload(arpReply, 6, vip, other)}
	case kind == "reply":
		return map[string]payload{"Neighbor Advertisement": discovery(neighborAdvertisement, own, vip)}
	case kind == "other claim" && vip.Is4():
		return map[string]payload{
			"ARP request": arpPayload(arpRequest, 6, vip, other),
			"VRRP advert": advert,
		}
	case kind == "other claim":
		return map[string]payload{
			"Neighbor Solicitation": discovery(neighborSolicitation, vip, other),
			"VRRP advert":           advert,
		}
	case kind == "query" && vip.Is4():
		return map[string]payload{"ARP request": arpPayload(arpRequest, 6, other, vip)}
	case kind == "query":
		return map[string]payload{"Neighbor Solicitation": discovery(neighborSolicitation, own, vip)}
	}
	return nil
}

// check returns an error unless the frame gets the wanted verdict in the given state.
func (c tableCase) check(s *sandbox, state string, want int32) error {
	sets := entriesForState(state, c.vip)
	if len(sets) == 0 {
		return errors.New("this test does not know the state")
	}
	for _, entries := range sets {
		if err := s.reset(append(entries, c.lists.entries()...)); err != nil {
			return err
		}
		got, err := c.verdict(s)
		if err != nil {
			return err
		}
		if got != want {
			return fmt.Errorf("verdict = %d, want %d, with the map entries %v", got, want, entries)
		}
	}
	return nil
}

// verdict sends the frame through the programs that it would pass on a real host.
func (c tableCase) verdict(s *sandbox) (int32, error) {
	in := input{
		Direction: ingress,
		Framing:   ethernetFraming,
		Frame:     c.payload.frame(ownMAC, clientMAC),
		Ifindex:   c.ifindex,
	}
	if c.origin == "bridged" {
		in.Frame = c.payload.frame(peerMAC, clientMAC)
		in.PacketType = unix.PACKET_OTHERHOST
	}
	if !c.egress {
		out, _, err := s.run(in)
		return out.Verdict, err
	}

	leaving := in
	leaving.Direction = egress
	if c.origin != "bridged" {
		leaving.Frame = c.payload.frame(peerMAC, ownMAC)
	}
	if c.lists != currentLists && (c.origin == "local" || c.origin == "NATed") {
		leaving.Priority = netfilter.OwnMark
	}
	if c.origin != "local" {
		in.Ifindex = wideIfindex
		if c.origin == "NATed" {
			container := c.vip.Prev()
			beforeNAT := ipPayload(container, container.Prev(), protoTCP, tcpHeader(80, 80, tcpACK))
			in.Frame = beforeNAT.frame(ownMAC, clientMAC)
		}
		arrived, _, err := s.run(in)
		if err != nil {
			return 0, err
		}
		leaving.IngressIfindex = in.Ifindex
		leaving.Hash = arrived.Hash
	}
	out, _, err := s.run(leaving)
	return out.Verdict, err
}
