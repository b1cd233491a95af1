// Package setpriv wraps a command in setpriv(1), and finds the program behind that form. The keepalived
// importer needs it, because a hook has no key for a user, and a health check none for a group.
package setpriv

import (
	"slices"
	"strings"
)

// Path is the location of setpriv, which replaces itself with the program, so the exit status and signals
// need no forwarding. Unlike runuser, it opens no PAM session, which would log two lines for each run.
const Path = "/usr/bin/setpriv"

// An Account is the identity under which a program runs.
type Account struct {
	User  string
	Group string // empty for the user's primary group
	// AllGroups adds the user's supplementary groups.
	AllGroups bool
}

// Wrap returns a command that runs argv under the account, with an unchanged environment. The command
// fails without running argv if the user or the group does not exist.
func (a Account) Wrap(argv []string) []string {
	// A change of user clears the signal that kills a start hook when the daemon dies.
	options := []string{"--clear-groups", "--pdeathsig=keep", "--"}
	if a.AllGroups {
		options[0] = "--init-groups"
	}
	if a.Group != "" {
		return slices.Concat([]string{Path, "--reuid=" + a.User, "--regid=" + a.Group}, options, argv)
	}
	// setpriv cannot look up the primary group, which may differ between the nodes.
	text := "exec " + Path + ` --reuid="$0" --regid="$(id -g -- "$0")" ` + strings.Join(options, " ") + ` "$@"`
	return slices.Concat([]string{"/bin/sh", "-c", text, a.User}, argv)
}

// Unwrap is the inverse of Account.Wrap. For any other command, it returns argv and false.
func Unwrap(argv []string) (_ Account, inner []string, ok bool) {
	if len(argv) < 4 {
		return Account{}, argv, false
	}
	a := Account{User: argv[3]}
	if argv[0] == Path {
		a = Account{User: strings.TrimPrefix(argv[1], "--reuid="), Group: strings.TrimPrefix(argv[2], "--regid=")}
	}
	for _, a.AllGroups = range []bool{false, true} {
		if prefix := a.Wrap(nil); len(argv) > len(prefix) && slices.Equal(argv[:len(prefix)], prefix) {
			return a, argv[len(prefix):], true
		}
	}
	return Account{}, argv, false
}

// Program returns the program that argv runs, without any wrapper of this package. argv must not be empty.
func Program(argv []string) string {
	_, inner, _ := Unwrap(argv)
	return inner[0]
}
