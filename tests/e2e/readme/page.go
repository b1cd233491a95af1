// Package readme tests the README and the manual's procedures as a new user would follow them, by
// running each command verbatim on separate hosts. It also checks the manual's links.
package readme

import (
	"fmt"
	"os"
	"regexp"
	"strings"

	"github.com/quorate/quorate/tests/testutil/manual"
)

// A command is a shell command line from the README.
type command struct {
	line    string
	comment string // the trailing shell comment
	output  string // the output shown below the command
}

// A page holds the commands of a README and the results that the README shows for them.
type page struct {
	commands []command // from code blocks
	inline   []string  // quorate commands from inline code spans
	config   string    // the configuration that `quorate init` writes
}

var (
	codeBlockPattern       = regexp.MustCompile("(?ms)^```(\\w*)\n(.*?)^```$")
	inlineCommandPattern   = regexp.MustCompile("`(quorate [^`]+)`")
	trailingCommentPattern = regexp.MustCompile(`^(\S.*?)\s+# (.+)$`)
)

// parsePage parses a README. It returns an error for a code block that it does not recognise, so
// that no command goes untested.
func parsePage(file string) (page, error) {
	var p page
	b, err := os.ReadFile(file)
	if err != nil {
		return p, err
	}
	for _, block := range codeBlockPattern.FindAllStringSubmatch(string(b), -1) {
		language := block[1]
		text := block[2]
		switch {
		case language == "yaml" && p.config == "":
			p.config = text
		case strings.HasPrefix(text, "$ "):
			for c := range strings.SplitSeq(text[2:], "\n$ ") {
				line, output, _ := strings.Cut(c, "\n")
				p.commands = append(p.commands, command{line: line, output: output})
			}
		default:
			for line := range strings.Lines(text) {
				c := command{line: strings.TrimSpace(line)}
				if m := trailingCommentPattern.FindStringSubmatch(c.line); m != nil {
					c.line = m[1]
					c.comment = m[2]
				}
				if language != "" || !knownCommandPattern.MatchString(c.line) {
					return p, fmt.Errorf("%s: unrecognised command %q: want one that matches knownCommandPattern, "+
						"in a code block without a language",
						file, c.line)
				}
				p.commands = append(p.commands, c)
			}
		}
	}
	for _, m := range inlineCommandPattern.FindAllStringSubmatch(codeBlockPattern.ReplaceAllString(string(b), ""), -1) {
		p.inline = append(p.inline, m[1])
	}
	return p, nil
}

// knownCommandPattern matches the programs that a README command may start with.
var knownCommandPattern = regexp.MustCompile(`^(sudo make|dpkg|quorate|docker compose|docker run|curl|dig|cd) `)

// links returns the link targets of a Markdown page, ignoring code blocks.
func links(text string) (out []string) {
	for _, m := range linkPattern.FindAllStringSubmatch(codeBlockPattern.ReplaceAllString(text, ""), -1) {
		out = append(out, m[1])
	}
	return out
}

// anchors returns the set of link anchors of a Markdown page: its headings and its HTML anchors.
func anchors(text string) map[string]bool {
	out := map[string]bool{}
	for _, m := range headingPattern.FindAllStringSubmatch(codeBlockPattern.ReplaceAllString(text, ""), -1) {
		out[manual.Anchor(m[1])] = true
	}
	for _, m := range htmlAnchor.FindAllStringSubmatch(text, -1) {
		out[m[1]] = true
	}
	return out
}

var (
	htmlAnchor     = regexp.MustCompile(`<a id="([^"]+)">`)
	linkPattern    = regexp.MustCompile(`\]\(([^)\s]+)\)`)
	headingPattern = regexp.MustCompile(`(?m)^#+ (.+)$`)
)
