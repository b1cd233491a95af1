package installed

import (
	"slices"
	"strings"

	"github.com/quorate/quorate/fsm"
)

// A hook has no key for a user, and a health check none for a group. The keepalived importer therefore
// wraps such commands in setpriv(1). This file writes that form, and finds the program behind it.

// setpriv replaces itself with the program, so the exit status and signals need no forwarding. Unlike
// runuser, it opens no PAM session, which would log two lines for each run.
const setpriv = "/usr/bin/setpriv"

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
		return slices.Concat([]string{setpriv, "--reuid=" + a.User, "--regid=" + a.Group}, options, argv)
	}
	// setpriv cannot look up the primary group, which may differ between the nodes.
	text := "exec " + setpriv + ` --reuid="$0" --regid="$(id -g -- "$0")" ` + strings.Join(options, " ") + ` "$@"`
	return slices.Concat([]string{"/bin/sh", "-c", text, a.User}, argv)
}

// unwrap is the inverse of Account.Wrap. For any other command, it returns argv and false.
func unwrap(argv []string) (_ Account, inner []string, ok bool) {
	if len(argv) < 4 {
		return Account{}, argv, false
	}
	a := Account{User: argv[3]}
	if argv[0] == setpriv {
		a = Account{User: strings.TrimPrefix(argv[1], "--reuid="), Group: strings.TrimPrefix(argv[2], "--regid=")}
	}
	for _, a.AllGroups = range []bool{false, true} {
		if prefix := a.Wrap(nil); len(argv) > len(prefix) && slices.Equal(argv[:len(prefix)], prefix) {
			return a, argv[len(prefix):], true
		}
	}
	return Account{}, argv, false
}

// An invocation is the program of a health check or hook, without the wrapper that changes its account.
type invocation struct {
	Account   // User is empty for the daemon's own
	key       string
	argv      []string // not empty
	isWrapped bool
}

// invocationOf returns the invocation of an action, or false if the action runs no program.
func invocationOf(a fsm.SideEffect) (invocation, bool) {
	c, ok := a.Does.(fsm.CommandCheck)
	if !ok || len(c.Argv) == 0 {
		return invocation{}, false
	}
	account, argv, isWrapped := unwrap(c.Argv)
	if !isWrapped {
		account = Account{User: c.User, AllGroups: true}
	}
	return invocation{account, a.Path, argv, isWrapped}, true
}

// invocationsOf returns the invocations of all health checks and hooks in doc.
func invocationsOf(doc fsm.Document) (all []invocation) {
	for _, a := range doc.Actions() {
		if c, ok := invocationOf(a); ok {
			all = append(all, c)
		}
	}
	return all
}
