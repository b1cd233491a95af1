package config

import (
	"slices"
	"strings"
	"testing"

	"github.com/quorate/quorate/fsm"
)

// ruleMessages holds a part of the message of each rule that has a hint.
var ruleMessages = map[fsm.ProblemCode]string{
	fsm.ProblemCheckWithoutType:       "tests nothing",
	fsm.ProblemCheckMultipleTypes:     "a check tests one thing",
	fsm.ProblemInsecureWithoutTLS:     "the URL is http: there is no",
	fsm.ProblemCAWithoutTLS:           "is for https, and the URL is http",
	fsm.ProblemInsecureWithCA:         "contradicts ca",
	fsm.ProblemNoAddresses:            "must name at least one address",
	fsm.ProblemVMACWithoutVRRP:        "a virtual MAC address is made",
	fsm.ProblemVRRPv2WithIPv6:         "version 2 knows no IPv6",
	fsm.ProblemVRRPv3WithPassword:     "version 3 has no authentication",
	fsm.ProblemVRRPInterval:           "in whole",
	fsm.ProblemTTLRange:               "must be at most max_ttl",
	fsm.ProblemNoPeerForFamily:        "nobody would hear its adverts",
	fsm.ProblemNoAdvertisedAddress:    "would leave adverts without an address",
	fsm.ProblemIPv4Only:               "is for IPv4",
	fsm.ProblemDuplicateRoute:         "the same network in the same table",
	fsm.ProblemNextHopIsVIP:           "is an address of the group itself",
	fsm.ProblemNoNextHop:              "required",
	fsm.ProblemOnLinkWithoutNextHop:   "is about the next hop",
	fsm.ProblemOnLinkWithoutInterface: "needs interface",
	fsm.ProblemRuleFamilyMismatch:     "nothing matches both",
	fsm.ProblemRouteFamilyMismatch:    "is of another family",
	fsm.ProblemRuleWithoutSelector:    "selects nothing",
	fsm.ProblemBGPPrefixLength:        "must be a single address",
	fsm.ProblemBGPWithVRRP:            "VRRP is for routers on one LAN",
	fsm.ProblemInvalidLabel:           "must be DEVICE or DEVICE:TEXT",
	fsm.ProblemTooLong:                "must have at most",
	fsm.ProblemApartFromSelf:          "a group cannot be apart",
	fsm.ProblemTogetherWithSelf:       "a group is together",
	fsm.ProblemApartAndTogether:       "is to be together",
	fsm.ProblemPolicyMismatch:         "move as one",
	fsm.ProblemDuplicate:              "written twice",
}

// checkRuleHints checks that output, the errors for all test files, shows every rule's message
// together with its hint.
func checkRuleHints(t *testing.T, output string) {
	t.Helper()
	lines := strings.Split(output, "\n")
	for code, rule := range ruleHints {
		message, ok := ruleMessages[code]
		if !ok {
			t.Errorf("problem code %d is missing from ruleMessages", code)
			continue
		}
		hasBoth := func(line string) bool { return strings.Contains(line, message) && strings.Contains(line, rule.hint) }
		if !slices.ContainsFunc(lines, hasBoth) {
			t.Errorf("no test file produces %q with the hint %q", message, rule.hint)
		}
	}
}

// TestHintIgnoresGroupName checks that a group name in a message does not select the hint of
// another rule whose message contains the same word.
func TestHintIgnoresGroupName(t *testing.T) {
	_, err := Parse("quorate.yaml", []byte(`cluster: prod
node: n1
address: 127.0.0.1:7950
peers: [127.0.0.1:7950]
key_file: /x
vips:
  required: {addresses: [10.0.0.200/24], together: [db], apart: [db]}
  db: {addresses: [10.0.0.201/24]}
`))
	if want := ruleHints[fsm.ProblemApartAndTogether].hint; err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("got %v, want the hint %q", err, want)
	}
}
