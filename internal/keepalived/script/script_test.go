package script

import (
	"os/exec"
	"strings"
	"testing"

	"github.com/quorate/quorate/internal/config"
)

// TestExecArgs checks that a shell runs the commands that were written for a shell, and no others.
func TestExecArgs(t *testing.T) {
	for line, want := range map[string]string{
		`script "/usr/bin/check a b"`:                       "/usr/bin/check|a|b",
		`script "check 'a b'"`:                              "/usr/bin/env|check|a b",
		`script /usr/bin/check a b`:                         "/usr/bin/check|a|b",
		`script "ping -c 1 10.0.0.254 > /dev/null"`:         "shell: ping -c 1 10.0.0.254 > /dev/null",
		`script ping -c 1 10.0.0.254 > /dev/null 2>&1`:      "shell: ping -c 1 10.0.0.254 > /dev/null 2>&1",
		`script "/usr/bin/test -f x" && exit 1`:             "shell: /usr/bin/test -f x && exit 1",
		`script "[ -f /run/down ] && exit 1 || exit 0"`:     "shell: [ -f /run/down ] && exit 1 || exit 0",
		`script "[ -f /run/up ]"`:                           "/usr/bin/env|[|-f|/run/up|]",
		`script "! pidof backup"`:                           "shell: ! pidof backup",
		`script "/bin/bash -c 'a | b'"`:                     "/bin/bash|-c|a | b",
		`script "/usr/bin/awk '{ exit !($1 > 5) }' /run/n"`: "/usr/bin/awk|{ exit !($1 > 5) }|/run/n",
		`script "/usr/bin/curl -f http://[::1]/?a=1&b=2"`:   "/usr/bin/curl|-f|http://[::1]/?a=1&b=2",
		`script “/usr/bin/check it”`:                        "/usr/bin/check|it",
		`script "/usr/bin/test \"$(cat /run/state)\" = up"`: `shell: /usr/bin/test "$(cat /run/state)" = up`,
		`script /usr/bin/check 'two words' > /dev/null`:     "shell: /usr/bin/check 'two words' > /dev/null",
	} {
		c, ok := Parse(line)
		if !ok {
			t.Errorf("Parse(%s) found no command, want one", line)
			continue
		}
		argv := c.WithTrailingArgs().ExecArgs()
		got := strings.Join(argv, "|")
		if text, ok := config.ShellText(argv); ok {
			got = "shell: " + text
		}
		if got != want {
			t.Errorf("ExecArgs() for %s\ngot  %s\nwant %s", line, got, want)
		}
	}
	for _, line := range []string{`script`, `script ""`, `script "it's"`, `script " "`} {
		if c, ok := Parse(line); ok {
			t.Errorf("Parse(%s) = %+v, want it rejected as missing or malformed", line, c)
		}
	}
}

// TestProbeTarget checks which commands are recognized as a test for a process or an open port.
func TestProbeTarget(t *testing.T) {
	for line, want := range map[string]string{
		"killall -0 nginx":                          " nginx",
		"/usr/bin/killall -0 nginx >/dev/null 2>&1": " nginx",
		"killall -0 nginx || exit 1":                " nginx",
		"pidof haproxy > /dev/null":                 " haproxy",
		"</dev/tcp/127.0.0.1/80":                    "127.0.0.1:80 ",
		"killall -0 nginx || killall -0 apache2":    " ",
		"killall nginx":                             " ",
	} {
		c, _ := Parse(`script "` + line + `"`)
		if tcp, process := c.WithTrailingArgs().ProbeTarget(); tcp+" "+process != want {
			t.Errorf("ProbeTarget(%s) = tcp %q, process %q; want %q (both, separated by a space)",
				line, tcp, process, want)
		}
	}
}

// TestShellHidesCommand runs wrapped commands that print the arguments of their own shell, which is
// what pgrep -f searches.
func TestShellHidesCommand(t *testing.T) {
	list := Command{Text: `tr '\0' ' ' </proc/$$/cmdline; : needle; echo`}.ExecArgs()
	listParent := []string{"/bin/sh", "-c", `tr '\0' ' ' </proc/$PPID/cmdline`}
	const shell = `/bin/sh -c eval "$QUORATE_SCRIPT" `
	for _, tt := range []struct {
		argv []string
		want string
	}{
		{list, shell + "\n"},
		{AppendArgs(list, "it's", "$HOME"), shell + "it's $HOME\n"},
		{Chain([][]string{listParent, list, {"/bin/echo", "a  b"}}), shell + shell + "\na  b\n"},
	} {
		got, err := exec.Command(tt.argv[0], tt.argv[1:]...).Output()
		if err != nil || string(got) != tt.want {
			t.Errorf("output of %q = %q, %v; want %q", tt.argv, got, err, tt.want)
		}
	}
}

func TestChainRunsAllAndReportsFailure(t *testing.T) {
	succeed := []string{"/bin/echo", "-n", "a"}
	fail := []string{"/bin/sh", "-c", "printf b; exit 3"}
	for _, tt := range []struct {
		argvs      [][]string
		wantOutput string
		wantStatus int
	}{
		{[][]string{succeed, succeed}, "aa", 0},
		{[][]string{fail, succeed}, "ba", 3},
		{[][]string{succeed, fail}, "ab", 3},
	} {
		argv := Chain(tt.argvs)
		cmd := exec.Command(argv[0], argv[1:]...)
		output, _ := cmd.Output() // the exit status is checked below
		if status := cmd.ProcessState.ExitCode(); string(output) != tt.wantOutput || status != tt.wantStatus {
			t.Errorf("Chain(%q) prints %q and exits with %d, want %q and %d",
				tt.argvs, output, status, tt.wantOutput, tt.wantStatus)
		}
	}
}
