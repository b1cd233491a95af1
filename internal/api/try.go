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

// Bounds of how long a fault on purpose is watched for at most.
const (
	MinTryDuration     = 2 * time.Second
	MaxTryDuration     = 10 * time.Second
	DefaultTryDuration = 10 * time.Second
)

// trySlack is how long a fault may take besides the watching. Before it other nodes are asked, and after it the history has to be
// complete.
const tryOverhead = 8 * time.Second

// A TryRequest is the body of POST /v1/try; the answer is a TryReport.
type TryRequest struct {
	Group string `json:"group"`
	// Kill makes the daemon of the group's owner kill itself. Otherwise the group is moved to the node To, or to the one that
	// would be next.
	Kill          bool   `json:"kill,omitempty"`
	To            string `json:"to,omitempty"`
	ExpectedEpoch uint64 `json:"seen,omitempty"`    // the group's epoch in the plan that the user has accepted; 0 for the present one
	DurationMS    int64  `json:"for_ms,omitempty"`  // how long to watch at most; 0 for DefaultTry
	Force         bool   `json:"force,omitempty"`   // do it whatever speaks against it
	DryRun        bool   `json:"dry_run,omitempty"` // say what would happen, and do nothing
}

// For returns how long to watch at most.
func (r TryRequest) Duration() time.Duration {
	return cmp.Or(time.Duration(r.DurationMS)*time.Millisecond, DefaultTryDuration)
}

// Check returns an error if the request itself is wrong.
func (r TryRequest) Validate() error {
	switch {
	case r.Group == "":
		return errors.New(`the body must name the group: {"group": "web"}`)
	case r.Kill && r.To != "":
		return errors.New("who takes over after a kill is not for you to say: leave out the node")
	}
	return ValidateTryDuration(r.Duration())
}

// CheckTry returns an error if the time for watching is out of its bounds.
func ValidateTryDuration(d time.Duration) error {
	if d < MinTryDuration || d > MaxTryDuration {
		return fmt.Errorf("watching for %s: want %s to %s", d, MinTryDuration, MaxTryDuration)
	}
	return nil
}

// A TryPlan says what a fault on purpose will do.
type TryPlan struct {
	Group           string   `json:"group"`             // the group that is moved, or whose owner is killed
	Fault           string   `json:"fault"`             // move or kill
	Address         string   `json:"address"`           // the address for which the nodes ask
	Owner           string   `json:"owner"`             // the owner before the fault
	Next            string   `json:"next"`              // the node that should take over
	Groups          []string `json:"groups"`            // all groups that the fault takes from the owner
	Probes          []string `json:"probes"`            // the nodes that ask for the address
	DurationMS      int64    `json:"for_ms"`            // how long the nodes watch, at most
	WorstFailoverMS float64  `json:"worst_failover_ms"` // the longest outage that the configuration allows
	Objections      []string `json:"against,omitempty"` // what spoke against the fault, and was overridden by --force
}

// A TryReport says what a fault on purpose did. In the answer to a dry run there are only the plan and the epoch.
type TryReport struct {
	TryPlan
	Passed   bool     `json:"passed"`             // the fault did no more harm than the configuration allows
	Failures []string `json:"failures,omitempty"` // why it did not pass
	Notes    []string `json:"notes,omitempty"`    // what a reader of the figures should know
	// the node that measured the figures below; absent if no node could measure them
	Probe string `json:"probe,omitempty"`
	drill.Analysis
	NewOwner       string `json:"new_owner,omitempty"` // the owner after the fault
	Epoch          uint64 `json:"epoch"`               // the log index of the entry that named that owner
	OwnerRecovered bool   `json:"kept,omitempty"`      // the killed daemon was back before another node took over
	// the change of owner in the cluster's history; absent if there was none
	Event *Event `json:"event,omitempty"`
}

func (h *handler) handleTry(r *http.Request, req TryRequest) (any, error) {
	if err := req.Validate(); err != nil {
		return nil, httpErrorf(http.StatusBadRequest, "%v", err)
	}
	if username := requestUser(r); req.Kill && !IsPrivileged(username) {
		return nil, httpErrorf(http.StatusForbidden, "user %s may not have daemons killed: ask as root", username)
	}
	ctx, cancel := context.WithTimeout(r.Context(), req.Duration()+tryOverhead)
	defer cancel()
	return h.agent.Try(ctx, req, requestUser(r))
}

// Try causes a fault on purpose, and returns what it did.
func (c *Client) Try(ctx context.Context, req TryRequest) (TryReport, error) {
	return doRequest[TryReport](ctx, c, routeTry.withTimeout(req.Duration()+tryOverhead), req)
}
