package readme

import (
	"cmp"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/quorate/quorate/tests/testutil/must"
)

// findingSubjects has the words with which the manual describes a finding, where it does not use
// the finding's ID.
var findingSubjects = map[string]string{
	"address-gone":      "change the IP address",
	"address-proto":     "Linux 5.18",
	"bad-certificate":   "certificate expires",
	"clock-rate":        "clock rates",
	"device":            "no carrier",
	"disk":              "completes a write",
	"duplicate-address": "duplicate IP address",
	"fabric":            "cloud networks",
	"forged-mac":        "forged transmits",
	"joining":           "get its vote",
	"kernel":            "Linux 5.8",
	"lan":               "ignore gratuitous ARP",
	"lease-differs":     "the same `lease",
	"na":                "unsolicited Neighbor Advertisements",
	"new-devices":       "interface is added",
	"node-silent":       "unreachable",
	"not-ready":         "confirms no leases",
	"other-formation":   "same name and key",
	"queue":             "qdisc",
	"rtt":               "round-trip time",
	"source-nat":        "NAT rule",
	"vrrp-differs":      "mismatched settings",
}

// TestFindingTopics checks that the page to which a finding refers mentions that finding.
func TestFindingTopics(t *testing.T) {
	const docs = "../../../docs/"
	topicPattern := regexp.MustCompile(`See \[([\w-]+\.md)`)
	findings := string(must.Get(os.ReadFile(docs + "findings.md"))(t))
	checked := 0
	for _, section := range strings.Split(findings, "\n## ")[1:] {
		id, text, _ := strings.Cut(section, "\n")
		topic := topicPattern.FindStringSubmatch(text)
		if topic == nil {
			continue
		}
		checked++
		subject := cmp.Or(findingSubjects[id], id)
		words := strings.Fields(strings.ReplaceAll(regexp.QuoteMeta(subject), "-", " "))
		mention := regexp.MustCompile(`(?i)\b` + strings.Join(words, `[-_\s]+`) + `\b`)
		if !mention.Match(must.Get(os.ReadFile(docs + topic[1]))(t)) {
			t.Errorf("the finding %s refers to %s, which does not mention %q; want the page to contain "+
				"the finding's ID or its entry in findingSubjects", id, topic[1], subject)
		}
	}
	if checked < 50 {
		t.Errorf("findings.md has %d findings that refer to a page, want at least 50", checked)
	}
}
