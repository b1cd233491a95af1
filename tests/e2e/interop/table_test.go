package interop

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"
)

// A peerKind identifies the peer's VRRP implementation.
type peerKind int

const (
	keepalivedKind peerKind = iota + 1
	frrKind
)

// String returns the name of the program.
func (k peerKind) String() string {
	switch k {
	case keepalivedKind:
		return "keepalived"
	case frrKind:
		return "FRR"
	}
	return fmt.Sprintf("peerKind(%d)", int(k))
}

// A mode is the way in which quorate elects an owner.
type mode int

const (
	cluster    mode = iota + 1 // three nodes with Raft
	standalone                 // one node with election: vrrp
)

// String returns the value of the key election.
func (m mode) String() string {
	switch m {
	case cluster:
		return "raft"
	case standalone:
		return "vrrp"
	}
	return fmt.Sprintf("mode(%d)", int(m))
}

// A scenario is a column of the matrix.
type scenario int

const (
	quorateActive scenario = iota + 1
	peerActive
	takeoverToQuorate
	takeoverToPeer
	equalPriority
	wrongAuth
	wrongInterval
	wrongList
	badChecksum
)

var scenarios = []scenario{quorateActive, peerActive, takeoverToQuorate, takeoverToPeer, equalPriority, wrongAuth,
	wrongInterval, wrongList, badChecksum}

// String returns the heading of the scenario's column.
func (s scenario) String() string {
	switch s {
	case quorateActive:
		return "quorate active"
	case peerActive:
		return "peer active"
	case takeoverToQuorate:
		return "to quorate"
	case takeoverToPeer:
		return "to peer"
	case equalPriority:
		return "tie"
	case wrongAuth:
		return "auth"
	case wrongInterval:
		return "interval"
	case wrongList:
		return "VIP list"
	case badChecksum:
		return "checksum"
	}
	return fmt.Sprintf("scenario(%d)", int(s))
}

// A virtualRouter is quorate's configuration of one virtual router.
type virtualRouter struct {
	vrid        uint8
	version     int
	unicast     bool
	vmac        bool
	addresses   []netip.Prefix
	foreignAddr netip.Prefix // an address that is not one of its VIPs
	interval    time.Duration
	password    string
	checksum    string // unset if empty
	alsoV2      bool   // use VRRPv2 as well as VRRPv3
	outranked   string // for a cluster; unset if empty
	preempt     string // for a standalone router; unset if empty
}

func (v virtualRouter) is6() bool { return v.addresses[0].Addr().Is6() }

// A peerConfig is the peer's configuration of one virtual router.
type peerConfig struct {
	virtual  virtualRouter
	priority int
	interval time.Duration
	password string
	vips     []netip.Prefix
}

// A result is a cell of the matrix.
type result struct {
	failed bool
	// note is a footnote for a cell that passed.
	note string
}

// A row is one combination of everything but the scenario.
type row struct {
	peer    peerKind
	mode    mode
	version int
	ip6     bool
	unicast bool
	vmac    bool

	virtual virtualRouter
	cells   map[scenario]result
}

// String names a row in messages.
func (r *row) String() string {
	return strings.Join(r.words(), " ")
}

func (r *row) words() []string {
	pick := func(yes bool, a, b string) string {
		if yes {
			return a
		}
		return b
	}
	return []string{r.peer.String(), r.mode.String(), fmt.Sprintf("v%d", r.version), pick(r.ip6, "IPv6", "IPv4"),
		pick(r.unicast, "unicast", "multicast"), pick(r.vmac, "vmac", "-")}
}

// matrix returns all rows in the order in which they are printed.
func matrix() (all []*row) {
	for _, peer := range []peerKind{keepalivedKind, frrKind} {
		for _, m := range []mode{cluster, standalone} {
			for _, version := range []int{2, 3} {
				for n := range 8 {
					all = append(all, &row{
						peer:    peer,
						mode:    m,
						version: version,
						ip6:     n&4 != 0,
						unicast: n&2 != 0,
						vmac:    n&1 != 0,
						cells:   map[scenario]result{},
					})
				}
			}
		}
	}
	return all
}

// unsupported returns the reason why the row's combination cannot exist, or "" if it can.
func (r *row) unsupported() string {
	switch {
	case r.version == 2 && r.ip6:
		return "VRRPv2 does not support IPv6 (RFC 3768, section 1)"
	case r.peer == frrKind && r.unicast:
		return "FRR's vrrpd supports only multicast"
	}
	return ""
}

// inapplicable returns the reason why a scenario does not apply to the row, or "" if it does.
func (r *row) inapplicable(s scenario) string {
	if s == wrongAuth && r.version == 3 {
		return "VRRPv3 has no authentication (RFC 9568, section 9)"
	}
	return ""
}

// formatMatrix returns the matrix as text, with a legend and footnotes.
func formatMatrix(rows []*row) string {
	head := []string{"peer", "election", "", "", "", ""}
	for _, s := range scenarios {
		head = append(head, s.String())
	}
	lines := [][]string{head}
	var notes []string
	note := func(why string) string {
		i := slices.Index(notes, why)
		if i < 0 {
			i = len(notes)
			notes = append(notes, why)
		}
		return fmt.Sprintf("(%d)", i+1)
	}
	for _, r := range rows {
		line := r.words()
		for _, s := range scenarios {
			c, run := r.cells[s]
			why := r.unsupported()
			if why == "" {
				why = r.inapplicable(s)
			}
			switch {
			case why != "":
				line = append(line, note(why))
			case !run:
				line = append(line, "not run")
			case c.failed:
				line = append(line, "FAILED")
			case c.note != "":
				line = append(line, "pass "+note(c.note))
			default:
				line = append(line, "pass")
			}
		}
		lines = append(lines, line)
	}
	return columns(lines) + legend + footnotes(notes)
}

const legend = `
... active   only that side sends adverts and serves the VIP, for longer than the other side's down timer
to quorate   the peer shuts down or is isolated, or quorate starts with the higher priority
to peer      quorate shuts down, or the peer starts with the higher priority
tie          a Backup with equal priority stays Backup; of two Active routers the higher address wins
auth, interval, VIP list, checksum
             a misconfigured peer with priority 254, or forged packets: where quorate must reject them, it
             counts them under the right reason and the VIP does not move
`

func columns(lines [][]string) string {
	var width []int
	for _, l := range lines {
		for i, w := range l {
			if i == len(width) {
				width = append(width, 0)
			}
			width[i] = max(width[i], len(w))
		}
	}
	var b strings.Builder
	for _, l := range lines {
		var line strings.Builder
		for i, w := range l {
			fmt.Fprintf(&line, "%-*s  ", width[i], w)
		}
		b.WriteString(strings.TrimRight(line.String(), " ") + "\n")
	}
	return b.String()
}

func footnotes(notes []string) string {
	var b strings.Builder
	for i, n := range notes {
		fmt.Fprintf(&b, "(%d) %s\n", i+1, n)
	}
	return b.String()
}
