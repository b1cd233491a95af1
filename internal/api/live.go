package api

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/quorate/quorate/internal/doctor/diagnose"
	"github.com/quorate/quorate/internal/finding"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/util/syncx"
)

const (
	// liveInterval is the time between updates to a viewer. It is short enough to show a failover
	// as it happens.
	liveInterval = 200 * time.Millisecond
	// liveStatusInterval is the maximum time between full status messages on /v1/live. In between,
	// a client receives only lease updates unless there are new events.
	liveStatusInterval = time.Second
	// liveWriteTimeout is the time limit for writing one message to a viewer.
	liveWriteTimeout = 10 * time.Second
	// maxViewers limits live streams to half the connections, leaving the rest for ordinary
	// requests.
	maxViewers = maxConns / 2
)

// A LiveStatus is the `status` message of GET /v1/live. It contains a summary for the operator, and
// the status and findings that the summary is based on.
type LiveStatus struct {
	At      time.Time        `json:"at"` // the time on this node's clock
	Verdict finding.Severity `json:"verdict"`
	Summary string           `json:"what"`
	Advice  string           `json:"do,omitempty"`
	Basis   string           `json:"basis"`
	// Whether the VIPs are up and whether a failover would work; absent in shadow mode and with
	// election: vrrp.
	Headline string `json:"headline,omitempty"`
	// The prefix that turns the page of a finding into a link.
	ManualURL string `json:"manual_url"`
	// Most severe first; the first one is also in Summary.
	Findings        []nodestatus.Finding `json:"findings"`
	Status          nodestatus.Status    `json:"status"`
	ExternalRouters []VRRPNeighbour      `json:"outside"` // VRRP routers outside this cluster
	// The groups for which this node cannot tell whether they are served.
	UnknownGroups []string `json:"unknown_groups,omitempty"`
	// The nodes on which a health check or tracked interface fails, where that is a fault.
	UnhealthyNodes []string `json:"unhealthy_nodes,omitempty"`
}

// A LiveEvents is the `events` message of GET /v1/live. Like GET /v1/events, it contains the events
// after the log index After.
type LiveEvents struct {
	After uint64 `json:"after"` // 0 means that the client must discard all earlier events
	Events
	// Descriptions of the reasons that occur in the events.
	Reasons map[string]string `json:"reasons"`
}

// A viewer is one client of GET /v1/live. It receives these server-sent events:
//
//   - `status` every second, and whenever there are new events
//   - `leases` between status messages
//   - `events` as they occur
//   - `silent`, with an error, while the agent loop does not respond
type viewer struct {
	*handler
	out         http.ResponseWriter
	ctrl        *http.ResponseController
	lastStatus  time.Time // when the last status was sent; zero if one is due
	index       uint64    // log index up to which events were sent
	eventsError string    // the error that was last sent instead of events, if any
}

// handleLive streams updates to a viewer until it disconnects.
func (h *handler) handleLive(w http.ResponseWriter, r *http.Request) {
	defer h.viewers.Add(-1)
	if h.viewers.Add(1) > maxViewers {
		h.writeResponse(w, 0, nil, httpErrorf(http.StatusServiceUnavailable,
			"the maximum of %d viewers is reached: close one, or use another node", maxViewers))
		return
	}
	w.Header().Set("Content-Type", "text/event-stream")
	w.Header().Set("Cache-Control", "no-store")
	if r.Method == http.MethodHead {
		return
	}
	v := viewer{handler: h, out: w, ctrl: http.NewResponseController(w)}
	// The server's read timeout would close this long-lived stream.
	if v.ctrl.SetReadDeadline(time.Time{}) != nil {
		return
	}
	for range syncx.Ticks(r.Context(), liveInterval) {
		if v.sendUpdate(r.Context()) != nil {
			return
		}
	}
}

// sendUpdate sends the next update. It returns an error if the viewer has disconnected.
func (v *viewer) sendUpdate(ctx context.Context) error {
	st, err := queryWithTimeout(ctx, v.agent.Status)
	if err != nil {
		v.lastStatus = time.Time{}
		return v.send("silent", errorResponse{err.Error()})
	}
	before := v.index
	if err := v.sendEvents(st); err != nil {
		return err
	}
	if v.index != before || time.Since(v.lastStatus) >= liveStatusInterval {
		v.lastStatus = time.Now()
		return v.send("status", v.buildStatus(ctx, st))
	}
	remaining := map[string]float64{}
	for _, g := range st.VIPs {
		if ms := max(g.LeaseRemainingMS, g.LeaseRecordMS); ms > 0 {
			remaining[g.Name] = ms
		}
	}
	return v.send("leases", remaining)
}

// buildStatus returns the `status` message for st, including its findings and summary.
func (v *viewer) buildStatus(ctx context.Context, st nodestatus.Status) LiveStatus {
	found := diagnose.Findings(st)
	sum := diagnose.Summarize(st, found)
	out := LiveStatus{
		At:              time.Now(),
		Verdict:         sum.Verdict,
		Summary:         sum.Message,
		Advice:          sum.Advice,
		Basis:           sum.SteadyBasis,
		Headline:        headline(&st, sum.Verdict),
		ManualURL:       finding.ManualBaseURL,
		Findings:        diagnose.EncodeForStatus(found),
		Status:          st,
		ExternalRouters: []VRRPNeighbour{},
		UnhealthyNodes:  diagnose.UnhealthyNodes(st),
	}
	for i := range st.VIPs {
		if st.IsUnknown(&st.VIPs[i]) {
			out.UnknownGroups = append(out.UnknownGroups, st.VIPs[i].Name)
		}
	}
	if vrrp, err := queryWithTimeout(ctx, v.agent.VRRP); err == nil {
		out.ExternalRouters = append(out.ExternalRouters,
			slices.DeleteFunc(vrrp.Neighbours, func(n VRRPNeighbour) bool { return n.InCluster })...)
	}
	return out
}

// sendEvents sends the events that the viewer has not received yet.
func (v *viewer) sendEvents(st nodestatus.Status) error {
	e, err := v.agent.Events(v.index)
	if err != nil {
		if diagnose.AwaitsQuorum(st) {
			err = errNoQuorumSinceStartup // the headline has the cause
		}
		if v.eventsError == err.Error() {
			return nil
		}
		v.eventsError = err.Error()
		v.index = 0
		return v.send("events", errorResponse{err.Error()})
	}
	// The client is ahead of the log, so its index must come from a different cluster.
	if e.Index < v.index {
		v.index = 0
		return v.sendEvents(st)
	}
	if len(e.Events) == 0 && v.index > 0 {
		return nil
	}
	out := LiveEvents{After: v.index, Events: e, Reasons: map[string]string{}}
	for _, ev := range e.Events {
		for _, reason := range []string{ev.Reason, ev.ReleaseReason} {
			if text := nodestatus.DescribeReason(reason); text != "" {
				out.Reasons[reason] = text
			}
		}
	}
	v.index = e.Index
	v.eventsError = ""
	return v.send("events", out)
}

// send writes and flushes one server-sent event.
func (v *viewer) send(kind string, body any) error {
	b, err := json.Marshal(body)
	if err != nil {
		return fmt.Errorf("encode %s: %w", kind, err)
	}
	if err := v.ctrl.SetWriteDeadline(time.Now().Add(liveWriteTimeout)); err != nil {
		return err
	}
	if _, err := fmt.Fprintf(v.out, "event: %s\ndata: %s\n\n", kind, b); err != nil {
		return err
	}
	return v.ctrl.Flush()
}
