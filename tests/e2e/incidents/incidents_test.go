package incidents

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/quorate/quorate/internal/doctor"
	"github.com/quorate/quorate/internal/finding"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/util/slicesx"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/tier"
)

var update = flag.Bool("update", false, "rewrite the output of `quorate status` in testdata")

// settleTime is how long the slowest consequence of a fault takes to appear. Only -update waits that long.
const settleTime = 25 * time.Second

// An incident is a fault on one host of a cluster.
type incident struct {
	shape shape
	fault fault
	role  string // of the host: owner, standby or witness
}

func allIncidents() (all []incident) {
	for _, sh := range shapes {
		for _, f := range faults {
			all = append(all, incident{sh, f, "owner"}, incident{sh, f, "standby"})
			if sh.hasWitness() && !f.nodesOnly {
				all = append(all, incident{sh, f, "witness"})
			}
		}
	}
	return all
}

func (in incident) name() string { return in.shape.name + "/" + in.fault.name + "-on-" + in.role }

func TestIncidents(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	for _, in := range allIncidents() {
		t.Run(in.name(), func(t *testing.T) {
			t.Parallel()
			in.run(t)
		})
	}
}

func (in incident) run(t *testing.T) {
	s := newSite(t, in.shape)
	culprit := map[string]*host{"owner": s.hosts[0], "standby": s.hosts[1], "witness": s.witness}[in.role]
	if in.fault.prepare != nil {
		in.fault.prepare(culprit)
	}
	s.form()
	in.fault.inject(culprit)
	if *update {
		time.Sleep(settleTime)
	}
	s.await("every node names the fault", func() string { return in.fault.misdiagnosis(culprit) })
	if !in.fault.isErratic {
		in.checkSteadyState(culprit)
	}
	in.fault.repair(culprit)
	s.awaitOK()
	if in.role == "owner" && in.fault.history != "" {
		s.await("the history names the cause", func() string { return culprit.peer().historyWithout(in.fault.history) })
	}
}

// checkSteadyState checks the output of `quorate status` and `quorate doctor` once the cluster has settled.
func (in incident) checkSteadyState(culprit *host) {
	s := culprit.site
	s.wantTranscript(filepath.Join("testdata", in.name()+".txt"))
	log := culprit.peer().watchLog()
	s.await("doctor agrees with the forecast", func() string { return culprit.peer().doctorContradiction(in.fault) })
	if culprit.disk != nil && !culprit.isWitness() { // such a node may be unable to make a forecast itself
		s.await("doctor has the same verdict on both nodes", func() string { return doctorDisagreement(culprit, culprit.peer()) })
	}
	if in.fault.keepsContact {
		log.awaitIdle(idleTime)
	}
}

// historyWithout returns the output of `quorate events` on h unless that matches the regular expression.
func (h *host) historyWithout(pattern string) string {
	events, err := h.run("events")
	if regexp.MustCompile(pattern).Match(events) {
		return ""
	}
	return fmt.Sprintf("%s(error %v), want a match for %q", events, err, pattern)
}

func (s *site) wantTranscript(file string) {
	s.t.Helper()
	if *update {
		must.Do(s.t, os.MkdirAll(filepath.Dir(file), 0o755))
		must.Do(s.t, os.WriteFile(file, []byte(s.transcript()), 0o644))
		return
	}
	want := string(must.Get(os.ReadFile(file))(s.t))
	s.await("the output equals "+file+" (-want +got)", func() string {
		return cmp.Diff(strings.Split(want, "\n"), strings.Split(s.transcript(), "\n"))
	})
}

// rootCauses returns the findings that have a fix of their own.
func (r report) rootCauses() []reportedFinding {
	return slices.DeleteFunc(slices.Clone(r.Findings), func(f reportedFinding) bool { return len(f.CausedBy) > 0 })
}

// misdiagnosis returns what is wrong with the findings of some node while the culprit has the fault, or "".
func (f fault) misdiagnosis(culprit *host) string {
	for _, h := range culprit.site.poweredNodes() {
		r := h.status()
		problem := "want exactly one root cause"
		if len(r.rootCauses()) == 1 {
			problem = f.judge(r.Findings[0], h, culprit)
		}
		if problem != "" {
			return fmt.Sprintf("%s reports %+v, %s", h.Name, r.rootCauses(), problem)
		}
	}
	return ""
}

// anotherCommand matches advice that only sends the operator to another diagnosis.
var anotherCommand = regexp.MustCompile("^(run `)?quorate (explain|status|doctor)")

// judge returns why a finding on the viewer does not describe the culprit's fault, or "".
func (f fault) judge(found reportedFinding, viewer, culprit *host) string {
	cause := f.cause
	if f.mayLookDead && viewer != culprit && !culprit.hasSecondNetwork() {
		cause = "host does not respond"
	}
	isAboutViewer := found.Node == viewer.Name || strings.Contains(found.Message, "this node")
	switch {
	case !regexp.MustCompile(cause).MatchString(found.Message):
		return fmt.Sprintf("want the message to match %q", cause)
	case !strings.Contains(found.Message, culprit.Name) && !(viewer == culprit && isAboutViewer):
		return "want the message to name " + culprit.Name
	case !regexp.MustCompile(f.fix).MatchString(found.Advice), anotherCommand.MatchString(found.Advice):
		return fmt.Sprintf("want the fix to be the repair, which matches %q", f.fix)
	}
	return ""
}

// doctorContradiction returns how the doctor contradicts the status on h, or "". The status knows every fault
// of the table, so none needs a test that only the doctor makes.
func (h *host) doctorContradiction(f fault) string {
	r := h.doctor()
	problems := slices.DeleteFunc(r.Findings, func(f doctor.Finding) bool { return f.Severity < finding.Warning })
	forecast := h.status().VIPs[0].Forecast
	if forecast == nil || len(problems) == 0 {
		return fmt.Sprintf("%s has the forecast %+v and the doctor's findings %+v, want both", h.Name, forecast, problems)
	}
	result := forecast.IfFails.Result
	wouldBreak := r.Broken > 0 && !r.Uncertain
	want := result == nodestatus.ResultDown || result == nodestatus.ResultUnhealthy || f.unknownToForecast
	if wouldBreak != want {
		return fmt.Sprintf("doctor on %s says that a failover would break: %t, but the forecast is %s; findings: %+v",
			h.Name, wouldBreak, result, problems)
	}
	return ""
}

// doctorDisagreement returns how the verdicts of the doctor on two nodes differ, or "".
func doctorDisagreement(a, b *host) string {
	var onA, onB doctor.Report
	a.decode(&onA, "doctor", "--time", doctor.MinProbeDuration.String())
	b.decode(&onB, "doctor", "--time", doctor.MinProbeDuration.String())
	if (onA.Broken > 0) == (onB.Broken > 0) {
		return ""
	}
	return fmt.Sprintf("doctor has %d broken findings on %s, and %d on %s", onA.Broken, a.Name, onB.Broken, b.Name)
}

// outages lists what may keep the standbys from a group whose service has died on the owner.
var outages = []struct {
	name           string
	inject, repair func(standby *host)
	cause, fix     string // regular expressions for the first finding
}{
	{"service-dead-everywhere", (*host).stopService, (*host).startService,
		"n1 fails .*proxy.*n2 fails .*proxy", "^repair the service on n1 and n2"},
	{"forgotten-drain", func(h *host) { h.mustRun("drain", h.Name) }, func(h *host) { h.mustRun("undrain", h.Name) },
		"n1 fails .*proxy.*n2 is drained", "quorate undrain n2.*repair the service on n1"},
}

// TestGroupWithoutOwner checks that the outage names what is wrong with each node, and that the cluster becomes
// idle, so that no elections push the incident out of the history.
func TestGroupWithoutOwner(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	for _, sh := range shapes {
		for _, o := range outages {
			name := sh.name + "/" + o.name
			t.Run(name, func(t *testing.T) {
				t.Parallel()
				s := newSite(t, sh)
				s.form()
				for _, h := range s.hosts[1:] {
					o.inject(h)
				}
				s.hosts[0].stopService()
				if *update {
					time.Sleep(settleTime)
				}
				s.await("every node names the causes", func() string { return s.misdiagnosedOutage(o.cause, o.fix) })
				s.wantTranscript(filepath.Join("testdata", name+".txt"))
				s.hosts[0].watchLog().awaitIdle(idleTime)
				s.hosts[0].startService()
				for _, h := range s.hosts[1:] {
					o.repair(h)
				}
				s.awaitOK()
			})
		}
	}
}

// misdiagnosedOutage returns the findings of a node whose first one is not an outage with the given cause and fix,
// or "".
func (s *site) misdiagnosedOutage(cause, fix string) string {
	for _, h := range s.hosts {
		r := h.status()
		if r.Verdict != "outage" || !regexp.MustCompile(cause).MatchString(r.Findings[0].Message) ||
			!regexp.MustCompile(fix).MatchString(r.Findings[0].Advice) {
			return fmt.Sprintf("%s reports %+v, want an outage that matches %q, with a fix that matches %q",
				h.Name, r.Findings, cause, fix)
		}
	}
	return ""
}

// TestFlapping lets the service fail on whichever node holds the VIP, and checks what an operator sees once
// the service runs everywhere again.
func TestFlapping(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	s := newSite(t, shapes[0])
	s.form()
	for range 4 {
		s.awaitOK()
		owner := s.owner()
		owner.stopService()
		s.await("the group has left "+owner.Name, func() string {
			if v := owner.status().VIPs[0]; !v.Open || v.Owner == owner.Name {
				return fmt.Sprintf("the group is %+v", v)
			}
			return ""
		})
		owner.startService()
	}
	if *update {
		time.Sleep(settleTime)
	}
	s.wantTranscript(filepath.Join("testdata", "pair", "flapping.txt"))
	for _, h := range s.hosts {
		h.mustRun("status", "--wait", "20s")
	}
}

// TestIndependentFaults checks that one fault does not hide another, even on the same host.
func TestIndependentFaults(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	s := newSite(t, shapes[1])
	s.form()
	standby := s.hosts[1]
	wantCauses := func(h *host, want ...nodestatus.Code) {
		t.Helper()
		s.await(h.Name+" reports each fault (-want +got)", func() string {
			got := slicesx.Map(h.status().rootCauses(), func(f reportedFinding) nodestatus.Code { return f.Code })
			slices.Sort(got)
			return cmp.Diff(want, got)
		})
	}
	standby.stopService()
	standby.must(standby.Unplug())
	wantCauses(standby, "check", "node-interface-down")
	s.witness.stop()
	wantCauses(standby, "check", "node-interface-down", "node-silent")
	standby.must(standby.Replug())
	wantCauses(s.hosts[0], "node-silent", "unfit-check-failed")
}
