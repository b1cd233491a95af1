// Package metrics provides the metrics of a node for Prometheus. It reads the status of the node at each scrape, and counts
// events between scrapes.
package metrics

import (
	"cmp"
	"context"
	"log/slog"
	"net/http"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	dto "github.com/prometheus/client_model/go"

	"github.com/quorate/quorate/election/raftnode"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
)

// A Source provides the values. Only one scrape at a time calls its functions.
type Source struct {
	Version string
	// Status returns the status of the node. It fails if ctx ends first.
	Status  func(ctx context.Context) (core.Status, error)
	Adverts Adverts
	// Raft and State are nil without a cluster. State returns the state that was applied last.
	Raft  func() raftnode.Stats
	State func() *fsm.State
	Self  fsm.InstanceID
	// Since is the log index that the previous process on this node had reached. Groups opened up to there are not counted.
	Since uint64
}

// Metrics are the metrics of a node. Its methods may be called concurrently.
type Metrics struct {
	source   Source
	registry *prometheus.Registry

	transitions, claims *prometheus.CounterVec
	failover            *prometheus.HistogramVec
	outage              prometheus.Histogram

	mu      sync.Mutex           // held during a scrape; protects the fields below
	seen    uint64               // changes of owner are counted up to this index
	groups  map[string]*group    // by name
	dropped map[string]uint64    // by address, the number of frames that the fence dropped by the last status
	claimed map[[2]string]uint64 // by group and address, the number of claims in the last status
	begun   map[string]bool      // the series of counters in the last scrape
}

// A group has what was counted for one group.
type group struct {
	opened uint64          // the index of the change of owner that was counted last
	macs   map[string]bool // the hardware addresses with their own label
	drops  uint64          // the number of frames that the fence dropped
}

func (m *Metrics) group(name string) *group {
	if m.groups[name] == nil {
		m.groups[name] = &group{macs: map[string]bool{}}
	}
	return m.groups[name]
}

const (
	// statusTime is the time limit for reading the status of the node.
	statusTime = time.Second
	// scrapeTime is the time limit for a scrape, and maxScrapes is how many scrapes may run at the same time.
	scrapeTime = 5 * time.Second
	maxScrapes = 4
)

// seconds are the buckets of the histograms. They reach from the time of a planned move to a lease of many seconds.
var seconds = []float64{.001, .0025, .005, .01, .025, .05, .1, .25, .5, 1, 2.5, 5, 10, 30}

// New returns the metrics of a node.
func New(s Source) *Metrics {
	m := &Metrics{
		source: s, registry: prometheus.NewRegistry(), seen: s.Since, groups: map[string]*group{}, dropped: map[string]uint64{},
		transitions: counterVec("vip_transitions_total", "How often the group began to be held by this node, or ceased to be, by reason.", "vip", "reason"),
		claims:      counterVec("foreign_claims_total", "ARP and NA by which other hosts claimed an address of the group while it was held here.", "vip", "mac"),
		failover: prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Name:    "quorate_failover_seconds",
			Help:    "How long the phases of the changes of owner took that brought a group to this node.",
			Buckets: seconds,
		}, []string{"phase"}),
		outage: prometheus.NewHistogram(prometheus.HistogramOpts{
			Name:    "quorate_failover_outage_seconds",
			Help:    "For how long, at most, nobody held a group that came to this node.",
			Buckets: seconds,
		}),
	}
	m.registry.MustRegister(m, collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	return m
}

// Handler returns the handler for scrapes.
func (m *Metrics) Handler(log *slog.Logger) http.Handler {
	return promhttp.HandlerFor(m, promhttp.HandlerOpts{
		DisableCompression: true, // compression would take a quarter of the time of a scrape
		ErrorLog:           slog.NewLogLogger(log.Handler(), slog.LevelWarn), ErrorHandling: promhttp.ContinueOnError,
		MaxRequestsInFlight: maxScrapes, Timeout: scrapeTime,
	})
}

// Gather returns the values for one scrape.
func (m *Metrics) Gather() ([]*dto.MetricFamily, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	all, err := m.registry.Gather()
	m.beginAtZero(all)
	return all, err
}

// Transition counts a transition if the group has become active on this node, or is no longer active.
func (m *Metrics) Transition(t core.Transition) {
	if (t.From == core.GroupActive) == (t.To == core.GroupActive) {
		return
	}
	m.transitions.WithLabelValues(t.Group, cmp.Or(t.Reason, "unknown")).Inc()
}

// Describe sends the descriptions of all metrics.
func (m *Metrics) Describe(ch chan<- *prometheus.Desc) {
	for _, d := range descriptions {
		ch <- d
	}
	for _, c := range m.kept() {
		c.Describe(ch)
	}
}

// kept returns the metrics that exist from one scrape to the next.
func (m *Metrics) kept() []prometheus.Collector {
	return []prometheus.Collector{m.transitions, m.claims, m.source.Adverts, m.failover, m.outage}
}

// Collect sends the values for one scrape. m.mu must be locked.
func (m *Metrics) Collect(ch chan<- prometheus.Metric) {
	ctx, cancel := context.WithTimeout(context.Background(), statusTime)
	defer cancel()
	out := writer(ch)
	out.gauge(buildInfo, 1, m.source.Version)
	st, err := m.source.Status(ctx)
	out.gauge(up, one(err == nil))
	if err == nil {
		m.forget(st)
		m.countClaims(st)
		if st.Election != core.ElectionVRRP {
			m.countDrops(st)
		}
		m.node(out, st)
		m.vips(out, st)
	}
	if m.source.Raft != nil {
		raft(out, m.source.Raft())
		m.changes()
	}
	for _, c := range m.kept() {
		c.Collect(ch)
	}
}

// forget deletes the counts of groups that no longer exist.
func (m *Metrics) forget(st core.Status) {
	there := make(map[string]bool, len(st.VIPs))
	for _, v := range st.VIPs {
		there[v.Name] = true
	}
	for name := range m.groups {
		if !there[name] {
			delete(m.groups, name)
			for _, c := range []*prometheus.CounterVec{m.transitions, m.claims} {
				c.DeletePartialMatch(prometheus.Labels{"vip": name})
			}
		}
	}
}

// changes counts each change of owner that brought a group to this node, once.
func (m *Metrics) changes() {
	st := m.source.State()
	phase := func(name string, took time.Duration) { m.failover.WithLabelValues(name).Observe(took.Seconds()) }
	for _, e := range st.EventsAfter(m.seen) {
		if e.Kind == fsm.EventReopened && e.To == m.source.Self && e.Before > 0 && e.Index > m.seen {
			m.outage.Observe(e.Before.Seconds())
		}
		if e.Kind != fsm.EventOwner || !e.Opened || e.To != m.source.Self || e.Index <= max(m.group(e.Group).opened, m.source.Since) {
			continue
		}
		m.group(e.Group).opened = e.Index
		p := e.Phases
		if p.Detected+p.Elected > 0 {
			phase("detect", p.Detected)
			phase("elect", p.Elected+p.Committed)
		}
		phase("wait", p.Waited)
		phase("bind", p.Bound)
		phase("announce", p.Announced)
		if out, known := e.Outage(); known {
			m.outage.Observe(out.Seconds())
		}
	}
	m.seen = max(m.seen, st.Index)
}
