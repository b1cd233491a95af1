package service

import "github.com/quorate/quorate/internal/agent/core"

// Slots limits the number of hook programs that run on a node, across all groups. A program waits
// here and not in the runner, so that a start hook can still be skipped if its group leaves. The
// zero Slots is ready to use.
type Slots struct {
	used      int
	waiting   []string // the groups that wait for a slot, oldest first
	isWaiting map[string]bool
	// Notifications have separate slots, so that those that hang cannot delay a service.
	notifications *Slots
}

func (s *Slots) forNotifications() *Slots {
	if s.notifications == nil {
		s.notifications = &Slots{}
	}
	return s.notifications
}

// acquire takes a slot for a program of the group. If none is free, the group joins the wait list.
func (s *Slots) acquire(group string) bool {
	if s.used < core.MaxRunningHooks {
		s.used++
		return true
	}
	if s.isWaiting == nil {
		s.isWaiting = map[string]bool{}
	}
	if !s.isWaiting[group] {
		s.isWaiting[group] = true
		s.waiting = append(s.waiting, group)
	}
	return false
}

func (s *Slots) release() { s.used-- }

// TakeWaiting removes as many groups from the wait list as there are free slots, and returns them.
// The caller must call Advance on their Machines.
func (s *Slots) TakeWaiting() []string {
	n := min(len(s.waiting), core.MaxRunningHooks-s.used)
	groups := s.waiting[:n:n]
	s.waiting = s.waiting[n:]
	for _, group := range groups {
		delete(s.isWaiting, group)
	}
	if s.notifications != nil {
		groups = append(groups, s.notifications.TakeWaiting()...)
	}
	return groups
}
