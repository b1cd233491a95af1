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
	isWrapped       bool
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
