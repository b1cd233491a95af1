package installed

import (
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/util/fileperm"
	"github.com/quorate/quorate/internal/util/humanize"
)

// maxWriters limits the users and groups that the warning about one file names.
const maxWriters = 3

// A Daemon describes the process that runs, or will run, the health checks and hooks on this host.
type Daemon struct {
	UID        uint32
	SearchPath string // the value of PATH for its commands
	ConfigFile string // empty if the configuration under review is a draft
}

// Replaceable returns one warning for each file that a user other than root and the daemon's own can
// replace: the daemon's configuration file, and the programs in doc that run as root. It executes
// nothing, but blocks if a file system hangs.
func (d Daemon) Replaceable(doc fsm.Document) []config.Problem {
	var p problemList
	checker := fileperm.NewChecker(d.UID)
	examined, reported := map[string]bool{"": true}, map[string]bool{}
	examine := func(key, file, subject string) {
		if examined[file] {
			return
		}
		examined[file] = true
		writers, resolved := checker.Writers(file)
		if len(writers) == 0 || reported[resolved] {
			return
		}
		reported[resolved] = true
		who, fix := describeWriters(writers, resolved)
		p.add(key, fmt.Sprintf("%s %s can be replaced by %s", subject, file, who), "", fix)
	}
	examine("", d.ConfigFile, "the configuration file")
	finder := programFinder{root: os.DirFS("/"), searchPath: d.SearchPath}
	seen := map[string]bool{} // thousands of groups can share a command
	for _, a := range doc.Actions() {
		c, ok := a.Does.(fsm.CommandCheck)
		command := strings.Join(c.Argv, "\x00")
		if !ok || seen[command] || !runsAsRoot(c.User) {
			continue
		}
		seen[command] = true
		for _, file := range finder.inCommand(c.Argv) {
			examine(a.Path, file, "the program")
		}
	}
	return p
}

// runsAsRoot is like isRoot, but also knows other names for UID 0.
func runsAsRoot(userName string) bool {
	if isRoot(userName) {
		return true
	}
	u, err := lookupUser(userName)
	return err == nil && u.Uid == "0"
}

// describeWriters returns who can replace a file, and how to prevent that. The file's path has no links.
func describeWriters(writers []fileperm.Writer, file string) (who, fix string) {
	var names, commands []string
	for _, w := range writers[:min(len(writers), maxWriters)] {
		name, command := describeWriter(w)
		names = append(names, name)
		if line := "`" + config.ShellQuote(append(command, w.Path)) + "`"; !slices.Contains(commands, line) {
			commands = append(commands, line)
		}
	}
	who = strings.Join(names, ", ")
	if omitted := len(writers) - maxWriters; omitted > 0 {
		who += ", and through " + humanize.Count(omitted, "more permission")
	}
	ownsDirectory := func(w fileperm.Writer) bool { return w.Kind == fileperm.Owner && w.Path != file }
	if slices.ContainsFunc(writers, ownsDirectory) { // chown would lock a user out of a home directory
		return who, "install the file where only root can write, or give it and its directories to root " +
			"if no other user needs them"
	}
	return who, "run " + strings.Join(commands, " and ") + ", or install the file where only root can write"
}

// describeWriter returns a phrase for w, and the command, without the path, that revokes its permission.
func describeWriter(w fileperm.Writer) (phrase string, command []string) {
	switch w.Kind {
	case fileperm.Owner:
		return fmt.Sprintf("user %s (owns %s)", w.Name, w.Path), []string{"chown", "root"}
	case fileperm.LinkOwner:
		return fmt.Sprintf("user %s (owns the link %s)", w.Name, w.Path), []string{"chown", "-h", "root"}
	case fileperm.Group:
		return fmt.Sprintf("group %s (may write to %s)", w.Name, w.Path), []string{"chmod", "g-w"}
	case fileperm.ACLUser: // with an ACL, chmod g-w changes the mask, which limits all entries
		return fmt.Sprintf("user %s (in the ACL of %s)", w.Name, w.Path), []string{"chmod", "g-w"}
	case fileperm.ACLGroup:
		return fmt.Sprintf("group %s (in the ACL of %s)", w.Name, w.Path), []string{"chmod", "g-w"}
	}
	return fmt.Sprintf("any user (all may write to %s)", w.Path), []string{"chmod", "o-w"}
}
