package sim

import (
	"cmp"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent"
	"github.com/quorate/quorate/internal/agent/core"
)

// This file simulates hook programs and the services that they start and stop. The properties that
// must hold for them are in hooks_checks.go and hooks_takeover.go.

// A HookEnv says how hook programs behave. Probabilities range from 0 to 1.
type HookEnv struct {
	Fails, Hangs float64 // probability that a program fails, and that it runs until its timeout
	// Maximum time from the start of a daemon to the first result of its health check.
	FirstCheckDelay time.Duration
}

// A hookModel holds the true state of all services. A World has one only if Env.Hooks is set, and
// the methods that the rest of the simulator calls do nothing on a nil hookModel.
type hookModel struct {
	w   *World
	rng *rand.Rand // separate, so that a hook changes no other random choice
	// behave decides how a program that is beginning will end.
	behave func(h *host, run core.RunHook) hookBehavior
	// passesOwnerCheck decides the result of one run of an owner-only health check.
	passesOwnerCheck func(*service) bool
	services         [maxHosts][]*service
	// The lease deadline that each host's daemon last computed for each VIP, whether or not the
	// fence accepted it.
	deadlines [maxHosts][maxAddrs]election.Instant
	takeovers takeoverLog
	backups   map[uint8]*vrrpBackup   // by virtual router ID
	startedAt [maxHosts]time.Duration // when each host's daemon started
	// Env.Slow was set. The workers may have a backlog even after the faults have ended.
	hasSlowWorkers bool
	timeline       []serviceEvent
	coverage       hookCoverage
}

// A hookBehavior is the duration and the result of one program.
type hookBehavior struct {
	took   time.Duration
	result hookResult
}

type hookResult uint8

const (
	hookSucceeds hookResult = iota
	hookFails
	hookHangs // until it is killed at its timeout
	numHookResults
)

func (r hookResult) String() string { return [...]string{"succeeds", "fails", "times out"}[r] }

// A serviceEvent is the beginning or the end of a program, or a VIP coming up or going down.
type serviceEvent struct {
	at   time.Duration
	what string // for example "n1 web backup begins"
}

// The group's own hooks and the cluster-wide ones each control a separate part of a service. The
// part is the name of their program.
var serviceParts = [...]string{"own", "cluster-wide"}

// A service is the true state of one group's service on one host. It outlives the daemon, but not a
// reboot.
type service struct {
	host  *host
	group string
	parts [len(serviceParts)]servicePart
	// The last time at which a stop hook with each result had been a part's most recent one.
	stopResultAt [numHookResults]time.Duration
	crashed      bool          // owner-only health checks fail until the next start hook
	unreportedAt time.Duration // when the daemon last knew of no before_active hook for the group
	tenure       tenure
	daemon       daemonState
}

type servicePart struct {
	running      bool       // from the beginning of a start hook until a stop hook succeeds
	needsStop    bool       // from the beginning of a start hook until that of a stop hook
	stopResult   hookResult // of the last stop hook, if no start hook has begun since
	activeFailed bool       // the last hook was active, and it did not succeed
}

// A tenure is an uninterrupted time for which a host has a group's lease.
type tenure struct {
	since    time.Duration
	epoch    uint64                  // of the assignment under which the tenure began
	prepared [len(serviceParts)]bool // the part's before_active hook has begun and succeeded in it
	mayServe bool                    // no before_active hook remains to be run
	isUp     bool                    // a VIP has come up
}

// A daemonState is the part of a service that ends with the daemon's process.
type daemonState struct {
	programs   []core.RunHook // the first one is running
	finish     func()         // ends the running program at once
	firstRunAt time.Duration  // when the first program began; zero until then
	idleAt     time.Duration  // when the last program ended
	leftAt     time.Duration  // when the lease ended for a service that needs a stop; otherwise zero
	// A program has ended after the daemon began to shut down.
	delayedExit bool
	startFailed bool // a before_active hook has failed, and no VIP has come up since
	// neverPassed is true if the owner-only health check has started, and has not passed since. unowned is
	// true if the lease ended then under when_all_fail: release, and no stop hook has begun.
	neverPassed, unowned bool
	checkGen             int // changes whenever the owner-only health checks start or stop
	// The group's hooks, which the daemon keeps after the group is deleted.
	ownHooks fsm.Hooks
}

func (d *daemonState) hasRun() bool { return d.firstRunAt != 0 }

func newHookModel(w *World, seed uint64) *hookModel {
	m := &hookModel{
		w:              w,
		rng:            rand.New(rand.NewPCG(seed, 8)),
		takeovers:      newTakeoverLog(),
		backups:        map[uint8]*vrrpBackup{},
		hasSlowWorkers: w.env.Slow > 0,
	}
	m.behave = m.randomBehavior
	m.passesOwnerCheck = func(s *service) bool { return s.isRunning() && !s.crashed }
	return m
}

func (m *hookModel) randomDuration(limit time.Duration) time.Duration {
	return time.Duration(m.rng.Int64N(int64(limit) + 1))
}

func (m *hookModel) randomBehavior(_ *host, run core.RunHook) hookBehavior {
	lease := m.w.env.Leases[0]
	limits := []time.Duration{lease / 20, lease / 20, lease, run.Timeout}
	b := hookBehavior{took: m.randomDuration(min(limits[m.rng.IntN(len(limits))], run.Timeout))}
	switch p := m.rng.Float64(); {
	case p < m.w.env.Hooks.Fails:
		b.result = hookFails
	case p < m.w.env.Hooks.Fails+m.w.env.Hooks.Hangs:
		b.result = hookHangs
	}
	return b
}

// service returns the service of a group on h.
func (m *hookModel) service(h *host, group string) *service {
	for _, s := range m.services[h.i] {
		if s.group == group {
			return s
		}
	}
	s := &service{host: h, group: group}
	m.services[h.i] = append(m.services[h.i], s)
	return s
}

func (s *service) String() string { return s.host.node.Name + " " + s.group }

func (s *service) isRunning() bool { return s.parts[0].running || s.parts[1].running }

func (s *service) needsStop() bool { return s.parts[0].needsStop || s.parts[1].needsStop }

// hasFailed reports whether the last hook of a part has failed, unless that was before_active.
func (s *service) hasFailed() bool {
	return slices.ContainsFunc(s.parts[:], func(p servicePart) bool {
		return p.activeFailed || p.stopResult != hookSucceeds
	})
}

// isBusy reports whether a program is running. Programs die with the daemon, as under systemd.
func (s *service) isBusy() bool { return s.host.alive && len(s.daemon.programs) > 0 }

func (m *hookModel) record(s *service, what string) {
	if m.w.monitor.tracing {
		m.timeline = append(m.timeline, serviceEvent{m.w.now, s.String() + " " + what})
		m.w.tracef("SERVICE %v %s", s, what)
	}
}

// onProcessStart returns the agent.Services of a new process, which has inherited the given VIPs.
func (m *hookModel) onProcessStart(p *process, inherited []core.InheritedAddr) agent.Services {
	if m == nil {
		return nil
	}
	m.startedAt[p.i] = m.w.now
	m.deadlines[p.i] = [maxAddrs]election.Instant{}
	for _, in := range inherited {
		m.deadlines[p.i][m.w.addrIndex(in.Addr.ScopedAddr())] = in.Until
	}
	for _, s := range m.services[p.i] {
		s.daemon = daemonState{}
	}
	return servicesPort{p}
}

// storedStateReader returns agent.Config.ReadStoredState, which is nil in a World without hooks.
func (p *process) storedStateReader() func() (*fsm.State, error) {
	if p.w.services == nil {
		return nil
	}
	return func() (*fsm.State, error) { return p.w.raft.StoredState(p.i), nil }
}

// onReboot stops all services of h.
func (m *hookModel) onReboot(h *host) {
	if m == nil {
		return
	}
	for _, s := range m.services[h.i] {
		for part := range s.parts {
			m.setPart(s, part, servicePart{})
		}
		s.tenure = tenure{}
	}
}

func (m *hookModel) setPart(s *service, part int, to servicePart) {
	s.stopResultAt[s.parts[part].stopResult] = m.w.now
	s.parts[part] = to
}

// reportFirstHealth reports the first result of the health check to a process that is starting.
func (p *process) reportFirstHealth() {
	m := p.w.services
	if m == nil || p.w.env.Hooks.FirstCheckDelay == 0 {
		p.reportHealth(!p.checkFails)
		return
	}
	p.afterIfAlive(m.randomDuration(p.w.env.Hooks.FirstCheckDelay), func() { p.reportHealth(!p.checkFails) })
}

// A servicesPort implements agent.Services.
type servicesPort struct{ *process }

// RunHook runs a program. In an abrupt shutdown it first waits for the group's earlier programs.
func (p servicesPort) RunHook(run core.RunHook) {
	m := p.w.services
	s := m.service(p.host, run.Group)
	if run.IsNotification {
		m.runNotification(s, run)
		return
	}
	m.checkRequest(s, run)
	s.daemon.programs = append(s.daemon.programs, run)
	if len(s.daemon.programs) == 1 {
		m.beginProgram(s)
	}
}

func (m *hookModel) beginProgram(s *service) {
	run := s.daemon.programs[0]
	part := slices.Index(serviceParts[:], run.Argv[0])
	m.record(s, string(run.Hook)+" begins")
	s.daemon.firstRunAt = cmp.Or(s.daemon.firstRunAt, m.w.now)
	if run.Hook.IsStart() {
		m.setPart(s, part, servicePart{running: true, needsStop: true})
		s.crashed = false
	} else {
		s.parts[part].needsStop = false
		s.endUnowned()
	}
	if !s.needsStop() {
		s.daemon.leftAt = 0
	}
	b := m.behave(s.host, run)
	if b.result == hookHangs {
		b.took = run.Timeout
	}
	begunIn := s.tenure.since
	finish := func() {
		if !s.isBusy() || s.daemon.programs[0].Gen != run.Gen {
			return
		}
		if run.Hook == core.HookBeforeActive && b.result == hookSucceeds && s.tenure.since == begunIn {
			s.tenure.prepared[part] = true
			s.updateMayServe()
		}
		m.endProgram(s, part, b.result)
	}
	s.daemon.finish = finish
	s.host.afterIfAlive(b.took, finish)
}

func (m *hookModel) endProgram(s *service, part int, result hookResult) {
	run := s.daemon.programs[0]
	m.record(s, fmt.Sprintf("%s %v", run.Hook, result))
	if run.Hook.IsStop() {
		m.setPart(s, part, servicePart{running: s.parts[part].running && result != hookSucceeds, stopResult: result})
	}
	s.parts[part].activeFailed = run.Hook == core.HookActive && result != hookSucceeds
	s.daemon.startFailed = s.daemon.startFailed || run.Hook == core.HookBeforeActive && result != hookSucceeds
	s.daemon.programs = s.daemon.programs[1:]
	s.daemon.idleAt = m.w.now
	s.daemon.delayedExit = s.host.agent == nil || s.host.agent.Core().Shared.Stopping
	finished := core.HookFinished{Group: run.Group, Gen: run.Gen, TimedOut: result == hookHangs}
	if result != hookSucceeds {
		finished.Err = errors.New("the simulated hook " + result.String())
	}
	s.host.post(finished)
	if len(s.daemon.programs) > 0 {
		m.beginProgram(s)
	}
}

// abortHookTimeout is how long the daemon waits for its hooks in an abrupt shutdown.
const abortHookTimeout = 8 * time.Second

// onProcessExit is called by a process whose loop has ended. In an abrupt shutdown it waits for the
// remaining programs.
func (m *hookModel) onProcessExit(p *process) {
	if m == nil {
		return
	}
	for end := m.w.now + abortHookTimeout; p.aborting && m.w.now < end; p.sleep(10 * time.Millisecond) {
		if !slices.ContainsFunc(m.services[p.i], (*service).isBusy) {
			break
		}
	}
	m.checkExit(p)
}

// ownerCheckName returns the name of a group's owner-only health check.
func ownerCheckName(group string) string { return group + "-runs" }

const ownerCheckInterval = 200 * time.Millisecond

// SetOwnerChecks starts or stops the group's owner-only health check, which passes while the
// service runs.
func (p servicesPort) SetOwnerChecks(group string, run bool) {
	m := p.w.services
	s := m.service(p.host, group)
	s.daemon.checkGen++
	s.daemon.neverPassed = run
	name := ownerCheckName(group)
	doc := p.knownState().Document
	if def, _ := doc.Group(group); !run || !slices.Contains(def.Checks, name) {
		return
	}
	m.checkOwnerCheckStart(s)
	interval := doc.Checks[slices.IndexFunc(doc.Checks, func(c fsm.Check) bool { return c.Name == name })].Interval
	gen := s.daemon.checkGen
	var probe func()
	probe = func() {
		if s.daemon.checkGen == gen {
			pass := m.passesOwnerCheck(s)
			p.post(core.CheckResult{Check: name, Pass: pass, Reason: "it is down"})
			s.daemon.neverPassed = s.daemon.neverPassed && !pass
			p.afterIfAlive(interval, probe)
		}
	}
	p.afterIfAlive(time.Millisecond, probe)
}

// knownState returns the replicated state on which the agent last acted. The agent must exist.
func (p *process) knownState() *fsm.State { return p.agent.Core().Shared.State }

var errDaemonBusy = errors.New("the daemon does not respond")

// rerunHooks acts like Agent.RerunHooks, whose wait for the loop would block the simulator.
func (h *host) rerunHooks(group string) error {
	if !h.isRunning() || !h.idle {
		return errDaemonBusy
	}
	_, err := h.agent.Core().RerunHooks(group)
	h.w.tracef("n%d is asked to rerun the hooks of %s: error %v", h.i+1, group, err)
	h.post(core.TimerFired{})
	return err
}
