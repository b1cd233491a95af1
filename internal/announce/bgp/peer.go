package bgp

import (
	"encoding/binary"
	"fmt"
	"time"

	"github.com/osrg/gobgp/v4/pkg/packet/bgp"
)

// maxRestartTime caps the graceful restart time that a neighbor advertises. Two minutes is typical.
const maxRestartTime = 5 * time.Minute

// A peerInfo holds the parameters from a neighbor's OPEN message.
type peerInfo struct {
	as   uint32
	hold time.Duration
	// Graceful restart time (RFC 4724); zero if the neighbor stops forwarding during a restart.
	restart time.Duration
	refresh bool // the neighbor supports route refresh (RFC 2918)
}

// extendedParamsType, in place of the first parameter's type, indicates that optional parameters
// have two-octet lengths (RFC 9072).
const extendedParamsType = 255

// parseOpen parses the body of a neighbor's OPEN message. Errors are of type *bgp.MessageError, so
// they can be sent back as a NOTIFICATION. Only the capabilities that this package uses are parsed,
// since the others may have any format.
func parseOpen(b []byte, fam bgp.Family) (p peerInfo, err error) {
	openError := func(sub uint8, data []byte, format string, args ...any) error {
		return bgp.NewMessageError(bgp.BGP_ERROR_OPEN_MESSAGE_ERROR, sub, data, fmt.Sprintf(format, args...))
	}
	errTruncated := openError(0, nil, "the neighbour's OPEN is truncated")
	if len(b) < 10 {
		return p, errTruncated
	}
	if b[0] != 4 {
		return p, openError(bgp.BGP_ERROR_SUB_UNSUPPORTED_VERSION_NUMBER, []byte{0, 4},
			"the neighbour uses BGP version %d, want 4", b[0])
	}
	p.hold = min(HoldTime, time.Duration(binary.BigEndian.Uint16(b[3:]))*time.Second)
	rest := b[9:]
	size := 1
	if len(b) > 10 && b[9] != 0 && b[10] == extendedParamsType {
		rest = b[11:]
		size = 2
	}
	params, _, ok := cutLengthPrefixed(rest, size)
	for ok && len(params) > 0 {
		kind := params[0]
		value := []byte(nil)
		value, params, ok = cutLengthPrefixed(params[1:], size)
		if ok && kind == bgp.BGP_OPT_CAPABILITY {
			ok = p.parseCapabilities(value, fam)
		}
	}
	switch {
	case !ok:
		return p, errTruncated
	case p.as == 0:
		return p, openError(bgp.BGP_ERROR_SUB_UNSUPPORTED_CAPABILITY,
			[]byte{uint8(bgp.BGP_CAP_FOUR_OCTET_AS_NUMBER), 0},
			"the neighbour does not support four-octet AS numbers (RFC 6793)")
	case p.hold == 0: // without keepalives, the neighbor would keep a dead host's routes forever
		return p, openError(bgp.BGP_ERROR_SUB_UNACCEPTABLE_HOLD_TIME, nil,
			"the neighbour's hold time is 0: configure one on it, such as 9 s")
	case p.hold < 3*time.Second:
		return p, openError(bgp.BGP_ERROR_SUB_UNACCEPTABLE_HOLD_TIME, nil,
			"the neighbour's hold time is %s, want at least 3 s", p.hold)
	}
	return p, nil
}

// parseCapabilities parses the capabilities in one optional parameter. It returns false if they are
// truncated.
func (p *peerInfo) parseCapabilities(b []byte, fam bgp.Family) bool {
	for len(b) > 0 {
		kind := bgp.BGPCapabilityCode(b[0])
		value, rest, ok := cutLengthPrefixed(b[1:], 1)
		if !ok {
			return false
		}
		b = rest
		switch {
		case kind == bgp.BGP_CAP_ROUTE_REFRESH:
			p.refresh = true
		case kind == bgp.BGP_CAP_FOUR_OCTET_AS_NUMBER && len(value) == 4:
			p.as = binary.BigEndian.Uint32(value)
		case kind == bgp.BGP_CAP_GRACEFUL_RESTART && len(value) >= 2:
			seconds := binary.BigEndian.Uint16(value) & 0xfff // the top four bits are flags
			for tuples := value[2:]; len(tuples) >= 4; tuples = tuples[4:] {
				if bgp.NewFamily(binary.BigEndian.Uint16(tuples), tuples[2]) == fam {
					p.restart = min(maxRestartTime, time.Duration(seconds)*time.Second)
				}
			}
		}
	}
	return true
}

// A notification is the error for a NOTIFICATION message, with which a neighbor ends the session.
// The zero value means that no reason was given.
type notification struct {
	code, sub uint8
	text      string // shutdown message from the neighbor's operator
}

// parseNotification parses the body of a NOTIFICATION message (RFC 4271, section 4.5).
func parseNotification(b []byte) (n notification) {
	if len(b) >= 4 && b[0] == bgp.BGP_ERROR_CEASE && b[1] == bgp.BGP_ERROR_SUB_HARD_RESET {
		b = b[2:] // a Hard Reset encapsulates the actual reason (RFC 8538)
	}
	if len(b) < 2 {
		return n
	}
	n.code = b[0]
	n.sub = b[1]
	if n.code == bgp.BGP_ERROR_CEASE &&
		(n.sub == bgp.BGP_ERROR_SUB_ADMINISTRATIVE_SHUTDOWN || n.sub == bgp.BGP_ERROR_SUB_ADMINISTRATIVE_RESET) {
		text, _, _ := cutLengthPrefixed(b[2:], 1) // shutdown communication (RFC 9003)
		n.text = string(text)
	}
	return n
}

func (n notification) Error() string {
	switch {
	case n.code == 0:
		return "the neighbour closed the session without a reason"
	case n.text == "":
		return fmt.Sprintf("the neighbour closed the session: %s", bgp.NewNotificationErrorCode(n.code, n.sub))
	}
	return fmt.Sprintf("the neighbour closed the session: %s: %q", bgp.NewNotificationErrorCode(n.code, n.sub), n.text)
}

// isPermanent reports whether the neighbor has dropped the routes and will accept none until its
// operator intervenes.
func (n notification) isPermanent() bool {
	return n.code == bgp.BGP_ERROR_CEASE && (n.sub == bgp.BGP_ERROR_SUB_MAXIMUM_NUMBER_OF_PREFIXES_REACHED ||
		n.sub == bgp.BGP_ERROR_SUB_ADMINISTRATIVE_SHUTDOWN || n.sub == bgp.BGP_ERROR_SUB_PEER_DECONFIGURED)
}
