package incidents

import (
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/quorate/quorate/internal/doctor"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/protocol"
	"github.com/quorate/quorate/internal/util/slicesx"
)

const (
	patience     = 2 * time.Minute // a healthy witness is asked for its state once a minute
	pollInterval = 2 * time.Second
	// idleTime is how long the log of a settled cluster must stand still. A rotating leadership
	// takes a step within that time.
	idleTime = protocol.UnreachedTimeout + 2*time.Second
)

// A report is the output of `quorate status --json`.
type report struct {
	nodestatus.Status
	Verdict  string
	Findings []reportedFinding
	Wait     string
	Error    string // why the daemon did not respond
}

type reportedFinding struct {
	nodestatus.Finding
	Grade string `json:"grade"` // finding.Severity decodes only the doctor's values
}

// decode runs a command with --json. It ignores the exit code, which reflects the verdict.
func (h *host) decode(v any, args ...string) {
	h.site.t.Helper()
	out, runErr := h.run(append(args, "--json")...)
	if err := json.Unmarshal(out, v); err != nil {
		h.site.t.Fatalf("%s# quorate %s: decoding the output failed: %v (%v)", h.Name, args[0], err, runErr)
	}
}

func (h *host) status() (r report) {
	h.decode(&r, "status")
	return r
}

func (h *host) doctor() (r doctor.Report) {
	h.decode(&r, "doctor", "--time", doctor.MinProbeDuration.String())
	return r
}

// await polls until obstacle returns "". If that takes too long, it fails the test with the last obstacle.
func (s *site) await(what string, obstacle func() string) {
	s.t.Helper()
	deadline := time.Now().Add(patience)
	for last := obstacle(); last != ""; last = obstacle() {
		if time.Now().After(deadline) {
			s.t.Fatalf("timed out waiting until %s:\n%s", what, last)
		}
		time.Sleep(pollInterval)
	}
}

// awaitOK waits until every node has the verdict OK, and any node may be stopped.
func (s *site) awaitOK() {
	s.t.Helper()
	s.await("the verdict is OK", func() string {
		for _, h := range s.hosts {
			if r := h.status(); r.Verdict != "ok" || r.Wait != "" || r.IsForecastSettling() {
				return fmt.Sprintf("%s reports %+v, and waits for %q", h.Name, r.Findings, r.Wait)
			}
		}
		return ""
	})
}

// awaitIdleLog waits until no node has applied a log entry for pollInterval. The history records a takeover a
// second later, and a node that a fault kept from that entry would also be shown as catching up.
func (s *site) awaitIdleLog() {
	s.t.Helper()
	s.hosts[0].watchLog().awaitIdle(pollInterval)
}

// A logWatch follows the indexes that the nodes have applied, as one host sees them. Every new
// leader writes an entry, so an idle log also shows that the leader has stayed.
type logWatch struct {
	host    *host
	applied []uint64
	since   time.Time // when applied was first seen
}

func (h *host) watchLog() *logWatch {
	return &logWatch{host: h, applied: h.appliedIndexes(), since: time.Now()}
}

func (h *host) appliedIndexes() []uint64 {
	return slicesx.Map(h.status().Members, func(m nodestatus.MemberStatus) uint64 { return m.Applied })
}

// awaitIdle waits until no node has applied an entry for d, which may include the time since
// watchLog. An election that a busy machine causes only prolongs the wait.
func (w *logWatch) awaitIdle(d time.Duration) {
	s := w.host.site
	s.t.Helper()
	s.await(fmt.Sprint("the Raft log is idle for ", d), func() string {
		time.Sleep(time.Until(w.since.Add(d)))
		previous := w.applied
		*w = *w.host.watchLog()
		if !slices.Equal(previous, w.applied) {
			events, _ := w.host.run("events") // only for the message
			return fmt.Sprintf("the applied indexes have changed from %v to %v:\n%s", previous, w.applied, events)
		}
		return ""
	})
}

// awaitSafeToStop waits as `quorate status --wait` does.
func (h *host) awaitSafeToStop() {
	h.site.t.Helper()
	h.site.await("`status --wait` passes on "+h.Name, func() string {
		if _, err := h.run("status", "--wait", "5s"); err != nil {
			return err.Error()
		}
		return ""
	})
}

// poweredNodes returns the nodes on whose hosts an operator can run a command.
func (s *site) poweredNodes() []*host {
	return slices.DeleteFunc(slices.Clone(s.hosts), func(h *host) bool { return h.isOff })
}
