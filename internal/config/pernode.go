package config

import (
	"fmt"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/util/slicesx"
)

// Health checks and hooks are the same on all nodes. Where the hosts of a keepalived installation ran
// different commands, the importer writes one shell command that selects among them by QUORATE_NODE.

// A NodeCommand is the command of one node. An empty Argv does nothing, and succeeds.
type NodeCommand struct {
	Node string
	Argv []string
}

const (
	selectPrefix = "case $QUORATE_NODE in "
	// Another node fails, because no host's command is known to be right for it.
	selectSuffix = "*) echo no command for node $QUORATE_NODE; exit 1;; esac"
)

// SelectByNode returns an argument vector that runs the command of the node on which it is started.
func SelectByNode(commands []NodeCommand) []string {
	var text strings.Builder
	for _, c := range commands {
		action := "exec " + ShellQuote(c.Argv)
		if script, isShell := ShellText(c.Argv); isShell {
			action = "eval " + ShellQuote([]string{script})
		} else if len(c.Argv) == 0 {
			action = "exit 0"
		}
		// Without quotes, the shell would take a node named esac for its keyword.
		fmt.Fprintf(&text, `"%s") %s;; `, c.Node, action)
	}
	return ShellArgs(selectPrefix + text.String() + selectSuffix)
}

var (
	quotedPart = regexp.MustCompile(`'([^']*)'|\\(')`)
	quotedWord = regexp.MustCompile(`(?:` + plainChar + `|'[^']*'|\\')+`)
	// Files from earlier imports have no quotes around the node name.
	nodeBranch = regexp.MustCompile(`^"?([\w.-]+)"?\) (exec|eval|exit)((?: ` + quotedWord.String() + `)+);; `)
)

// commandOnNode returns the command that a result of SelectByNode runs on the node. It returns argv
// itself if that has another form, or no command for the node.
func commandOnNode(argv []string, node string) []string {
	text, _ := ShellText(argv)
	rest, isSelection := strings.CutPrefix(text, selectPrefix)
	if !isSelection {
		return argv
	}
	branch := nodeBranch.FindStringSubmatch(rest)
	for branch != nil && branch[1] != node {
		rest = rest[len(branch[0]):]
		branch = nodeBranch.FindStringSubmatch(rest)
	}
	if branch == nil {
		return argv
	}
	words := slicesx.Map(quotedWord.FindAllString(branch[3], -1), func(word string) string {
		return quotedPart.ReplaceAllString(word, "$1$2")
	})
	switch verb := branch[2]; {
	case verb == "exit":
		return nil
	case verb == "eval":
		return ShellArgs(strings.Join(words, " "))
	case path.IsAbs(words[0]):
		return words
	}
	return argv
}

// alwaysPassesOn reports whether the health check is a result of SelectByNode that runs nothing on the node.
func alwaysPassesOn(node string, c *fsm.Check) bool {
	return c.Command != nil && len(commandOnNode(c.Command.Argv, node)) == 0
}

// WithCommandsOf returns doc with each result of SelectByNode replaced by the node's own command, so that
// its program can be looked up on that host.
func WithCommandsOf(node string, doc fsm.Document) fsm.Document {
	doc.Checks = slices.Clone(doc.Checks)
	for i := range doc.Checks {
		if c := &doc.Checks[i]; c.Command != nil && !alwaysPassesOn(node, c) {
			c.Command = new(*c.Command)
			c.Command.Argv = commandOnNode(c.Command.Argv, node)
		}
	}
	doc.Groups = slices.Clone(doc.Groups)
	for i := range doc.Groups {
		h := &doc.Groups[i].Hooks
		for _, argv := range []*[]string{&h.BeforeActive, &h.Active, &h.Backup, &h.Fault, &h.Stop} {
			*argv = commandOnNode(*argv, node)
		}
	}
	return doc
}
