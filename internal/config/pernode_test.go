package config

import (
	"fmt"
	"os"
	"os/exec"
	"slices"
	"testing"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/util/slicesx"
)

func TestSelectByNodeInShell(t *testing.T) {
	argv := SelectByNode([]NodeCommand{
		{"esac", []string{"/bin/echo", "keyword"}},
		{"n1", []string{"/bin/echo", "it's", "$HOME;;", ""}},
		{"lb-2.example", ShellArgs("echo a | tr a b # comment")},
		{"n3", nil},
		{"n4", []string{"/bin/false"}},
	})
	for node, want := range map[string]string{
		"n1":           "it's $HOME;; \n<nil>",
		"lb-2.example": "b\n<nil>",
		"n3":           "<nil>",
		"esac":         "keyword\n<nil>",
		"n4":           "exit status 1",
		"n5":           "no command for node n5\nexit status 1",
	} {
		cmd := exec.Command(argv[0], argv[1:]...)
		cmd.Env = append(os.Environ(), "QUORATE_NODE="+node)
		out, err := cmd.CombinedOutput()
		if got := fmt.Sprintf("%s%v", out, err); got != want {
			t.Errorf("output and error on %s = %q, want %q", node, got, want)
		}
	}
}

func FuzzCommandOnNode(f *testing.F) {
	for _, seed := range []string{"", "plain", "it's", `\'`, "a;; n2) exec /x;; ", "$1\n", "n2) exec"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		commandOnNode(ShellArgs(selectPrefix+text), "n2") // must not panic
		commands := []NodeCommand{{"n1", []string{"/bin/a", text}}, {"n2", ShellArgs(text)}, {"n3", nil}}
		argv := SelectByNode(commands)
		for _, want := range append(commands, NodeCommand{"n4", argv}) {
			if got := commandOnNode(argv, want.Node); !slices.Equal(got, want.Argv) {
				t.Errorf("commandOnNode(%q, %s) = %q, want %q", argv, want.Node, got, want.Argv)
			}
		}
	})
}

func TestCommandOnNodeWithoutQuotes(t *testing.T) {
	argv := ShellArgs(selectPrefix + "n1) exec /opt/a;; n2) exec /opt/b 2;; " + selectSuffix)
	if got, want := commandOnNode(argv, "n2"), []string{"/opt/b", "2"}; !slices.Equal(got, want) {
		t.Errorf("commandOnNode(%q, n2) = %q, want %q", argv, got, want)
	}
}

func TestWithCommandsOf(t *testing.T) {
	argv := SelectByNode([]NodeCommand{{"n1", []string{"/opt/a"}}, {"n2", nil}})
	doc := fsm.Document{
		Checks: []fsm.Check{{Name: "app", Command: &fsm.CommandCheck{Argv: argv}}},
		Groups: []fsm.Group{{Name: "web", Hooks: fsm.Hooks{Active: argv}}},
	}
	for node, want := range map[string][]string{"n1": {"/opt/a", "/opt/a"}, "n2": {"/usr/bin/env"}} {
		programs := slicesx.Map(WithCommandsOf(node, doc).Actions(), func(a fsm.SideEffect) string {
			return a.Does.(fsm.CommandCheck).Argv[0]
		})
		if !slices.Equal(programs, want) {
			t.Errorf("programs on %s = %q, want %q", node, programs, want)
		}
	}
}
