package keepalived

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/quorate/quorate/internal/util/setpriv"
)

// This file works out under which account keepalived runs each script. That user can often modify the
// script, so running it as root would give root to that user.

// defaultScriptUser runs the scripts for which the file names no user, if the host has that user.
const defaultScriptUser = "keepalived_script"

// accountFor returns the account for the words USER [GROUP] of a script, or the default one if there are
// no such words. The user is empty if keepalived uses its own, which is root.
func (n *node) accountFor(words wordList) setpriv.Account {
	if s := n.global.scriptUser; s != nil && (len(words) == 0 || words[0] == "") {
		words = s.words[1:]
	}
	a := setpriv.Account{AllGroups: n.global.allGroups}
	a.User = words.next()
	a.Group = words.next()
	if a.User == "" && n.host.hasUser(defaultScriptUser) {
		a.User = defaultScriptUser
	}
	return a
}

// isRoot reports whether a is the account of the daemon, which needs no change of user or group.
func isRoot(a setpriv.Account) bool {
	return cmp.Or(a.User, "root") == "root" && cmp.Or(a.Group, "root") == "root"
}

// runAs returns a command that runs argv under the account.
func runAs(a setpriv.Account, argv []string) []string {
	if isRoot(a) {
		return argv
	}
	return a.Wrap(argv)
}

// reportAccount reports what the account of the imported script s depends on.
func (n *node) reportAccount(s *statement, a setpriv.Account) {
	switch {
	case isRoot(a):
	case n.host.lacksUser(a.User):
		n.report(s, Decision, "keepalived runs this as the user %s, and ignores it where that user is missing, as in "+
			"this host's /etc/passwd; under quorate it fails there. Create the user, or remove the script. If %[1]s is "+
			"meant as an argument, put the whole command in double quotes and import again", a.User)
	case a.User == defaultScriptUser && n.global.scriptUser == nil && !n.host.hasSource:
		n.addFinding(filePos{File: n.source}, Changed, defaultScriptUser, "scripts without a user run as this one, "+
			"because it exists on the host of the import; they fail on a node that lacks it")
	}
}

// separateScripts lists the global keywords whose scripts the user must move into a systemd unit.
var separateScripts = []string{"startup_script", "shutdown_script", "notify_fifo_script", "vrrp_notify_fifo_script"}

// reportSeparateAccounts reports the accounts that the output cannot keep: those of separateScripts, and
// the owner of the FIFO. defs is a global_defs block, and all of them must have been read.
func (n *node) reportSeparateAccounts(defs *statement) {
	for _, keyword := range separateScripts {
		s := defs.find(keyword)
		if s.arg(0) == "" {
			continue
		}
		if a := n.accountFor(s.words[2:]); !isRoot(a) {
			n.report(s, Lost, "keepalived runs it as %s, but a systemd unit would as root; put `%s --` before the command",
				a.User, runuserCommand(a))
		}
	}
	for _, keyword := range []string{"notify_fifo", "vrrp_notify_fifo"} {
		s := defs.find(keyword)
		if s == nil || s.arg(0) != n.global.fifo || s.arg(0) == "" {
			continue
		}
		if a := n.accountFor(s.words[2:]); !isRoot(a) {
			// The group root lets the daemon write in its sandbox too.
			n.report(s, Changed, "keepalived gives the FIFO to %s, but only root can read one that quorate creates; to "+
				"create it beforehand, add `p %s 0660 %[1]s root` to /etc/tmpfiles.d/quorate-fifo.conf", a.User, s.arg(0))
		}
	}
}

func runuserCommand(a setpriv.Account) string {
	return strings.TrimSuffix(fmt.Sprintf("runuser -u %s -g %s", a.User, a.Group), " -g ")
}
