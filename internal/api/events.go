package api

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"time"
)

// EventsWait is the longest time that GET /v1/events waits for something new.
const MaxEventsWait = 10 * time.Second

// eventsPoll is how often the server checks whether there is something new.
const eventsPollInterval = 50 * time.Millisecond

// Events is the answer to GET /v1/events?after=INDEX&wait=10s. It has the events after that index of the log, and those about
// which there was a report after it, the oldest first. It is the same on every node that has applied as much. With wait an answer
// without events comes only after that time.
type Events struct {
	// the index of the log up to which nothing is missing; /v1/events?after= goes on from there
	Index  uint64  `json:"index"`
	Events []Event `json:"events"` // the events, oldest first
}

// An Event is one entry of the cluster's history. Fields that its kind does not have are left out. A client that follows the
// events gets those of kind owner twice: at once, and again with all phases when the new owner has reported them. They have the
// same group and index.
type Event struct {
	Index uint64 `json:"index"` // the index in the log; if the owner changed, this is also the new epoch
	// the index of the last report that added something, such as the phases
	Updated uint64    `json:"updated,omitempty"`
	At      time.Time `json:"at"` // the time of day on the node that proposed the change
	// what happened: owner, document, drain, undrain, joined, changed, removed, leader, formed or reopened (an owner holds a group
	// again that it had let go)
	Kind     string `json:"kind"`
	Node     string `json:"node,omitempty"`     // the node that the event is about
	By       string `json:"by,omitempty"`       // who asked for it, such as root@n1
	Revision uint64 `json:"revision,omitempty"` // the revision of the document that was applied
	Term     uint64 `json:"term,omitempty"`     // the term of the new leader

	Group  string  `json:"group,omitempty"`  // the group that has another owner, or was opened again
	From   string  `json:"from,omitempty"`   // the last owner; absent if there was none
	To     string  `json:"to,omitempty"`     // the new owner; absent if there is none
	Reason string  `json:"reason,omitempty"` // why the owner changed; docs/observability.md lists the reasons
	Checks string  `json:"checks,omitempty"` // which checks failed on the last owner, if that is why
	Phases *Phases `json:"phases,omitempty"` // how long each part of the change took
	// for how long nobody answered for the group, at most; absent if that is not known (yet), or if there was no owner before
	OutageMS *float64 `json:"outage_ms,omitempty"`
}

// Phases are the parts of a change of owner, in milliseconds. The last three are absent until the new owner has reported them.
type Phases struct {
	DetectedMS float64 `json:"detected_ms"` // from when the last owner was last heard until it counted as lost
	// from then until another owner was named, including a change of the leader
	ElectedMS float64 `json:"elected_ms"`
	// from then until a majority confirmed that no other lease runs any more; like the next two it is absent until that owner has
	// reported
	WaitedMS    *float64 `json:"waited_ms,omitempty"`
	BoundMS     *float64 `json:"bound_ms,omitempty"`     // how long it took to put the addresses on the host
	AnnouncedMS *float64 `json:"announced_ms,omitempty"` // how long it took until the first announcement was sent
}

// Events asks for what is new after an index, and waits for that, but not longer than EventsWait.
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
			return 0, 0, fmt.Errorf("%s takes after and wait, not %q", routeEvents.path, name)
		}
	}
	if text := q.Get("after"); text != "" {
		if after, err = strconv.ParseUint(text, 10, 64); err != nil {
			return 0, 0, fmt.Errorf("after=%s: want an index of the log, as an earlier answer has it; 0 for all events", text)
		}
	}
	if text := q.Get("wait"); text != "" {
		if wait, err = time.ParseDuration(text); err != nil || wait < 0 || wait > MaxEventsWait {
			return 0, 0, fmt.Errorf("wait=%s: want a duration of at most %s, such as 5s", text, MaxEventsWait)
		}
	}
	return after, wait, nil
}
