package main

import (
	"errors"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/spf13/pflag"

	"github.com/quorate/quorate/tests/testutil/manual"
)

// TestManualCommandLines parses every quorate command line in the documentation. Each must name an
// existing command, and have valid flags with valid values and the right number of arguments.
func TestManualCommandLines(t *testing.T) {
	count := 0
	for _, page := range manual.Read(t, "../../*.md", "../../docs", "../../deploy") {
		for _, code := range page.Code() {
			for _, line := range commandLines(code) {
				count++
				if err := parseCommandLine(strings.Fields(line), code.Inline); err != nil {
					t.Errorf("%s: `quorate %s` is not a valid command line: %v", page.Path, line, err)
				}
			}
		}
	}
	if count < 500 {
		t.Errorf("found %d command lines in the manual, want at least 500", count)
	}
}

func TestCommandLines(t *testing.T) {
	tests := []struct {
		code manual.Code
		want []string
	}{
		{manual.Code{Text: "quorate status --wait 2m", Inline: true}, []string{"status --wait 2m"}},
		{manual.Code{Text: "   quorate check \\\n     FILE  # validate\n"}, []string{"check FILE"}},
		{manual.Code{Text: "json=$(/usr/bin/quorate status --json)\n"}, []string{"status --json"}},
		{manual.Code{Text: "quorate history 1 | quorate apply - >log\n"}, []string{"history 1", "apply -"}},
		{manual.Code{Text: "kubectl -n quorate exec ds/quorate -c quorate -- quorate members\n"}, []string{"members"}},
		{manual.Code{Text: "docker exec quorate quorate status\n"}, []string{"status"}},
		{manual.Code{Text: "systemctl stop quorate && quorate release\n"}, []string{"release"}},
		{manual.Code{Text: "n1# quorate drain n1\nquorate is draining\n", Language: "console"}, []string{"drain n1"}},
	}
	for _, tt := range tests {
		if d := cmp.Diff(tt.want, commandLines(tt.code)); d != "" {
			t.Errorf("commandLines(%+v) differs (-want +got):\n%s", tt.code, d)
		}
	}
}

func TestParseCommandLine(t *testing.T) {
	tests := []struct {
		line          string
		inline, valid bool
	}{
		{"move web n2", false, true},
		{"move", true, true},
		{"move", false, false},
		{"move web", true, false},
		{"mvoe web n2", true, false},
		{"keys rotat", true, false},
		{"init --join", true, false},
		{"status --wiat", true, false},
		{"events --since yesterday", true, false},
	}
	for _, tt := range tests {
		if err := parseCommandLine(strings.Fields(tt.line), tt.inline); (err == nil) != tt.valid {
			t.Errorf("parseCommandLine(%q, inline: %t) = %v, want valid = %t", tt.line, tt.inline, err, tt.valid)
		}
	}
}

var (
	// promptPattern matches the prompt before a command in a console block.
	promptPattern = regexp.MustCompile(`^ *(?:\w+#|\$) `)
	// shellComment matches a comment up to the end of the line.
	shellComment = regexp.MustCompile(`(?:^|\s)#.*`)
	// shellSeparator matches what separates two commands, or a command from its redirections.
	shellSeparator = regexp.MustCompile(`[|&;()]|\s\d?[<>]`)
)

// takesName lists the words after which "quorate" names a namespace, a unit, a package or the like.
// Anywhere else it counts as a command, so that a new way to invoke quorate cannot go unchecked.
var takesName = []string{
	"-c", "-n", "-t", "-u", "--name", "--namespace", "--from=quorate",
	"ds", "exec", "install", "purge", "uninstall", "upgrade",
}

// commandLines returns the arguments of each quorate command in code.
func commandLines(code manual.Code) (lines []string) {
	for line := range strings.Lines(strings.ReplaceAll(code.Text, "\\\n", " ")) {
		if code.Language == "console" && !promptPattern.MatchString(line) {
			continue // output
		}
		line = promptPattern.ReplaceAllString(line, "")
		line = shellComment.ReplaceAllString(line, "")
		for _, command := range shellSeparator.Split(line, -1) {
			if args := quorateArgs(strings.Fields(command)); len(args) > 0 {
				lines = append(lines, strings.Join(args, " "))
			}
		}
	}
	return lines
}

// quorateArgs returns the words that follow the quorate program in a shell command, if it runs quorate.
func quorateArgs(words []string) []string {
	for i, word := range words {
		isProgram := slices.Contains([]string{"quorate", "/quorate", "bin/quorate", "/usr/bin/quorate"}, word)
		isName := i > 0 && slices.Contains(takesName, words[i-1])
		if isProgram && !isName {
			return words[i+1:]
		}
	}
	return nil
}

// parseCommandLine returns the usage error that quorate would report for args. An inline code span
// may name a command without its positional arguments.
func parseCommandLine(args []string, inline bool) error {
	root := newRootCommand()
	root.InitDefaultHelpCmd()
	root.InitDefaultCompletionCmd()
	cmd, rest, err := root.Find(args)
	if err != nil {
		return err
	}
	cmd.InitDefaultVersionFlag()
	if err := cmd.ParseFlags(rest); errors.Is(err, pflag.ErrHelp) {
		return nil
	} else if err != nil {
		return err
	}
	positional := cmd.Flags().Args()
	if inline && len(positional) == 0 {
		return nil
	}
	return errors.Join(cmd.ValidateArgs(positional), cmd.ValidateRequiredFlags(), cmd.ValidateFlagGroups())
}
