package admin

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quorate/quorate/election/peerlink"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/api"
	"github.com/quorate/quorate/internal/checktrial"
	"github.com/quorate/quorate/internal/health"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/protocol"
	"github.com/quorate/quorate/internal/util/humanize"
	"github.com/quorate/quorate/internal/util/slicesx"
	"github.com/quorate/quorate/vipctl/kernel"
)

// This file tries new and changed health checks on the nodes before a change is committed. Package
// checktrial decides what to try, and what the results mean.

const (
	// maxTrialTime is how long a change waits for the results. Together with validation and
	// commitReserve, it fits into api.AdminTimeout.
	maxTrialTime = 5 * time.Second
	// commitReserve is the part of the request's time limit that a trial leaves for the commit.
	commitReserve = 2 * time.Second
	// cancelTime is how long a change waits for a node to cancel its outdated trials.
	cancelTime = 250 * time.Millisecond
	// trialReplyTime is how much earlier a node stops waiting for its trials, so that its other results arrive in time.
	trialReplyTime = 500 * time.Millisecond

	// These limits keep a request and its reply within protocol.MaxRPCBodySize. Further queries have no
	// result, and further failures no reason.
	maxTrialQueries     = 6000
	maxTrialRequestSize = protocol.MaxRPCBodySize * 9 / 10
	maxTrialReasons     = 100

	// maxOutageLines is the number of failures after which an error lists no further group.
	maxOutageLines = 20
)

// A CheckRunner runs this node's health checks; see health.Checker.
type CheckRunner interface {
	Try(ctx context.Context, trials []health.Trial) []health.Result
	CancelTrials(part string, revision uint64, except []string)
	Current(check string) health.Result
}

// A trialRequest asks a member for the results of health checks and tracked interfaces. It travels in
// the Doctor call. An older release ignores it, and rejects the call for lack of a nonce.
type trialRequest struct {
	Queries []checktrial.Query `json:"queries"`
	Limit   time.Duration      `json:"limit"`            // how long the trials may take, in nanoseconds
	Cancel  *trialCancellation `json:"cancel,omitempty"` // replaces the other fields
}

// A trialCancellation has the arguments of CheckRunner.CancelTrials.
type trialCancellation struct {
	Part     string   `json:"part"`
	Revision uint64   `json:"revision"`
	Except   []string `json:"except,omitempty"`
}

// A trialFunc sends a request to the member with the given instance ID, which can be this node.
type trialFunc func(ctx context.Context, instance string, req trialRequest) ([]checktrial.Result, error)

// guardChange cancels the trials that a change makes outdated. Unless r.skipsTrial is set, it then calls tryChecks.
func (c Commands) guardChange(
	ctx context.Context, r configChange, before, after *fsm.Document, st nodestatus.Status,
) (warnings []string, _ error) {
	if c.Shadow {
		return nil, nil
	}
	isRejected := cancelOutdatedTrials(ctx, before, after, st.Members, c.askForTrial)
	switch {
	case r.skipsTrial:
		return nil, nil
	case isRejected: // reverting the change on that member could not cancel the trial of a command that hangs
		return tryChecks(ctx, before, after, st, withoutCommands(c.askForTrial))
	}
	return tryChecks(ctx, before, after, st, c.askForTrial)
}

// withoutCommands returns a trialFunc that runs no command, and has no result for it.
func withoutCommands(ask trialFunc) trialFunc {
	return func(ctx context.Context, instance string, req trialRequest) ([]checktrial.Result, error) {
		req.Queries = slicesx.Map(req.Queries, func(q checktrial.Query) checktrial.Query {
			if q.Run != nil && q.Run.Command != nil {
				return checktrial.Query{}
			}
			return q
		})
		return ask(ctx, instance, req)
	}
}

// tryChecks returns an error if the change from before to after would take down a group that is up.
// It runs the programs that after names, so the change must have been authorized and validated.
func tryChecks(
	ctx context.Context, before, after *fsm.Document, st nodestatus.Status, ask trialFunc,
) (warnings []string, _ error) {
	plan := checktrial.NewPlan(before, after, st)
	limit := maxTrialTime
	if deadline, ok := ctx.Deadline(); ok {
		limit = min(limit, time.Until(deadline)-commitReserve)
	}
	trialCtx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	var mu sync.Mutex
	results := map[string][]checktrial.Result{}
	forEachParallel(plan.Nodes, func(n *checktrial.Node) {
		req := trialRequest{Queries: truncateQueries(n.Queries), Limit: limit - trialReplyTime}
		answer, err := ask(trialCtx, n.Instance, req)
		if err != nil {
			return // the verdict warns of the missing results
		}
		mu.Lock()
		defer mu.Unlock()
		results[n.Name] = answer
	})
	if err := ctx.Err(); err != nil && len(plan.Nodes) > 0 { // the missing results must not count as passes
		return nil, fmt.Errorf("nothing was changed, because the trial of the health checks was interrupted: %w", err)
	}
	verdict := plan.Judge(results)
	if len(verdict.Outages) > 0 {
		return nil, outageError(verdict.Outages)
	}
	return verdict.Warnings, nil
}

// cancelOutdatedTrials has the running members cancel the commands that an interrupted or refused change of the same
// part has left running, so that the health checks that wait for them resume. It spares what may be an earlier attempt
// at this change. It reports whether a member has rejected the request, because it does not support trials.
func cancelOutdatedTrials(
	ctx context.Context, before, after *fsm.Document, members []nodestatus.MemberStatus, ask trialFunc,
) bool {
	req := trialRequest{Cancel: &trialCancellation{
		Part:     after.Part,
		Revision: before.Revision,
		Except:   checktrial.ChangedCommands(before, after),
	}}
	ctx, cancel := context.WithTimeout(ctx, cancelTime)
	defer cancel()
	var isRejected atomic.Bool
	forEachParallel(members, func(m nodestatus.MemberStatus) {
		if (m.Alive || m.Indirect) && m.Role == fsm.Member.String() {
			_, err := ask(ctx, m.Instance, req) // if it does not arrive, the commands end at their timeout
			if e, ok := errors.AsType[*peerlink.RemoteError](err); ok && !errors.Is(e, context.DeadlineExceeded) {
				isRejected.Store(true)
			}
		}
	})
	return isRejected.Load()
}

// truncateQueries returns as many queries as fit into one request.
func truncateQueries(all []checktrial.Query) []checktrial.Query {
	size := 0
	for i, q := range all {
		encoded, err := json.Marshal(q)
		size += len(encoded) + len(",")
		if err != nil || i == maxTrialQueries || size > maxTrialRequestSize {
			return all[:i]
		}
	}
	return all
}

// outageError returns the error that api.ApplyRequest.Force overrides.
func outageError(outages []checktrial.Outage) error {
	var lines []error
	for i, o := range outages {
		if len(lines) >= maxOutageLines {
			text := humanize.Count(len(outages)-i, "other group")
			lines = append(lines, api.KeyError{Key: "vips", Text: text, Code: api.CodeWouldTakeDown})
			break
		}
		for _, f := range o.Failures {
			text := o.Group + ": " + f.String()
			lines = append(lines, api.KeyError{Node: f.Node, Key: "vips." + o.Group, Text: text, Code: api.CodeWouldTakeDown})
		}
	}
	groups := slicesx.Map(outages, func(o checktrial.Outage) string { return o.Group })
	return fmt.Errorf("nothing was changed, because the change would take down %s:\n%w",
		humanize.JoinTruncated(groups), errors.Join(lines...))
}

// askForTrial is the trialFunc of a running node.
func (n *Node) askForTrial(ctx context.Context, instance string, req trialRequest) ([]checktrial.Result, error) {
	if instance == n.Member.Self().ID.String() {
		return n.runTrial(ctx, req)
	}
	reply, err := callPeer[doctorReply](ctx, n, instance, (*peerlink.Client).Doctor, doctorCall{Trial: &req})
	return reply.Trial, err
}

// runTrial returns this node's results, in the order of the queries.
//
// The caller chooses the programs to run. That gives a peer no new power: only a holder of the cluster
// key can make the call, and it could also configure those programs. A shared witness lacks that key.
func (n *Node) runTrial(ctx context.Context, req trialRequest) ([]checktrial.Result, error) {
	if n.Config.Role == fsm.Witness || n.Shadow {
		return nil, errors.New("this node holds no VIPs for a cluster")
	}
	if req.Cancel != nil {
		n.Checks.CancelTrials(req.Cancel.Part, req.Cancel.Revision, req.Cancel.Except)
		return nil, nil
	}
	if len(req.Queries) > maxTrialQueries {
		return nil, fmt.Errorf("cannot try %d health checks: the maximum is %d", len(req.Queries), maxTrialQueries)
	}
	ctx, cancel := context.WithTimeout(ctx, min(req.Limit, maxTrialTime))
	defer cancel()
	var st nodestatus.Status
	if slices.ContainsFunc(req.Queries, func(q checktrial.Query) bool { return q.ServiceOf != "" }) {
		var err error
		if st, err = n.Agent.Status(ctx); err != nil {
			return nil, err
		}
	}
	return answerQueries(ctx, req, st, n.Checks, n.tryInterface), nil
}

// answerQueries returns the results of a member whose status is st. Only owner-only health checks need st.
func answerQueries(
	ctx context.Context, req trialRequest, st nodestatus.Status,
	checks CheckRunner, tryInterface func(name string) checktrial.Result,
) []checktrial.Result {
	hasStarted := map[string]bool{}
	for i := range st.VIPs {
		v := &st.VIPs[i]
		hasStarted[v.Name] = v.Held && v.PendingHook == "" && v.ProblemCode != nodestatus.CodeStartPeriod
	}
	results := make([]checktrial.Result, len(req.Queries))
	var trials []health.Trial
	var positions []int // of trials in req.Queries
	for i, q := range req.Queries {
		switch {
		case q.ServiceOf != "" && !hasStarted[q.ServiceOf]:
		case q.Run != nil:
			trials = append(trials, health.Trial{Check: *q.Run, Groups: q.Groups, Replaces: q.Replaces})
			positions = append(positions, i)
		case q.Configured != "":
			results[i] = toTrialResult(checks.Current(q.Configured))
		case q.Interface != "":
			results[i] = tryInterface(q.Interface)
		}
	}
	for i, r := range checks.Try(ctx, trials) {
		results[positions[i]] = toTrialResult(r)
	}
	truncateReasons(results)
	return results
}

func toTrialResult(r health.Result) checktrial.Result {
	return checktrial.Result{Known: r.Known, Failure: r.Failure.String(), Target: r.Target}
}

// truncateReasons replaces all reasons after the first maxTrialReasons with a short one.
func truncateReasons(results []checktrial.Result) {
	failures := 0
	for i := range results {
		if results[i].Failure == "" {
			continue
		}
		failures++
		if failures > maxTrialReasons {
			results[i].Failure = "error omitted"
		}
	}
}

// tryInterface returns whether a tracked interface is up and has carrier on this host.
func (n *Node) tryInterface(name string) checktrial.Result {
	link, err := n.Kernel.Link(name)
	switch {
	case errors.Is(err, kernel.ErrNoLink):
		return checktrial.Result{Known: true, Failure: "it does not exist"}
	case err != nil:
		return checktrial.Result{}
	case !link.Up || !link.Carrier:
		return checktrial.Result{Known: true, Failure: "it is down or has no carrier"}
	}
	return checktrial.Result{Known: true}
}
