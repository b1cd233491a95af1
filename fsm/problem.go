package fsm

import (
	"fmt"
	"strings"

	"github.com/quorate/quorate/internal/util/humanize"
)

// A Problem is one validation error in a cluster configuration.
type Problem struct {
	// Path is the offending key as written in a configuration file, such as vips.web.routes[0].via.
	Path  string
	Text  string // description of the error
	Value string // offending value; empty if there is none to show
	First string // for a duplicate, the key of the first occurrence
}

// String formats the problem as a single line.
func (p Problem) String() string {
	s := p.Path + ": " + p.Text + humanize.Prefixed(", first at ", p.First)
	if p.Value != "" {
		s += fmt.Sprintf(", got %.100q", p.Value)
	}
	return s
}

// A CodedProblem is a Problem with a code that identifies the violated rule. The code is not a
// field of Problem, because a new field would break unkeyed Problem literals.
type CodedProblem struct {
	Problem
	Code ProblemCode
}

// A ProblemCode identifies a validation rule, so that callers need not match on Problem.Text. Codes
// are never stored or sent to other nodes.
type ProblemCode int

// Problem codes. Later versions may append codes, also for rules that now report ProblemOther.
const (
	ProblemOther ProblemCode = iota // a rule without a code of its own

	ProblemCheckWithoutType       // a health check has no type
	ProblemCheckMultipleTypes     // a health check has more than one type
	ProblemInsecureWithoutTLS     // insecure is set for an http URL
	ProblemCAWithoutTLS           // ca is set for an http URL
	ProblemInsecureWithCA         // both insecure and ca are set
	ProblemNoAddresses            // a group has no addresses
	ProblemVMACWithoutVRRP        // vmac is set without a VRRP ID
	ProblemVRRPv2WithIPv6         // a VRRP version 2 group has IPv6 addresses
	ProblemVRRPv3WithPassword     // a VRRP version 3 group has a password
	ProblemVRRPInterval           // the VRRP version cannot encode the interval
	ProblemTTLRange               // a peer's min_ttl is 0 or above max_ttl
	ProblemNoPeerForFamily        // an address family has no unicast peer
	ProblemNoAdvertisedAddress    // an address family has no advertised address
	ProblemIPv4Only               // an IPv6 address has a scope or label
	ProblemDuplicateRoute         // two routes share network, table and metric
	ProblemNextHopIsVIP           // a next hop is a VIP of the same group
	ProblemNoNextHop              // a route has neither via nor interface
	ProblemOnLinkWithoutNextHop   // onlink is set without via
	ProblemOnLinkWithoutInterface // onlink is set without interface
	ProblemRuleFamilyMismatch     // a rule mixes address families
	ProblemRouteFamilyMismatch    // a route mixes address families
	ProblemRuleWithoutSelector    // a rule would match all traffic
	ProblemBGPPrefixLength        // a BGP address is not a /32 or /128
	ProblemBGPWithVRRP            // a BGP group has a VRRP ID
	ProblemInvalidLabel           // an address label is malformed
	ProblemTooLong                // a string exceeds its maximum length
	ProblemApartFromSelf          // a group lists itself in apart
	ProblemTogetherWithSelf       // a group lists itself in together
	ProblemApartAndTogether       // two groups are both apart and together
	ProblemPolicyMismatch         // groups that must be together differ in placement or preempt
	ProblemDuplicate              // any other value that must be unique is repeated

	ProblemVMACWithAdvertInterface // both vmac and vrrp.interface are set
)

// A section is the position in the configuration that is being validated. All sections report to
// the same sink.
type section struct {
	path string
	sink *problemSink
}

// A problemSink passes problems to the consumer of Document.AllProblems, until that wants no more.
type problemSink struct {
	yield   func(CodedProblem) bool
	stopped bool
}

func (s *problemSink) add(p CodedProblem) { s.stopped = s.stopped || !s.yield(p) }

// child returns the section for a key below s, or s itself if the key is empty.
func (s section) child(key string) section {
	return section{strings.Trim(s.path+"."+key, "."), s.sink}
}

func (s section) item(key string, i int) section { return s.child(fmt.Sprintf("%s[%d]", key, i)) }

// addProblem records that the value at key is invalid, with the code ProblemOther.
func (s section) addProblem(key string, value any, format string, args ...any) {
	s.addCodedProblem(ProblemOther, key, value, format, args...)
}

// addCodedProblem records that the value at key violates the rule identified by code.
func (s section) addCodedProblem(code ProblemCode, key string, value any, format string, args ...any) {
	if s.sink.stopped {
		return
	}
	p := Problem{Path: s.child(key).path, Text: fmt.Sprintf(format, args...), Value: fmt.Sprint(value)}
	s.sink.add(CodedProblem{Problem: p, Code: code})
}

// seenPaths maps each value that must be unique to the path of its first occurrence.
type seenPaths map[any]string

// checkUnique reports a problem if value is already in seen, and adds it otherwise.
func (s section) checkUnique(code ProblemCode, seen seenPaths, value any, text string) {
	if first, dup := seen[value]; dup {
		p := Problem{Path: s.path, Text: text, Value: fmt.Sprint(value), First: first}
		s.sink.add(CodedProblem{Problem: p, Code: code})
		return
	}
	seen[value] = s.path
}
