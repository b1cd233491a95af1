package installed

import (
	"regexp"
	"strings"
)

// This file finds the shell commands in Python, Perl, Ruby and PHP, one line at a time. A command
// may be concatenated from strings, or be a list, so it is taken from the words of the whole line.

// messageCall matches the usual functions that print or log their argument.
const messageCall = `\b(?:print(?: STDERR)?|stderr\.write|puts|warn|die|syslog|log(?:ger|ging)?(?:\.\w+)?)`

var (
	// beforeComment matches a line with a comment. Its group holds the code.
	beforeComment = regexp.MustCompile(`^((?:"[^"]*"|'[^']*'|[^"'])*?)(?:^|\s)#.*|^\s*//.*`)
	// misleading matches text whose words would be misread in a command. It is replaced by
	// the word "_", so that its neighbors do not become adjacent.
	misleading = regexp.MustCompile(strings.Join([]string{
		messageCall + `[ (]+f?(?:"[^"]*"|'[^']*')`,           // a message
		`(?:keepalived)?\\n`,                                 // a newline, which ends messages but not commands
		`\w+,|[(\[{]\w+[)\]}]`,                               // a variable
		`["']\w+["']\s*(?::|=>|\]\s*=)|\w+\s*=>`,             // the key of a dictionary
		`["']trap["']`,                                       // on its own, it cannot be the shell's builtin
		`\b(?:echo|printf|logger)[\s(]`,                      // argsOf would stop here, and miss echo exec(...)
		`["']service["'],\s*["']keepalived["'],?\s*[^,"'\s]`, // a label and its value, because no verb follows
	}, "|"))
	commandSeparator = regexp.MustCompile(`;|&&|\|\|`)
	// punctuation matches what is neither a word of a command nor a pipe.
	punctuation = regexp.MustCompile(`[^\w!?%./:=@|-]`)
)

// commandLinesIn converts code to shell commands. Each starts with ":", so no word is a keyword.
func commandLinesIn(code string) (texts []string) {
	for line := range strings.Lines(code) {
		line = beforeComment.ReplaceAllString(line, "$1")
		line = misleading.ReplaceAllString(line, " _ ")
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
