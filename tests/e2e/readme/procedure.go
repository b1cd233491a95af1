package readme

import (
	"fmt"
	"regexp"
	"strings"
)

// A step is one action of a procedure in the manual: either a command or a file to write.
type step struct {
	host    string // a host name, or "all"
	command string
	output  string // the output shown below the command; empty if the page shows none
	path    string // the file to write, if command is empty
	content string
}

var (
	// indentedBlockPattern is like codeBlockPattern, but also matches code blocks that are indented
	// inside a numbered list.
	indentedBlockPattern = regexp.MustCompile("(?ms)^( *)```(\\w*)\n(.*?)^ *```$")
	promptPattern        = regexp.MustCompile(`^(n\d|all)# (.+)$`)
	// filePattern matches the comment that names the file which a code block belongs in.
	filePattern = regexp.MustCompile(`(?m)^# (/\S+) on all\b`)
)

// parseSteps returns the steps in a section of the manual. A console block holds commands after a
// prompt that names the host, each followed by its output. Any other block is a step only if a
// comment in it names a file.
func parseSteps(section string) ([]step, error) {
	var steps []step
	for _, block := range indentedBlockPattern.FindAllStringSubmatch(section, -1) {
		indent := block[1]
		language := block[2]
		text := regexp.MustCompile("(?m)^"+indent).ReplaceAllString(block[3], "")
		if language != "console" {
			if m := filePattern.FindStringSubmatch(text); m != nil {
				steps = append(steps, step{host: "all", path: m[1], content: text})
			}
			continue
		}
		first := len(steps)
		for line := range strings.Lines(text) {
			m := promptPattern.FindStringSubmatch(strings.TrimSuffix(line, "\n"))
			switch {
			case m != nil:
				steps = append(steps, step{host: m[1], command: m[2]})
			case len(steps) == first:
				return nil, fmt.Errorf("console block starts without a prompt: %q", line)
			default:
				steps[len(steps)-1].output += line
			}
		}
	}
	return steps, nil
}

// variableOutput lists the parts of a command's output that differ between runs or kernels, in the
// order in which normalizeOutput replaces them.
var variableOutput = []struct {
	pattern     *regexp.Regexp
	replacement string
}{
	// After repeated stalls on a busy machine, `quorate status` recommends a longer lease for a
	// day.
	{regexp.MustCompile(`(?m)^note: owners were paused or unreachable .*(?:\n +.*)*`), ""},
	{regexp.MustCompile(`\S+:79\d\d/\S+`), "TOKEN"},
	{regexp.MustCompile(`\b[0-9a-f]{8}\b`), "ID"},
	{regexp.MustCompile(`\d+\.\d+\.\d+~[\w.+~-]+`), "0"}, // a development version
	// The reason in a row of `quorate status`, which a failover on a busy machine changes.
	{regexp.MustCompile(`(:\d\d +)(?:move|owner-lost|not-open)\b`), "${1}first"},
	{regexp.MustCompile(`\(clsact\)`), "(tcx)"},
	{regexp.MustCompile(`,? *leader(?: n\d)?,? ?`), " "},
	// Numbers are dropped, except in node names, IP addresses, and counts of voters and failures.
	{regexp.MustCompile(`(\bn\d\b|\d+(?:\.\d+){3}(?:[:/]\d+)?|\d+ (?:of \d+ )?(?:voter|failure))|\d+(?:[.:-]\d+)*`),
		"${1}#"},
	{regexp.MustCompile(`# s\b`), "# ms"},
	{regexp.MustCompile(` +`), " "},
	{regexp.MustCompile(`(?m)^ | $`), ""},
}

// normalizeOutput removes secrets, measurements, column widths and the identity of the leader.
func normalizeOutput(text string) string {
	for _, v := range variableOutput {
		text = v.pattern.ReplaceAllString(text, v.replacement)
	}
	return strings.TrimSpace(text) + "\n"
}

// swapNodes exchanges the names of two nodes in text.
func swapNodes(text, a, b string) string {
	return regexp.MustCompile(`\bn\d\b`).ReplaceAllStringFunc(text, strings.NewReplacer(a, b, b, a).Replace)
}

// matchesOutput reports whether a command's output is the one that the manual shows. In the manual,
// "..." stands for any number of lines if it is alone on its line, and otherwise for any text
// within the line.
func matchesOutput(shown, got string) bool {
	var pattern strings.Builder
	for line := range strings.Lines(normalizeOutput(shown)) {
		if line == "...\n" {
			pattern.WriteString(`(?:.*\n)*`)
		} else {
			pattern.WriteString(strings.ReplaceAll(regexp.QuoteMeta(line), `\.\.\.`, `.*`))
		}
	}
	return regexp.MustCompile(`\A` + pattern.String() + `\z`).MatchString(normalizeOutput(got))
}
