package readme

import (
	"fmt"
	"os"

	"github.com/quorate/quorate/tests/testutil/manual"
)

// A Command is a line of a console block in the manual, for tools that run it on hosts of their own.
type Command struct {
	Host  string // a host name, or "all"
	Line  string
	shown string // the output below the command; empty if the page shows none
}

// ReadCommands returns the commands in the given sections of a page. Each section must have some.
func ReadCommands(file string, titles ...string) ([]Command, error) {
	text, err := os.ReadFile(file)
	if err != nil {
		return nil, fmt.Errorf("read the manual: %w", err)
	}
	var commands []Command
	for _, title := range titles {
		section, _ := manual.Page{Text: string(text)}.LookupSection(title) // a missing one has no steps
		steps, err := parseSteps(section)
		if err != nil {
			return nil, fmt.Errorf("%s, section %q: %w", file, title, err)
		}
		if len(steps) == 0 {
			return nil, fmt.Errorf("%s has no section %q with commands", file, title)
		}
		for _, s := range steps {
			if s.command == "" {
				return nil, fmt.Errorf("%s, section %q: has a block for the file %s, want only commands", file, title, s.path)
			}
			commands = append(commands, Command{Host: s.host, Line: s.command, shown: s.output})
		}
	}
	return commands, nil
}

// RunsOn reports whether the command's prompt names the host.
func (c Command) RunsOn(host string) bool { return c.Host == host || c.Host == "all" }

// CheckOutput returns an error if the page shows an output for the command, and got differs from it.
func (c Command) CheckOutput(got string) error {
	if c.shown == "" || matchesOutput(c.shown, got) {
		return nil
	}
	return fmt.Errorf("%s printed:\n%s\nwant:\n%s", c.Line, got, c.shown)
}
