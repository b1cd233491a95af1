package readme

import (
	"cmp"
	"regexp"
	"strings"
	"testing"

	"github.com/quorate/quorate/tests/testutil/manual"
)

// findingSubjects has the words with which the manual describes a finding, where it does not use
// the finding's ID.
var findingSubjects = map[string]string{
	"address-gone":      "change the IP address",
	"address-proto":     "Linux 5.18",
	"bad-certificate":   "certificate expires",
	"check":             "health check",
	"clock-rate":        "clock rates",
	"daemon":            "daemon last exited",
	"disk":              "completes a sync",
	"duplicate-address": "duplicate IP address",
	"fabric":            "provider's command-line tool",
	"forged-mac":        "forged transmits",
	"group":             "VIP is down",
	"host-mismatch":     "identical route",
	"kernel":            "Linux 5.8",
	"key-file":          "cluster key",
	"lan":               "layer 2 segment",
	"lease-differs":     "the same `lease",
	"na":                "unsolicited Neighbor Advertisements",
	"network-path":      "tests both networks",
	"new-devices":       "interface is added",
	"node-silent":       "unreachable",
	"nonlocal-bind":     "ip_nonlocal_bind",
	"not-ready":         "confirms no leases",
	"other-formation":   "same name and key",
	"other-version":     "upgrade",
	"path":              "AS path",
	"program":           "file permissions",
	"queue":             "qdisc",
	"removed":           "remove a node",
	"route":             "128 routes",
	"rtt":               "round-trip time",
	"source-nat":        "NAT rule",
	"standby":           "no other node is eligible",
	"vrrp-differs":      "mismatched settings",
}

// mentionPattern returns a pattern that matches subject in any case, with any separator between its
// words.
func mentionPattern(subject string) *regexp.Regexp {
	words := strings.Fields(strings.ReplaceAll(regexp.QuoteMeta(subject), "-", " "))
	return regexp.MustCompile(`(?i)\b` + strings.Join(words, `[-_\s]+`) + `\b`)
}

// sectionAt returns the title and the text of the section with the given anchor, including its
// heading and subsections. The title of the page does not count as a section.
func sectionAt(page, anchor string) (title, text string) {
	level := 0
	inCode := false // a comment in a code block looks like a heading
	for line := range strings.Lines(page) {
		if strings.HasPrefix(line, "```") {
			inCode = !inCode
		}
		if m := headingPattern.FindStringSubmatch(line); m != nil && !inCode {
			depth := strings.Index(line, " ")
			if depth <= level {
				break
			}
			if level == 0 && depth > 1 && anchors(line)[anchor] {
				level, title = depth, m[1]
			}
		}
		if level > 0 {
			text += line
		}
	}
	return title, text
}

// checkFindingLink checks a link in the entry of the finding id.
func checkFindingLink(t *testing.T, id, label, target string) {
	t.Helper()
	page, anchor, _ := strings.Cut(target, "#")
	title, text := sectionAt(manual.Read(t, docsDir+"/"+page)[0].Text, anchor)
	if title == "" {
		t.Errorf("the finding %s links to %s, want a link with the anchor of a section", id, target)
		return
	}
	if label != title {
		t.Errorf("the link from the finding %s to %s has the text %q, want the title %q", id, target, label, title)
	}
	if subject := cmp.Or(findingSubjects[id], id); !mentionPattern(subject).MatchString(text) {
		t.Errorf("the finding %s links to %s, which does not mention %q; want the section to contain "+
			"the finding's ID or its entry in findingSubjects", id, target, subject)
	}
}

// TestFindingTopics checks that every link of a finding leads to a section that mentions the finding.
func TestFindingTopics(t *testing.T) {
	labelledLink := regexp.MustCompile(`\[([^\]]+)\]\(([^)\s]+)\)`)
	findings := manual.Read(t, docsDir+"/findings.md")[0].Text
	linked := map[string]bool{}
	for _, entry := range strings.Split(findings, "\n### ")[1:] {
		id, text, _ := strings.Cut(entry, "\n")
		for _, link := range labelledLink.FindAllStringSubmatch(text, -1) {
			linked[id] = true
			checkFindingLink(t, id, link[1], link[2])
		}
	}
	if len(linked) < 50 {
		t.Errorf("findings.md has %d findings that link to a section, want at least 50", len(linked))
	}
	for id := range findingSubjects {
		if !linked[id] {
			t.Errorf("findingSubjects has an entry for %s, want entries only for findings with a link", id)
		}
	}
}

func TestSectionAt(t *testing.T) {
	const (
		nested = "### Nested one\ntext\n"
		first  = "## First\n```\n# comment\n```\n" + nested
		last   = "## Last\nend\n"
	)
	for anchor, want := range map[string]string{
		"first": first, "nested-one": nested, "last": last, "title": "", "comment": "", "": "",
	} {
		if _, got := sectionAt("# Title\n"+first+last, anchor); got != want {
			t.Errorf("sectionAt(%q) = %q, want %q", anchor, got, want)
		}
	}
}
