package installed

import (
	"regexp"
	"strings"
)

// This file finds the shell commands in Python, Perl, Ruby and PHP, one line at a time. A command
// may be concatenated from strings, or be a list, so it is taken from the words of the whole line.

// messageCall matches the functions that print or log their argument.
const messageCall = `\b(?:print(?: STDERR)?|puts|warn|die|std(?:out|err)\.write|syslog|log(?:ger|ging)?(?:\.\w+)?)`

var (
	// beforeComment matches a line with a comment. Its group holds the code.
	beforeComment = regexp.MustCompile(`^((?:"[^"]*"|'[^']*'|\$#|[^"'#])*)#.*|^\s*//.*`)
	// notCommand matches text that has the words of a command without being one.
	notCommand = regexp.MustCompile(strings.Join([]string{
		messageCall + `[ (]+f?(?:"[^"]*"|'[^']*')`, // a message
		`["']\w+["']\s*(?::|=>)`,                   // the key of a dictionary
		`\w+,`,                                     // a variable in a list
		`["']trap["']`,                             // a builtin, which needs a shell
		`(?:[^\[]|\w\[)["']service["']`,            // a label, unless it starts a list
	}, "|"))
	commandSeparator = regexp.MustCompile(`;|&&|\|\|`)
	// punctuation matches what is neither a word of a command nor a pipe.
	punctuation = regexp.MustCompile(`\s\.\s|[^\w$%./:=@|-]`)
)

// commandLinesIn converts code to shell. Each command starts with ":", so that no word is a keyword.
func commandLinesIn(code string) (texts []string) {
	for line := range strings.Lines(code) {
		line = notCommand.ReplaceAllString(beforeComment.ReplaceAllString(line, "$1"), " ")
		for _, part := range commandSeparator.Split(line, -1) {
			text := ": " + strings.ReplaceAll(punctuation.ReplaceAllString(part, " "), "|", "| : ")
			if trailingAmpersand.MatchString(part) {
				text += " &\n"
			}
			texts = append(texts, text)
		}
	}
	return texts
}
