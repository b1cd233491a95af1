package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"net/http/httputil"
	"net/url"
	"slices"
	"strings"
	"time"

	"k8s.io/apimachinery/pkg/types"
)

// A snapshot holds the figures that only the instance that writes the statuses knows.
type snapshot struct {
	up             map[types.NamespacedName]bool
	pools          []poolUsage
	invalidObjects int // pools and advertisements that are not applied as written
}

// httpHandler serves the readiness probe, the metrics of the daemon at socket, and, on any other
// path, the metrics of this program.
func (c *controller) httpHandler(socket string) http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("/", c.serveMetrics)
	mux.HandleFunc("/readyz", c.serveReadiness)
	// The daemon listens only on loopback and on its socket, which Prometheus cannot reach. Nothing
	// of the client's request is passed on, because the socket also accepts commands.
	mux.Handle("GET /daemon/metrics", &httputil.ReverseProxy{
		Rewrite: func(r *httputil.ProxyRequest) {
			r.Out = (&http.Request{
				Method: http.MethodGet,
				URL:    &url.URL{Scheme: "http", Host: "quorate", Path: "/metrics"},
				Header: http.Header{},
			}).WithContext(r.In.Context())
		},
		Transport: &http.Transport{
			MaxConnsPerHost:       2,
			ResponseHeaderTimeout: waitTimeout,
			DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
				return new(net.Dialer).DialContext(ctx, "unix", socket)
			},
		},
		ErrorHandler: func(w http.ResponseWriter, _ *http.Request, err error) {
			http.Error(w, "cannot reach the quorate daemon: "+err.Error(), http.StatusBadGateway)
		},
	})
	return mux
}

// readiness returns the reason why this instance cannot do its work, or nil.
func (c *controller) readiness() error {
	missing := c.missing.Load()
	failure := c.failure.Load()
	switch {
	case missing == nil:
		return errors.New("waiting for the Kubernetes API server")
	case missing.required() != nil:
		return missing.required()
	case !c.cachesSynced():
		return errors.New("waiting for the lists of Services, Nodes and Namespaces")
	case failure != nil && (!c.eligible.Load() || time.Since(failure.since) >= waitTimeout):
		return failure.err
	case !c.eligible.Load():
		return errors.New("waiting for the quorate daemon")
	}
	return nil
}

func (c *controller) serveReadiness(w http.ResponseWriter, _ *http.Request) {
	if err := c.readiness(); err != nil {
		http.Error(w, err.Error(), http.StatusServiceUnavailable)
		return
	}
	fmt.Fprintln(w, "ok")
	for _, p := range *c.missing.Load() {
		fmt.Fprintf(w, "warning: missing RBAC permission to %s, needed for %s\n", p, p.neededFor)
	}
}

// serveMetrics serves the Prometheus metrics. It doubles as a liveness probe: it responds with
// status 503 when reconciliation has stalled, so that the program is restarted.
func (c *controller) serveMetrics(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set("Content-Type", "text/plain; version=0.0.4; charset=utf-8")
	last := c.lastReconcile.Load()
	if time.Since(time.Unix(last, 0)) > livenessTimeout {
		w.WriteHeader(http.StatusServiceUnavailable)
	}
	missing := 0
	if m := c.missing.Load(); m != nil {
		missing = len(*m)
	}
	newGauge(w, "quorate_services_last_turn_timestamp_seconds", "Time of the last reconcile pass.")(last)
	newGauge(w, "quorate_services_ready", "Whether this instance can do its work.")(boolValue(c.readiness() == nil))
	newGauge(w, "quorate_services_leader", "Whether this instance is the elected writer.")(boolValue(c.isLeader.Load()))
	newGauge(w, "quorate_services_missing_permissions", "RBAC permissions that this instance lacks.")(int64(missing))
	if s := c.snapshot.Load(); s != nil {
		s.write(w)
	}
}

func (s *snapshot) write(w io.Writer) {
	var upCount int64
	up := newGauge(w, "quorate_services_service_up", "Whether the Service has VIPs and all of them are up.")
	byName := func(a, b types.NamespacedName) int { return cmp.Compare(a.String(), b.String()) }
	for _, name := range slices.SortedFunc(maps.Keys(s.up), byName) {
		// Prometheus uses the labels "namespace" and "service" for the scrape target.
		up(boolValue(s.up[name]), "service_namespace", name.Namespace, "service_name", name.Name)
		upCount += boolValue(s.up[name])
	}
	count := newGauge(w, "quorate_services", "Services, by whether they are up.")
	count(upCount, "answered", "yes")
	count(int64(len(s.up))-upCount, "answered", "no")

	addresses := newGauge(w, "quorate_services_pool_addresses", "Addresses in the pool, by state.")
	for _, u := range s.pools {
		for i, family := range []string{"ipv4", "ipv6"} {
			if u.assigned[i] == 0 && u.available[i] == 0 {
				continue
			}
			addresses(u.assigned[i],
				"pool_namespace", u.namespace, "pool", u.name, "family", family, "state", "assigned")
			addresses(u.available[i],
				"pool_namespace", u.namespace, "pool", u.name, "family", family, "state", "available")
		}
	}
	newGauge(w, "quorate_services_invalid_objects",
		"Pools and advertisements that are not applied as written.")(int64(s.invalidObjects))
}

// newGauge writes the header of a gauge in the Prometheus text format, and returns a function that
// writes one sample. Its labels argument alternates between names and values.
func newGauge(w io.Writer, name, help string) func(value int64, labels ...string) {
	fmt.Fprintf(w, "# HELP %s %s\n# TYPE %s gauge\n", name, help, name)
	return func(value int64, labels ...string) {
		var pairs []string
		for pair := range slices.Chunk(labels, 2) {
			pairs = append(pairs, fmt.Sprintf("%s=%q", pair[0], pair[1]))
		}
		if pairs == nil {
			fmt.Fprintf(w, "%s %d\n", name, value)
		} else {
			fmt.Fprintf(w, "%s{%s} %d\n", name, strings.Join(pairs, ","), value)
		}
	}
}

func boolValue(b bool) int64 {
	if b {
		return 1
	}
	return 0
}
