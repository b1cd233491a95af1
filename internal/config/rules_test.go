package config

import (
	"slices"
	"strings"
	"testing"

	"github.com/quorate/quorate/fsm"
)

// ruleMessages holds a part of the message of each rule that has a hint.
var ruleMessages = map[fsm.ProblemCode]string{
	fsm.ProblemCheckWithoutType:        "has no health check type",
	fsm.ProblemCheckMultipleTypes:      "has exactly one type",
	fsm.ProblemInsecureWithoutTLS:      "requires an https URL",
	fsm.ProblemCAWithoutTLS:            "requires an https URL",
	fsm.ProblemInsecureWithCA:          "cannot be combined with ca",
	fsm.ProblemNoAddresses:             "must contain at least one address",
	fsm.ProblemVMACWithoutVRRP:         "requires vrrp.id, from which the virtual MAC address is derived (RFC 9568, section 7.3)",
	fsm.ProblemVMACWithAdvertInterface: "cannot be combined with vrrp.interface",
	fsm.ProblemVRRPv2WithIPv6:          "version 2 does not support the group's IPv6 addresses",
	fsm.ProblemVRRPv3WithPassword:      "version 3 has no authentication",
	fsm.ProblemVRRPInterval:            "in whole",
	fsm.ProblemTTLRange:                "must not exceed max_ttl",
	fsm.ProblemNoPeerForFamily:         "no router would receive its adverts",
	fsm.ProblemNoAdvertisedAddress:     "at least one address of each family must be advertised",
	fsm.ProblemIPv4Only:                "applies only to IPv4",
	fsm.ProblemDuplicateRoute:          "duplicate route: same network, table and metric",
	fsm.ProblemNextHopIsVIP:            "is a VIP of this group, so the host would be its own next hop",
	fsm.ProblemNoNextHop:               "required",
	fsm.ProblemOnLinkWithoutNextHop:    "requires via",
	fsm.ProblemOnLinkWithoutInterface:  "requires interface",
	fsm.ProblemRuleFamilyMismatch:      "the rule can never match",
	fsm.ProblemRouteFamilyMismatch:     "is in a different address family than",
	fsm.ProblemRuleWithoutSelector:     "has no selector",
	fsm.ProblemBGPPrefixLength:         "must have the prefix length /",
	fsm.ProblemBGPWithVRRP:             "cannot be combined with announce: bgp, because VRRP requires a shared LAN",
	fsm.ProblemInvalidLabel:            "must be INTERFACE or INTERFACE:TEXT, at most",
	fsm.ProblemTooLong:                 "must be at most",
	fsm.ProblemApartFromSelf:           "a group cannot be apart",
	fsm.ProblemTogetherWithSelf:        "a group cannot list itself in together",
	fsm.ProblemApartAndTogether:        "must also be together with",
	fsm.ProblemPolicyMismatch:          "move together",
	fsm.ProblemDuplicate:               "duplicate",
}

// checkRuleHints checks that output, the errors for all test files, shows every rule's message
// together with its hint.
func checkRuleHints(t *testing.T, output string) {
	t.Helper()
	lines := strings.Split(output, "\n")
	for code, rule := range ruleHints {
		message, ok := ruleMessages[code]
		if !ok {
			t.Errorf("problem code %d has a hint but no entry in ruleMessages, want one", code)
			continue
		}
		hasBoth := func(line string) bool {
			return strings.Contains(line, message) && strings.Contains(line, rule.hint)
		}
		if !slices.ContainsFunc(lines, hasBoth) {
			t.Errorf("no sample in testdata produces the error %q with the hint %q, want one for each rule",
				message, rule.hint)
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
		t.Errorf("Parse(group named \"required\" that is both apart and together) = %v, want the hint %q", err, want)
	}
}
