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

// The metrics receive every transition if the configuration file has an address for them.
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
	for range 2 { // a counter begins at 0
		w = httptest.NewRecorder()
		n.metrics.Handler(log).ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/metrics", nil))
	}
	if text := w.Body.String(); !strings.Contains(text, `quorate_vip_transitions_total{reason="move",vip="web"} 1`) ||
		strings.Contains(text, `reason="first"`) {
		t.Error(text)
	}
}
