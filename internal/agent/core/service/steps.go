package service

import (
	"slices"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/internal/agent/core"
)

// maxQueuedSteps limits the queue of a group. Only a group that flaps between backup and fault
// faster than its hooks can run reaches this limit.
const maxQueuedSteps = 16

// A step is one run of a hook's programs.
type step struct {
	input core.HookInput
	due   sourceSet // the programs that have yet to begin
	rerun Trigger   // why the hook is repeated; zero if the group has changed state
	retry int       // counts the retries of a failed active hook, from 1

	gen    uint64 // the core.RunHook of the program that is running; zero between programs
	source int    // the source of that program
}

// A sourceSet selects among the programs of a hook.
type sourceSet [numSources]bool

var allSources = sourceSet{true, true}

// dropObsoleteSteps is called when the group changes state. It drops the start hooks and the reruns
// that have not begun, and the remaining programs of a start hook that is running.
func (m *Machine) dropObsoleteSteps() {
	if m.current != nil && m.current.input.Hook.IsStart() {
		m.current.due = sourceSet{}
	}
	m.queue = slices.DeleteFunc(m.queue, func(s step) bool {
		if s.input.Hook.IsStart() && s.rerun == 0 {
			m.skipped++
		}
		return s.input.Hook.IsStart() || s.rerun != 0
	})
}

// enqueue queues the step for a change of state.
func (m *Machine) enqueue(s step) {
	// Keep the oldest step if the queue is full, because that step may have to stop the service.
	if len(m.queue) >= maxQueuedSteps {
		m.shared.Log(core.Warn, "hooks are slower than the group's state changes; skipped intermediate states",
			"group", m.group, "skipped", len(m.queue)-1)
		m.skipped += len(m.queue) - 1
		m.queue = m.queue[:1]
	}
	if n := len(m.queue); n > 0 && m.queue[n-1].input.Hook == s.input.Hook {
		m.skipped++
		return
	}
	m.queue = append(m.queue, s)
}

// Advance begins the next program if one is due and none is running. holdsGroup says whether this
// node holds the group at this instant. Advance returns when it must be called again, or zero.
func (m *Machine) Advance(holdsGroup bool) (wakeAt election.Instant) {
	wakeAt = m.advanceSteps(holdsGroup)
	return core.Earliest(wakeAt, m.advanceNotifier(holdsGroup))
}

func (m *Machine) advanceSteps(holdsGroup bool) (wakeAt election.Instant) {
	m.queueRetryIfDue()
	for {
		s := m.nextStep()
		if s == nil || s.gen != 0 {
			return m.retryAt
		}
		source, hasProgram := m.nextSource(s)
		if !hasProgram && m.current != nil { // the remaining programs were dropped
			m.finishStep()
			continue
		}
		if !mayBegin(s.input.Hook, holdsGroup) {
			return m.retryAt
		}
		if hasProgram && !m.slots.acquire(m.group) {
			return m.retryAt
		}
		if m.current == nil {
			m.beginStep()
		}
		if hasProgram {
			m.runProgram(source)
		} else {
			m.finishStep()
		}
	}
}

// mayBegin reports whether a program of the hook may begin. A start hook on a node without the group
// would start the service on a standby.
//
//quorate:rule start-only-while-holding
func mayBegin(hook core.Hook, holdsGroup bool) bool { return holdsGroup || hook.IsStop() }

// nextStep returns the step that has begun, or else the first one in the queue, or else nil.
func (m *Machine) nextStep() *step {
	if m.current == nil && len(m.queue) > 0 {
		return &m.queue[0]
	}
	return m.current
}

// nextSource returns the source of the next program of a step, if it has one.
func (m *Machine) nextSource(s *step) (source int, ok bool) {
	for source, isDue := range s.due {
		if isDue && m.hasProgram(source, s.input.Hook) {
			return source, true
		}
	}
	return 0, false
}

// beginStep makes the first step of the queue the current one.
func (m *Machine) beginStep() {
	s := m.queue[0]
	m.queue = slices.Delete(m.queue, 0, 1)
	if s.retry == 0 { // a retry repeats the input of the failed run
		s.input.Previous = m.last.input.Hook
		s.input.Skipped = m.skipped
		m.skipped = 0
	}
	m.current = &s
	m.last = s
	m.harmlessErr = ""
	if s.input.Hook.IsStart() {
		m.awaitsStop = true
		m.needsStop = allSources
		m.starting = true
		m.clearFailures(core.Hook.IsStop)
	}
	if _, hasProgram := m.nextSource(&s); hasProgram && s.rerun != 0 {
		m.shared.Log(core.Info, "running the hook again",
			"group", m.group, "state", string(s.input.Hook), "reason", s.rerun.String())
	}
}

func (m *Machine) runProgram(source int) {
	s := m.current
	s.due[source] = false
	s.source = source
	s.gen = m.shared.NextGen()
	h := m.hooks[source]
	m.shared.Emit(core.RunHook{
		Group:          m.group,
		Gen:            s.gen,
		Argv:           argv(h, s.input.Hook),
		Timeout:        h.Timeout,
		HookInput:      s.input,
		IsNotification: m.isNotifier,
		IsExpendable:   core.AreImported(h) && !m.Has(core.HookBeforeActive),
	})
}

// OnFinished handles the result of a program. The caller must call Advance afterwards.
func (m *Machine) OnFinished(ev core.HookFinished) {
	if m.notifier != nil {
		m.notifier.OnFinished(ev)
	}
	s := m.current
	if s == nil || s.gen != ev.Gen {
		return
	}
	s.gen = 0
	m.slots.release()
	hook := s.input.Hook
	switch {
	case hook.IsStart() && !m.starting: // the group has left, so the result no longer matters
	case m.isNotification(s.source): // the configuration has changed since the program began
	case ev.Err == nil:
		m.failures[s.source] = Failure{}
		m.needsStop[s.source] = hook.IsStart()
		m.started[s.source] = hook.IsStart()
	case hook.IsStop() && ev.Excused: // the service stops with the host
		m.failures[s.source] = Failure{}
		m.needsStop[s.source] = false
		m.harmlessErr = ev.Err.Error()
	case ev.Excused: // the group is about to leave
	case hook.IsStop() && !m.needsStop[s.source]: // as with pkill on a standby
		m.harmlessErr = ev.Err.Error()
	default:
		m.failures[s.source] = Failure{Hook: hook, Err: ev.Err.Error(), TimedOut: ev.TimedOut}
		if hook == core.HookBeforeActive {
			s.due = sourceSet{} // the start has failed, whatever the other program would do
		}
	}
	if _, hasProgram := m.nextSource(s); !hasProgram {
		m.finishStep()
	}
}

// finishStep ends the current step, whose programs have all run.
func (m *Machine) finishStep() {
	s := m.current
	m.current = nil
	m.finished++
	if s.input.Hook.IsStop() {
		m.awaitsStop = false
		for source := range m.needsStop { // a stop hook that is added later has nothing to stop
			m.needsStop[source] = m.needsStop[source] && m.canStop(source)
		}
	}
	if s.rerun == Requested { // a program that no longer applies cannot succeed, so forget its failure
		m.clearFailures(func(failed core.Hook) bool { return failed != s.input.Hook })
	}
	isLatest := !slices.ContainsFunc(m.queue, func(queued step) bool { return queued.rerun == 0 })
	if isLatest {
		m.settled = true
		m.scheduleRetry(s)
	}
	m.notify(s)
}

// Abandon is called when the process is about to exit, and will handle no more results. It requests
// all remaining programs of the stop hooks at once.
func (m *Machine) Abandon() {
	for s := m.nextStep(); s != nil; s = m.nextStep() {
		if m.current == nil {
			m.beginStep()
		}
		source, hasProgram := m.nextSource(m.current)
		if hasProgram && m.current.input.Hook.IsStop() {
			m.runProgram(source)
			continue
		}
		m.notify(m.current)
		m.current = nil
	}
	if m.notifier != nil {
		m.notifier.Abandon()
	}
}
