package installed

import (
	"regexp"
	"strings"
)

// shellWordPattern matches a word, in which quotes and backslashes protect spaces and operators.
const shellWordPattern = `(?:'[^']*'|"(?:[^"\\]|\\.)*"|\\.|[^\s'"\\;&|()<>` + "`" + `])+`

var (
	// shellToken matches a comment or a redirection, which have no group, an operator that ends a
	// command (group 1), or a word (group 2).
	shellToken = regexp.MustCompile(`(?s)#[^\n]*|\\\n|(?:\d*|&)[<>]+[&|]?[ \t]*(?:` + shellWordPattern + `)?|` +
		`([;&|()\n` + "`" + `])|(` + shellWordPattern + `)`)
	shellQuoting = regexp.MustCompile(`(?s)'([^']*)'|"((?:[^"\\]|\\.)*)"|\\(.)`)
)

// splitCommands returns the words of each simple command in a shell command line, without quotes and
// redirections. It expands nothing.
func splitCommands(text string) (commands [][]string) {
	var words []string
	for _, token := range shellToken.FindAllStringSubmatch(strings.TrimSpace(text)+"\n", -1) {
		operator, word := token[1], token[2]
		switch {
		case word != "":
			words = append(words, shellQuoting.ReplaceAllString(word, "$1$2$3"))
		case operator != "" && len(words) > 0:
			commands = append(commands, words)
			words = nil
		}
	}
	return commands
}
