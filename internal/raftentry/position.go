package raftentry

// A Position identifies a log entry by its index and the term of the leader that wrote it. A shared
// witness stores it as JSON, so its field names must not change.
type Position struct{ Term, Index uint64 }

// Before reports whether a log that ends at p is less up to date than one that ends at o.
func (p Position) Before(o Position) bool {
	return p.Term < o.Term || p.Term == o.Term && p.Index < o.Index
}
