package api

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"time"
)

// MaxEventsWait is the maximum time that GET /v1/events waits for a new event.
const MaxEventsWait = 10 * time.Second

// eventsPollInterval is how often a waiting request checks for new events.
const eventsPollInterval = 50 * time.Millisecond

// Events is the response to GET /v1/events?after=INDEX&wait=10s. It contains the events that were
// added or updated after that log index, oldest first. Nodes that have applied the same index
// return the same response. If wait is set and there are no events, the server waits up to that
// long for one.
type Events struct {
	// the log index up to which the list is complete; pass it to /v1/events?after= to continue
	Index  uint64  `json:"index"`
	Events []Event `json:"events"` // the events, oldest first
}

// An Event is one entry in the cluster's history. Fields that do not apply to its kind are omitted.
// A client that follows the history receives each owner change twice, with the same group and
// index: once immediately, and again when the new owner has reported the duration of each failover
// phase.
type Event struct {
	// The Raft log index. For an owner change it is also the group's new epoch, the number that
	// identifies the assignment.
	Index uint64 `json:"index"`
	// the log index of the latest update to this event, such as the addition of the failover phase
	// durations
	Updated uint64    `json:"updated,omitempty"`
	At      time.Time `json:"at"` // the wall-clock time on the node that proposed the change
	// the kind of event: owner, document, drain, undrain, joined, changed, removed, leader, formed,
	// unhealthy (health checks began to fail on a node), healthy (they pass again),
	// reopened (the owner resumed serving a group that it had released), hook-failed or
	// hook-succeeded (a group's hook succeeded on that node after a failure)
	Kind     string `json:"kind"`
	Node     string `json:"node,omitempty"`     // the node that the event is about
	By       string `json:"by,omitempty"`       // who requested the change, such as root@n1
	Revision uint64 `json:"revision,omitempty"` // the configuration revision that was applied
	Term     uint64 `json:"term,omitempty"`     // the term of the new leader

	Group string `json:"group,omitempty"` // the group that the event is about
	From  string `json:"from,omitempty"`  // the previous owner; absent if there was none
	To    string `json:"to,omitempty"`    // the new owner; absent if there is none
	// Why the owner changed; docs/reasons.md lists the reasons.
	Reason string `json:"reason,omitempty"`
	// The health checks that failed on the previous owner, if they caused the change.
	Checks string `json:"checks,omitempty"`
	// Why the previous owner had released the group before the change, as reported by that node once it is
	// back; docs/reasons.md lists the reasons.
	ReleaseReason string `json:"release_reason,omitempty"`
	// For the kinds unhealthy and healthy, the health checks that changed.
	Health *HealthChange `json:"health,omitempty"`
	// Why the lease expired, as reported by the node that held it; absent until that node is back.
	Cause *Cause `json:"cause,omitempty"`
	// For the kinds hook-failed and hook-succeeded, the hook: before_active, active, backup or fault.
	Hook string `json:"hook,omitempty"`
	// The group has a before_active hook, and the new owner has not reported that it succeeded.
	StartUnconfirmed bool `json:"start_unconfirmed,omitempty"`
	// With a before_active hook, how the wait for the service to stop on the previous owner ended:
	// stopped, hook-failed, hook-timed-out, unconfirmed or node-lost. With any value but stopped, the
	// service may have been running on two nodes.
	StopOutcome string `json:"stop_outcome,omitempty"`
	// For the kind hook-failed, the error of the hook.
	Error  string  `json:"error,omitempty"`
	Phases *Phases `json:"phases,omitempty"` // the duration of each phase of the change
	// an upper bound on how long the group's VIPs were down; absent if not known (yet), or if there
	// was no previous owner
	OutageMS *float64 `json:"outage_ms,omitempty"`
	// A lower bound on how long the VIPs were down. It replaces outage_ms if the start of the
	// outage is unknown, as after a restart of all nodes or quorate recover.
	MinOutageMS *float64 `json:"outage_at_least_ms,omitempty"`
}

// A Cause explains why an owner could not renew its lease.
type Cause struct {
	// One of paused (the daemon did not run), clock-stopped (the machine was paused together with
	// its clock), packet-loss or unreachable.
	Kind        string  `json:"kind"`
	DurationMS  float64 `json:"duration_ms,omitempty"`  // How long the node was paused or unreachable.
	LossPercent uint8   `json:"loss_percent,omitempty"` // The packet loss, for the kind packet-loss.
	// A lease that would have outlasted the interruption; absent if none is reasonable.
	SufficientLeaseMS float64 `json:"sufficient_lease_ms,omitempty"`
	Message           string  `json:"message"` // The same information as a sentence.
}

// Phases holds the durations of the phases of an owner change, in milliseconds. They add up to the
// event's outage. Those from WaitedMS on are absent until the new owner has reported them.
type Phases struct {
	// How long the group was already down, because no node was healthy or earlier owners did not
	// bring it up; absent if it was not.
	BeforeMS float64 `json:"before_ms,omitempty"`
	// The time from the last contact with the previous owner until it was declared lost.
	DetectedMS float64 `json:"detected_ms"`
	// the time from declaring the previous owner lost until a new owner was assigned, including any
	// leader election; 0 in a planned move, where the previous owner serves during that time
	ElectedMS float64 `json:"elected_ms"`
	// the time from the assignment until a majority confirmed that all other leases had expired;
	// like the following fields, absent until the new owner has reported
	WaitedMS *float64 `json:"waited_ms,omitempty"`
	// The time spent waiting for the service to stop on other nodes; only with a before_active hook.
	StoppedMS *float64 `json:"stopped_ms,omitempty"`
	// The time until the before_active hook had succeeded; only with that hook.
	StartedMS *float64 `json:"started_ms,omitempty"`
	// The time taken to add the VIPs to the host.
	BoundMS *float64 `json:"bound_ms,omitempty"`
	// The time taken to send the first announcement.
	AnnouncedMS *float64 `json:"announced_ms,omitempty"`
}

// Events returns the events after a log index. If there are none, it waits for one for up to wait,
// which must not exceed MaxEventsWait.
func (c *Client) Events(ctx context.Context, after uint64, wait time.Duration) (Events, error) {
	q := url.Values{"after": {strconv.FormatUint(after, 10)}}
	if wait > 0 {
		q.Set("wait", wait.String())
	}
	rt := routeEvents.withTimeout(wait)
	rt.path += "?" + q.Encode()
	return doRequest[Events](ctx, c, rt, nil)
}

func (h *handler) handleEvents(r *http.Request) (any, error) {
	after, wait, err := parseEventsQuery(r.URL.Query())
	if err != nil {
		return nil, httpErrorf(http.StatusBadRequest, "%v", err)
	}
	timeout := time.After(wait)
	poll := time.Tick(eventsPollInterval)
	for {
		e, err := h.agent.Events(after)
		if err != nil {
			return nil, fmt.Errorf("events: %w", err)
		}
		if len(e.Events) > 0 {
			return e, nil
		}
		select {
		case <-poll:
		case <-timeout:
			return e, nil
		case <-r.Context().Done():
			return nil, httpErrorf(http.StatusServiceUnavailable, "the daemon is stopping")
		}
	}
}

func parseEventsQuery(q url.Values) (after uint64, wait time.Duration, err error) {
	for name := range q {
		if name != "after" && name != "wait" {
			return 0, 0, fmt.Errorf("%s accepts the parameters after and wait, not %q", routeEvents.path, name)
		}
	}
	if text := q.Get("after"); text != "" {
		if after, err = strconv.ParseUint(text, 10, 64); err != nil {
			return 0, 0, fmt.Errorf("after=%s: want a log index from an earlier response, or 0 for all events", text)
		}
	}
	if text := q.Get("wait"); text != "" {
		if wait, err = time.ParseDuration(text); err != nil || wait < 0 || wait > MaxEventsWait {
			return 0, 0, fmt.Errorf("wait=%s: want a duration of at most %s, such as 5s", text, MaxEventsWait)
		}
	}
	return after, wait, nil
}
