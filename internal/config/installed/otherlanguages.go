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
		messageCall + `[ (]+f?(?:"[^"]*"|'[^']*')`,   // a message
		`(?:keepalived)?\\n`,                         // a newline, which ends messages but not commands
		`\w+,|[(\[{]\w+[)\]}]|\{\}`,                  // a variable
		`["']\w+["']\s*(?::|=>|\]\s*=)|\w+\s*=>`,     // the key of a dictionary
		`\s\(keepalived\s|\bkeepalived(?:\\?'|’)s\b`, // a remark on keepalived
		`["']trap["']`,                               // a string, and not the shell's builtin
		`\b(?:echo|printf|logger)[\s(]`,              // argsOf would stop here, and miss echo exec(...)
	}, "|"))
	// serviceString matches the string "service". Next to keepalived it is a label, unless
	// serviceList finds it in a list with a name and a verb.
	serviceString = regexp.MustCompile(`["']service["']`)
	serviceList   = regexp.MustCompile(`["']service["'],(?:[^,:(]|\([^)]*\))+[,+][^,:]*["'](?:` + serviceVerbs + `)["']`)
	// serviceVariable matches a variable in the place of a service's name. Any other variable stands
	// for its own name, as in "$systemctl stop app".
	serviceVariable = regexp.MustCompile(`\bservice \$\w+`)
	// serviceLoop matches a loop over services, in which "_" may have replaced other variables, and
	// Perl's default loop variable.
	serviceLoop = regexp.MustCompile(`\bfor(?:each)?\s+(?:my\s+|_\s+)*\$?service\s*(?:in\b|qw\b|\()|\bservice \$_`)

	commandSeparator = regexp.MustCompile(`;|&&|\|\|`)
	// punctuation matches the characters that belong to neither a word nor a pipe.
	punctuation = regexp.MustCompile(`[^\w!?%./:=@|-]`)
)

// commandLinesIn converts code to shell commands. Each gets a first word, so that none of its own
// is taken for a keyword: "for" if it has a loop, as in loopHeader, and otherwise ":".
func commandLinesIn(code string) (texts []string) {
	for line := range strings.Lines(code) {
		line = beforeComment.ReplaceAllString(line, "$1")
		if serviceList.MatchString(line) {
			line = strings.ReplaceAll(line, ",", " ") // keeps a variable as the name
		} else if strings.Contains(line, "keepalived") {
			line = serviceString.ReplaceAllString(line, `"_"`)
		}
		line = misleading.ReplaceAllString(line, " _ ")
		for _, part := range commandSeparator.Split(line, -1) {
			words := serviceVariable.ReplaceAllString(part, "service _")
			words = strings.TrimSpace(punctuation.ReplaceAllString(words, " "))
			if words == "" {
				continue
			}
			first := ": "
			if serviceLoop.MatchString(part) {
				first = "'for' " // the quotes make it a plain word
			}
			text := first + strings.ReplaceAll(words, "|", "| : ")
			if trailingAmpersand.MatchString(part) {
				text += " &\n"
			}
			texts = append(texts, text)
		}
	}
	return texts
}
