package installed

import (
	"regexp"
	"strings"
)

// This file finds the shell commands in Python, Perl, Ruby and PHP, one line at a time. A command
// may be concatenated from strings, or be a list, so it is taken from the words of the whole line.

// messageCall matches the usual functions that print or log their argument.
const messageCall = `\b(?:print|puts|warn|die|syslog|log(?:ger|ging)?(?:\.\w+)?)`

var (
	// beforeComment matches a line with a comment. Its group holds the code.
	beforeComment = regexp.MustCompile(`^((?:"[^"]*"|'[^']*'|[^"'])*?)(?:^|\s)#.*|^\s*//.*`)
	// notCommand matches text whose words could be mistaken for those of a command.
	notCommand = regexp.MustCompile(strings.Join([]string{
		messageCall + `[ (]+f?(?:"[^"]*"|'[^']*')`,         // a message
		`(?:keepalived)?\\n`,                               // the end of a sentence
		`\w+,|[(\[{]\w+[)\]}]`,                             // a variable
		`["']\w+["']\s*(?::|=>)`,                           // the key of a dictionary
		`["']service["'].*["']keepalived[^"']*["']\s*[^,]`, // a label and its value
		`["']trap["']`,                                     // a builtin, which needs a shell
		`\b(?:echo|printf|logger)\s`,                       // these may print the output of a command
	}, "|"))
	commandSeparator = regexp.MustCompile(`;|&&|\|\|`)
	// punctuation matches what is neither a word of a command nor a pipe.
	punctuation = regexp.MustCompile(`[^\w!?%./:=@|-]`)
)

// commandLinesIn converts code to shell commands. Each starts with ":", so no word is a keyword.
func commandLinesIn(code string) (texts []string) {
	for line := range strings.Lines(code) {
		line = beforeComment.ReplaceAllString(line, "$1")
		line = notCommand.ReplaceAllString(line, " ")
		for _, part := range commandSeparator.Split(line, -1) {
			words := strings.TrimSpace(punctuation.ReplaceAllString(part, " "))
			if words == "" {
				continue
			}
			text := ": " + strings.ReplaceAll(words, "|", "| : ")
			if trailingAmpersand.MatchString(part) {
				text += " &\n"
			}
			texts = append(texts, text)
		}
	}
	return texts
}
