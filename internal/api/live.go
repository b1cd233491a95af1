package api

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/doctor/diagnose"
	"github.com/quorate/quorate/internal/util/humanize"
	"github.com/quorate/quorate/internal/util/syncx"
)

const (
	// liveEvery is the time between two looks for a viewer. It is short enough to see the leases run.
	liveInterval = 200 * time.Millisecond
	// liveWhole is the longest time for which a viewer only gets the leases if there are no new events.
	liveStatusInterval = time.Second
	// liveWrite bounds how long a viewer may take to accept a message.
	liveWriteTimeout = 10 * time.Second
	// maxViewers leaves the other half of the connections to clients that ask once.
	maxViewers = maxConns / 2
)

// A Live is the message `status` of GET /v1/live. It has what a person should know first, and from what that was judged.
type LiveStatus struct {
	At              time.Time          `json:"at"` // the time on this node's clock
	Verdict         diagnose.Grade     `json:"verdict"`
	Summary         string             `json:"what"`
	Advice          string             `json:"do,omitempty"`
	Basis           string             `json:"basis"`
	Findings        []diagnose.Finding `json:"findings"` // the most serious first, which is also in What
	Status          core.Status        `json:"status"`
	ExternalRouters []VRRPNeighbour    `json:"outside"` // VRRP routers that are not of this cluster
}

// A LiveEvents is the message `events`. It has the events after After, like GET /v1/events.
type LiveEvents struct {
	After uint64 `json:"after"` // 0 if everything that was sent before is void
	Events
	Reasons map[string]string `json:"reasons"` // what the reasons among them mean
}

// A viewer gets server-sent events: `status` each second and when there are new events, `leases` in between, `events` as they
// come, and `silent` with an error while the daemon's loop does not answer.
type viewer struct {
	*handler
	out             http.ResponseWriter
	ctrl            *http.ResponseController
	lastStatus      time.Time // when the last status was sent; zero if there was none
	index           uint64    // the index of the last event
	lastEventsError string    // why there are no events; empty if there are
}

// live sends a viewer what happens until the viewer goes.
func (h *handler) handleLive(w http.ResponseWriter, r *http.Request) {
	defer h.viewers.Add(-1)
	if h.viewers.Add(1) > maxViewers {
		h.writeResponse(w, 0, nil, httpErrorf(http.StatusServiceUnavailable, "%d viewers are served already: close one, or ask another node", maxViewers))
		return
	}
	w.Header().Set("Content-Type", "text/event-stream")
	w.Header().Set("Cache-Control", "no-store")
	if r.Method == http.MethodHead {
		return
	}
	v := viewer{handler: h, out: w, ctrl: http.NewResponseController(w)}
	if v.ctrl.SetReadDeadline(time.Time{}) != nil { // the server's deadline is for requests, and would end this connection
		return
	}
	for range syncx.Ticks(r.Context(), liveInterval) {
		if v.sendUpdate(r.Context()) != nil {
			return
		}
	}
}

// look sends what is new. It returns an error when the viewer has gone.
func (v *viewer) sendUpdate(ctx context.Context) error {
	st, err := queryWithTimeout(ctx, v.agent.Status)
	if err != nil {
		v.lastStatus = time.Time{}
		return v.send("silent", errorResponse{err.Error()})
	}
	before := v.index
	if err := v.sendEvents(); err != nil {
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

// judged returns a status with its verdict.
func (v *viewer) buildStatus(ctx context.Context, st core.Status) LiveStatus {
	found := diagnose.Findings(st)
	for i := range found {
		found[i].Advice = humanize.AdaptAdvice(found[i].Advice)
	}
	sum := diagnose.Summarize(st, found)
	out := LiveStatus{
		At: time.Now(), Verdict: sum.Grade, Summary: sum.Message, Advice: sum.Advice, Basis: sum.Basis,
		Findings: append([]diagnose.Finding{}, found...), Status: st, ExternalRouters: []VRRPNeighbour{},
	}
	if vrrp, err := queryWithTimeout(ctx, v.agent.VRRP); err == nil {
		out.ExternalRouters = append(out.ExternalRouters, slices.DeleteFunc(vrrp.Neighbours, func(n VRRPNeighbour) bool { return n.InCluster })...)
	}
	return out
}

// history sends the events that the viewer does not have yet.
func (v *viewer) sendEvents() error {
	e, err := v.agent.Events(v.index)
	if err != nil {
		if v.lastEventsError == err.Error() {
			return nil
		}
		v.lastEventsError, v.index = err.Error(), 0
		return v.send("events", errorResponse{v.lastEventsError})
	}
	if e.Index < v.index { // it belongs to another cluster
		v.index = 0
		return v.sendEvents()
	}
	if len(e.Events) == 0 && v.index > 0 {
		return nil
	}
	out := LiveEvents{After: v.index, Events: e, Reasons: map[string]string{}}
	for _, ev := range e.Events {
		if text := humanize.DescribeReason(ev.Reason); text != "" {
			out.Reasons[ev.Reason] = text
		}
	}
	v.index, v.lastEventsError = e.Index, ""
	return v.send("events", out)
}

// send sends one message.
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
