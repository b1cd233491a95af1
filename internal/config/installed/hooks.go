package installed

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/util/redact"
	"github.com/quorate/quorate/internal/util/setpriv"
)

// UsedBy returns doc with only the groups that the node may hold, and their health checks and hooks.
func UsedBy(node string, doc fsm.Document) fsm.Document {
	doc.Groups = slices.DeleteFunc(slices.Clone(doc.Groups), func(g fsm.Group) bool { return g.Excludes(node) })
	if len(doc.Groups) == 0 {
		return fsm.Document{}
	}
	used := map[string]bool{}
	for _, g := range doc.Groups {
		for _, name := range g.Checks {
			used[name] = true
		}
	}
	doc.Checks = slices.DeleteFunc(slices.Clone(doc.Checks), func(c fsm.Check) bool { return !used[c.Name] })
	return doc
}

// HookPrograms lists the programs of the hooks that one node may run, each once.
type HookPrograms []hookProgram

type hookProgram struct {
	name        string
	key         string   // of a hook that runs the program
	starts      []string // the groups for which a before_active hook runs the program
	hasOtherUse bool     // another kind of hook runs the program
	runsAsSelf  bool     // a hook runs the program as the daemon's user
}

// HookProgramsOf returns the hook programs of the named node. Those of before_active hooks come first.
func HookProgramsOf(node string, doc fsm.Document) (all HookPrograms) {
	doc = config.WithCommandsOf(node, UsedBy(node, doc))
	doc.Checks = nil
	index := map[string]int{}
	add := func(key string, argv []string, starts ...string) {
		if len(argv) == 0 {
			return
		}
		_, argv, isWrapped := setpriv.Unwrap(argv)
		i, known := index[argv[0]]
		if !known {
			i = len(all)
			index[argv[0]] = i
			all = append(all, hookProgram{name: argv[0], key: key})
		}
		all[i].starts = append(all[i].starts, starts...)
		all[i].runsAsSelf = all[i].runsAsSelf || !isWrapped
		all[i].hasOtherUse = all[i].hasOtherUse || !strings.HasSuffix(key, "hooks.before_active")
	}
	for _, g := range doc.Groups {
		add("hooks.before_active", doc.Hooks.BeforeActive, g.Name)
		add("vips."+g.Name+".hooks.before_active", g.Hooks.BeforeActive, g.Name)
	}
	for _, a := range doc.Actions() {
		if command, ok := a.Does.(fsm.CommandCheck); ok {
			add(a.Path, command.Argv)
		}
	}
	return all
}

// Unusable describes the programs that this process cannot run, or returns nil. It executes nothing.
func (all HookPrograms) Unusable() (found *nodestatus.UnusableHooks) {
	for _, program := range all {
		problems := program.check()
		if len(problems) == 0 {
			continue
		}
		if p := problems[0]; found == nil {
			description := fmt.Sprintf("%s: %s: %s", program.key, redact.Program(program.name), p.Text)
			found = &nodestatus.UnusableHooks{Description: description, Hint: p.Hint, OnlyStartHooks: true}
		}
		found.Programs++
		found.OnlyStartHooks = found.OnlyStartHooks && !program.hasOtherUse
		found.Unstartable = append(found.Unstartable, program.starts...)
	}
	if found != nil {
		slices.Sort(found.Unstartable)
		found.Unstartable = slices.Compact(found.Unstartable)
	}
	return found
}

// check returns why this process cannot run the program, the most basic reason first.
func (h hookProgram) check() (p problemList) {
	err := unix.Faccessat(unix.AT_FDCWD, h.name, unix.X_OK, unix.AT_EACCESS)
	isForbidden := errors.Is(err, unix.EACCES)
	if isForbidden && !h.runsAsSelf && lacksOnlyAccess(h.name) {
		return nil
	}
	p.checkProgram(h.key, []string{h.name}, loadHostSandbox)
	if len(p) > 0 {
		return p
	}
	if isForbidden {
		p.add(h.key, "its permissions, or the mount option noexec, forbid it", h.name, hints[fixPermissions])
	}
	if d := FindScriptDefect(os.DirFS("/"), h.name); d.Text != "" && !d.RunsInShell {
		p.add(h.key, d.Text, h.name, d.Hint)
	}
	return p
}

// lacksOnlyAccess reports whether another user may be able to run a program that this process may not.
// In its sandbox, the daemon has no access to the private files of the user that a hook runs as.
func lacksOnlyAccess(program string) bool {
	info, err := os.Stat(program)
	return err != nil || info.Mode().Perm()&0o111 != 0
}
