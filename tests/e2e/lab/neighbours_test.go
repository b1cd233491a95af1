package lab

import (
	"strings"
	"testing"
	"time"
)

// problem waits until a node's status names all the words among its problems.
func problem(t *testing.T, n *Node, limit time.Duration, words ...string) Status {
	t.Helper()
	var s Status
	until(t, n.Name+" has the problem "+strings.Join(words, ", "), limit, func() bool {
		var err error
		// It may not have its socket yet.
		s, err = n.APIStatus(t.Context())
		return err == nil && hasAll(strings.Join(s.Problems, "\n"), words...)
	})
	return s
}
