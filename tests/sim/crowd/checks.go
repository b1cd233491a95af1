package crowd

import (
	"slices"
	"time"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
)

const (
	checkInterval = time.Second
	// checkSpacing separates runs that are due together. The loop then gets each result alone, which is
	// the most expensive way.
	checkSpacing = 100 * time.Microsecond
)

// A checkRunner runs the health checks of a node's process. They have a rise and a fall of 1.
type checkRunner struct {
	n         *Node
	isFailing bool // all health checks fail on this host
	revision  uint64
	results   map[string]core.CheckResult // the last result of each configured health check
	request   uint64                      // the Gen of the latest core.RunCheck
	freeAt    time.Duration               // the earliest time for the next run
}

// SetChecksFailing makes all health checks fail or pass on the node, from their next run.
func (n *Node) SetChecksFailing(failing bool) { n.checks.isFailing = failing }

// update starts the health checks that are new in doc. Those that doc omits keep running.
func (r *checkRunner) update(doc fsm.Document) {
	if doc.Revision == r.revision {
		return
	}
	r.revision = doc.Revision
	for _, check := range doc.Checks {
		if _, isRunning := r.results[check.Name]; !isRunning {
			r.results[check.Name] = core.CheckResult{}
			r.inTurn(func() { r.runPeriodically(check.Name) })
		}
	}
}

func (r *checkRunner) runNow(request core.RunCheck) {
	r.request = request.Gen
	r.inTurn(func() { r.run(request.Check) })
}

func (r *checkRunner) inTurn(job func()) {
	r.freeAt = max(r.freeAt, r.n.w.now) + checkSpacing
	r.n.w.after(r.freeAt-r.n.w.now, r.n.bindToRun(job))
}

func (r *checkRunner) runPeriodically(name string) {
	r.run(name)
	r.n.w.after(checkInterval, r.n.bindToRun(func() { r.runPeriodically(name) }))
}

// run runs a health check, and reports the result if it has changed.
func (r *checkRunner) run(name string) {
	previous := r.results[name]
	result := core.CheckResult{Check: name, Pass: true, LastRun: core.RunPassed, Request: r.request}
	if r.isFailing {
		result.Pass, result.Reason, result.LastRun = false, "connection refused", core.RunFailed
		if previous.LastRun.IsFailure() {
			result.LastRun = core.RunFailedAgain
		}
	}
	if result != previous {
		r.results[name] = result
		r.n.post(result)
	}
}

// WithChecksAndHooks returns doc with a health check and hooks of its own for each group.
func WithChecksAndHooks(doc fsm.Document) fsm.Document {
	doc.Groups = slices.Clone(doc.Groups)
	for i := range doc.Groups {
		g := &doc.Groups[i]
		g.Checks = []string{g.Name}
		hook := []string{"/usr/local/bin/notify", g.Name}
		g.Hooks = fsm.Hooks{Active: hook, Backup: hook, Fault: hook, Timeout: time.Second}
		doc.Checks = append(doc.Checks, fsm.Check{
			Name:     g.Name,
			TCP:      "127.0.0.1:80",
			Interval: checkInterval,
			Timeout:  checkInterval / 2,
			Rise:     1,
			Fall:     1,
		})
	}
	return doc
}
