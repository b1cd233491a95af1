package daemon

import (
	"context"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/metrics"
	"github.com/quorate/quorate/internal/nodestatus"
)

// The metrics count every transition that happens after they were created.
func TestTransitionListeners(t *testing.T) {
	log := slog.New(slog.DiscardHandler)
	n := newLiveNode(Options{Config: &config.Config{Node: "n1", Cluster: "prod"}, Log: log}, nil)
	transitionListeners{n}.Transition(core.Transition{Group: "web", To: "active", Reason: "first"})
	n.metrics = metrics.New(metrics.Source{
		Status: func(context.Context) (nodestatus.Status, error) {
			return nodestatus.Status{VIPs: []nodestatus.VIPStatus{{Name: "web"}}}, nil
		},
		Adverts: metrics.NewAdverts(),
	})
	transitionListeners{n}.Transition(core.Transition{Group: "web", From: "active", To: "backup", Reason: "move"})
	var w *httptest.ResponseRecorder
	for range 2 { // the first scrape reports a new counter as 0
		w = httptest.NewRecorder()
		n.metrics.Handler(log).ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/metrics", nil))
	}
	const want, unwanted = `quorate_vip_transitions_total{reason="move",vip="web"} 1`, `reason="first"`
	if text := w.Body.String(); !strings.Contains(text, want) || strings.Contains(text, unwanted) {
		t.Errorf("GET /metrics must contain %s and no %s, got:\n%s", want, unwanted, text)
	}
}
