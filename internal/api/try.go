package api

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/quorate/quorate/internal/doctor/drill"
)

// Limits and default for the maximum time that a failover drill observes the VIP.
const (
	MinTryDuration     = 2 * time.Second
	MaxTryDuration     = 10 * time.Second
	DefaultTryDuration = 10 * time.Second
)

// tryOverhead is the time allowed for a failover drill in addition to observing the VIP. It covers
// querying the other nodes beforehand, and waiting afterwards for the failover's timings to appear
// in the history.
const tryOverhead = 8 * time.Second

// A TryRequest is the body of POST /v1/try, which runs a failover drill. The response is a
// TryReport.
type TryRequest struct {
	Group string `json:"group"`
	// Kill makes the daemon on the group's owner kill itself. Otherwise the group is moved to the
	// node To, or to the next candidate if To is empty.
	Kill bool   `json:"kill,omitempty"`
	To   string `json:"to,omitempty"`
	// The group's epoch in the plan that the user confirmed; 0 means the current one.
	ExpectedEpoch uint64 `json:"seen,omitempty"`
	// The maximum observation time; 0 means DefaultTryDuration.
	DurationMS int64 `json:"for_ms,omitempty"`
	Force      bool  `json:"force,omitempty"`   // run the drill even if the safety checks fail
	DryRun     bool  `json:"dry_run,omitempty"` // return the plan without injecting the fault
}

// Duration returns the maximum observation time, or the default if none is set.
func (r TryRequest) Duration() time.Duration {
	return cmp.Or(time.Duration(r.DurationMS)*time.Millisecond, DefaultTryDuration)
}

// Validate returns an error if the request is malformed.
func (r TryRequest) Validate() error {
	switch {
	case r.Group == "":
		return errors.New(`the body must name the group: {"group": "web"}`)
	case r.Kill && r.To != "":
		return errors.New("a target node cannot be chosen for a kill drill; omit it")
	}
	return ValidateTryDuration(r.Duration())
}

// ValidateTryDuration returns an error unless d is between MinTryDuration and MaxTryDuration.
func ValidateTryDuration(d time.Duration) error {
	if d < MinTryDuration || d > MaxTryDuration {
		return fmt.Errorf("invalid probing time %s: want %s to %s", d, MinTryDuration, MaxTryDuration)
	}
	return nil
}

// A TryPlan describes a failover drill before it runs.
type TryPlan struct {
	// The group that is moved, or whose owner is killed.
	Group   string `json:"group"`
	Fault   string `json:"fault"`   // move or kill
	Address string `json:"address"` // the VIP that is probed
	Owner   string `json:"owner"`   // the owner before the fault
	Next    string `json:"next"`    // the node that is expected to take over
	// with a kill, the nodes of which one takes over according to the forecast; next is the first
	Successors []string `json:"successors,omitempty"`
	// All groups that the owner loses through the fault.
	Groups []string `json:"groups"`
	Probes []string `json:"probes"` // the nodes that probe the VIP
	// The node that takes over is the only one that probes the VIP. It takes the end of the outage
	// from its own state, and cannot see whether clients reach it.
	SelfMeasured bool `json:"self_measured,omitempty"`
	// The maximum time for which the VIP is probed.
	DurationMS int64 `json:"for_ms"`
	// The longest outage that the configuration and the voters' disks allow.
	WorstFailoverMS float64 `json:"worst_failover_ms"`
	// The group has a before_active hook. The time that its hooks take adds to the worst case.
	BeforeActive bool `json:"before_active,omitempty"`
	// Failed safety checks that were overridden by --force.
	Objections []string `json:"against,omitempty"`
}

// A TryReport is the result of a failover drill. For a dry run, only the plan and the Epoch field
// are set.
type TryReport struct {
	TryPlan
	// True if the impact of the fault stayed within the configured limits.
	Passed   bool     `json:"passed"`
	Failures []string `json:"failures,omitempty"` // the reasons why the drill failed
	Notes    []string `json:"notes,omitempty"`    // caveats about the measurements
	// the node that took the measurements below; absent if no node could
	Probe string `json:"probe,omitempty"`
	drill.Analysis
	NewOwner string `json:"new_owner,omitempty"` // the owner after the fault
	// The log index of the entry that assigned the group to its owner.
	Epoch uint64 `json:"epoch"`
	// True if the killed daemon restarted before another node took over.
	OwnerRecovered bool `json:"kept,omitempty"`
	// the owner change in the cluster's history; absent if there was none
	Event *Event `json:"event,omitempty"`
}

func (h *handler) handleTry(r *http.Request, req TryRequest) (any, error) {
	if err := req.Validate(); err != nil {
		return nil, httpErrorf(http.StatusBadRequest, "%v", err)
	}
	if username := requestUser(r); req.Kill && !IsPrivileged(username) {
		return nil, httpErrorf(http.StatusForbidden, "user %s may not kill a daemon: run the drill as root", username)
	}
	ctx, cancel := context.WithTimeout(r.Context(), req.Duration()+tryOverhead)
	defer cancel()
	return h.agent.Try(ctx, req, requestUser(r))
}

// Try runs a failover drill and returns its report.
func (c *Client) Try(ctx context.Context, req TryRequest) (TryReport, error) {
	return doRequest[TryReport](ctx, c, routeTry.withTimeout(req.Duration()+tryOverhead), req)
}
