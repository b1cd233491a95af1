// Package readme tries the first page as a newcomer does: each command as it stands, on hosts of their own.
package readme

import (
	"fmt"
	"os"
	"regexp"
	"strings"
)

// A command is a line of the page for a shell.
type command struct {
	line    string
	comment string // its comment
	output  string // what the page shows below it
}

// A page is what a README has for people to type, and to compare with what they see.
type page struct {
	commands []command // in code blocks
	inline   []string  // commands of quorate in the text
	config   string    // the configuration that `quorate init` writes
}

var (
	codeBlockPattern       = regexp.MustCompile("(?ms)^```(\\w*)\n(.*?)^```$")
	inlineCommandPattern   = regexp.MustCompile("`(quorate [^`]+)`")
	trailingCommentPattern = regexp.MustCompile(`^(\S.*?)\s+# (.+)$`)
)

// read refuses a code block of a kind that it does not know, so that no command is left out.
func parsePage(file string) (page, error) {
	var p page
	b, err := os.ReadFile(file)
	if err != nil {
		return p, err
	}
	for _, block := range codeBlockPattern.FindAllStringSubmatch(string(b), -1) {
		language, text := block[1], block[2]
		switch {
		case language == "yaml" && p.config == "":
			p.config = text
		case strings.HasPrefix(text, "$ "):
			for _, c := range strings.Split(text[2:], "\n$ ") {
				line, output, _ := strings.Cut(c, "\n")
				p.commands = append(p.commands, command{line: line, output: output})
			}
		default:
			for line := range strings.Lines(text) {
				c := command{line: strings.TrimSpace(line)}
				if m := trailingCommentPattern.FindStringSubmatch(c.line); m != nil {
					c.line, c.comment = m[1], m[2]
				}
				if language != "" || !knownCommandPattern.MatchString(c.line) {
					return p, fmt.Errorf("%s: %q is no command that is known here", file, c.line)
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

// program is what a command of the page begins with.
var knownCommandPattern = regexp.MustCompile(`^(sudo make|dpkg|quorate|docker compose|docker run|curl|dig|cd) `)

// links returns the links of a page of the manual, without what stands in code blocks.
func links(text string) (out []string) {
	for _, m := range linkPattern.FindAllStringSubmatch(codeBlockPattern.ReplaceAllString(text, ""), -1) {
		out = append(out, m[1])
	}
	return out
}

// anchors returns the names by which links find the headings of a page.
func anchors(text string) map[string]bool {
	out := map[string]bool{}
	for _, m := range headingPattern.FindAllStringSubmatch(codeBlockPattern.ReplaceAllString(text, ""), -1) {
		name := strings.ToLower(strings.ReplaceAll(m[1], " ", "-"))
		out[notInAnchor.ReplaceAllString(name, "")] = true
	}
	return out
}

var (
	linkPattern    = regexp.MustCompile(`\]\(([^)\s]+)\)`)
	headingPattern = regexp.MustCompile(`(?m)^#+ (.+)$`)
	notInAnchor    = regexp.MustCompile(`[^\pL\pN_-]`)
)
