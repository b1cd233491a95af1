package bgp

import (
	"encoding/binary"
	"fmt"
	"time"

	"github.com/osrg/gobgp/v4/pkg/packet/bgp"
)

// longestRestart bounds for how long a neighbour may say that it forwards while it restarts. Usual are two minutes.
const maxRestartTime = 5 * time.Minute

// A peer is what a neighbour has said of itself.
type peerInfo struct {
	as      uint32
	hold    time.Duration
	restart time.Duration // for how long it goes on forwarding when BGP restarts there (RFC 4724); zero: it does not
	refresh bool          // it says its routes again when it is asked (RFC 2918)
}

// extended stands in place of the first parameter's type when parameters have lengths of two octets (RFC 9072).
const extendedParamsType = 255

// parseOpen reads the neighbour's OPEN. An error is what the neighbour is told too. It reads no capability but those that matter here, since the others may have any form.
func parseOpen(b []byte, fam bgp.Family) (p peerInfo, err error) {
	openError := func(sub uint8, data []byte, format string, args ...any) error {
		return bgp.NewMessageError(bgp.BGP_ERROR_OPEN_MESSAGE_ERROR, sub, data, fmt.Sprintf(format, args...))
	}
	errTruncated := openError(0, nil, "its OPEN is not complete")
	if len(b) < 10 {
		return p, errTruncated
	}
	if b[0] != 4 {
		return p, openError(bgp.BGP_ERROR_SUB_UNSUPPORTED_VERSION_NUMBER, []byte{0, 4}, "it speaks version %d of BGP, want 4", b[0])
	}
	p.hold = min(HoldTime, time.Duration(binary.BigEndian.Uint16(b[3:]))*time.Second)
	rest, size := b[9:], 1
	if len(b) > 10 && b[9] != 0 && b[10] == extendedParamsType {
		rest, size = b[11:], 2
	}
	params, _, ok := cutLengthPrefixed(rest, size)
	for ok && len(params) > 0 {
		kind, value := params[0], []byte(nil)
		if value, params, ok = cutLengthPrefixed(params[1:], size); ok && kind == bgp.BGP_OPT_CAPABILITY {
			ok = p.parseCapabilities(value, fam)
		}
	}
	switch {
	case !ok:
		return p, errTruncated
	case p.as == 0:
		return p, openError(bgp.BGP_ERROR_SUB_UNSUPPORTED_CAPABILITY, []byte{uint8(bgp.BGP_CAP_FOUR_OCTET_AS_NUMBER), 0},
			"it does not know AS numbers of four octets (RFC 6793)")
	case p.hold == 0: // it wants no keepalives, and would keep the routes of a dead host for ever
		return p, openError(bgp.BGP_ERROR_SUB_UNACCEPTABLE_HOLD_TIME, nil, "its hold time is 0: set one there, such as 9 s")
	case p.hold < 3*time.Second:
		return p, openError(bgp.BGP_ERROR_SUB_UNACCEPTABLE_HOLD_TIME, nil, "its hold time is %s, want 3 s at least", p.hold)
	}
	return p, nil
}

// capabilities reads those of one parameter, and reports whether they are complete.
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
			seconds := binary.BigEndian.Uint16(value) & 0xfff // four flags are before it
			for tuples := value[2:]; len(tuples) >= 4; tuples = tuples[4:] {
				if bgp.NewFamily(binary.BigEndian.Uint16(tuples), tuples[2]) == fam {
					p.restart = min(maxRestartTime, time.Duration(seconds)*time.Second)
				}
			}
		}
	}
	return true
}

// A farewell is the reason for which a neighbour ends a session. The zero farewell is none.
type notification struct {
	code, sub uint8
	text      string // of the person who did it
}

// readFarewell reads a NOTIFICATION (RFC 4271, section 4.5).
func parseNotification(b []byte) (n notification) {
	if len(b) >= 4 && b[0] == bgp.BGP_ERROR_CEASE && b[1] == bgp.BGP_ERROR_SUB_HARD_RESET {
		b = b[2:] // the reason for it is inside (RFC 8538)
	}
	if len(b) < 2 {
		return n
	}
	n.code, n.sub = b[0], b[1]
	if n.code == bgp.BGP_ERROR_CEASE && (n.sub == bgp.BGP_ERROR_SUB_ADMINISTRATIVE_SHUTDOWN || n.sub == bgp.BGP_ERROR_SUB_ADMINISTRATIVE_RESET) {
		text, _, _ := cutLengthPrefixed(b[2:], 1) // RFC 9003
		n.text = string(text)
	}
	return n
}

func (n notification) Error() string {
	switch {
	case n.code == 0:
		return "it ends the session without a reason"
	case n.text == "":
		return fmt.Sprintf("it ends the session: %s", bgp.NewNotificationErrorCode(n.code, n.sub))
	}
	return fmt.Sprintf("it ends the session: %s: %q", bgp.NewNotificationErrorCode(n.code, n.sub), n.text)
}

// lasts reports whether the neighbour has dropped the routes and takes none again until a person changes something there.
func (n notification) isPermanent() bool {
	return n.code == bgp.BGP_ERROR_CEASE && (n.sub == bgp.BGP_ERROR_SUB_MAXIMUM_NUMBER_OF_PREFIXES_REACHED ||
		n.sub == bgp.BGP_ERROR_SUB_ADMINISTRATIVE_SHUTDOWN || n.sub == bgp.BGP_ERROR_SUB_PEER_DECONFIGURED)
}
