package installed

import (
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/util/setpriv"
)

// An invocation is the program of a health check or hook, without the wrapper that changes its account.
type invocation struct {
	setpriv.Account // User is empty for the daemon's own
	key             string
	argv            []string // not empty
}

// invocationOf returns the invocation of an action, or false if the action runs no program.
func invocationOf(a fsm.SideEffect) (invocation, bool) {
	c, ok := a.Does.(fsm.CommandCheck)
	if !ok || len(c.Argv) == 0 {
		return invocation{}, false
	}
	account, argv, isWrapped := setpriv.Unwrap(c.Argv)
	if !isWrapped {
		account = setpriv.Account{User: c.User, AllGroups: true}
	}
	return invocation{account, a.Path, argv}, true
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

// accountsIn returns the account of each wrapped command that argv runs. A hook that combines several
// scripts has one for each.
func accountsIn(argv []string) (accounts []setpriv.Account) {
	commands := []command{argv}
	if text, ok := shellText(argv); ok {
		for _, p := range (shellReader{}).read(parseShell(text)) {
			commands = append(commands, p.commands...)
		}
	}
	for _, c := range commands {
		if account, _, ok := setpriv.Unwrap(c); ok {
			accounts = append(accounts, account)
		}
	}
	return accounts
}
