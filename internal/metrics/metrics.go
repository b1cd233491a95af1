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
	StartIndex uint64
}

// Metrics are the metrics of a node. Its methods may be called concurrently.
type Metrics struct {
	source   Source
	registry *prometheus.Registry

	transitions, claims *prometheus.CounterVec
	failover            *prometheus.HistogramVec
	outage              prometheus.Histogram

	mu           sync.Mutex              // held during a scrape; protects the fields below
	countedIndex uint64                  // changes of owner are counted up to this index
	groups       map[string]*groupCounts // by name
	lastDrops    map[string]uint64       // by address, the number of frames that the fence dropped by the last status
	lastClaims   map[[2]string]uint64    // by group and address, the number of claims in the last status
	knownSeries  map[string]bool         // the series of counters in the last scrape
}

// A group has what was counted for one group.
type groupCounts struct {
	lastCounted uint64          // the index of the change of owner that was counted last
	macs        map[string]bool // the hardware addresses with their own label
	drops       uint64          // the number of frames that the fence dropped
}

func (m *Metrics) countsFor(name string) *groupCounts {
	if m.groups[name] == nil {
		m.groups[name] = &groupCounts{macs: map[string]bool{}}
	}
	return m.groups[name]
}

const (
	// statusTime is the time limit for reading the status of the node.
	statusTimeout = time.Second
	// scrapeTime is the time limit for a scrape, and maxScrapes is how many scrapes may run at the same time.
	scrapeTimeout = 5 * time.Second
	maxScrapes    = 4
)

// seconds are the buckets of the histograms. They reach from the time of a planned move to a lease of many seconds.
var durationBuckets = []float64{.001, .0025, .005, .01, .025, .05, .1, .25, .5, 1, 2.5, 5, 10, 30}

// New returns the metrics of a node.
func New(s Source) *Metrics {
	m := &Metrics{
		source: s, registry: prometheus.NewRegistry(), countedIndex: s.StartIndex, groups: map[string]*groupCounts{}, lastDrops: map[string]uint64{},
		transitions: counterVec("vip_transitions_total", "How often the group began to be held by this node, or ceased to be, by reason.", "vip", "reason"),
		claims:      counterVec("foreign_claims_total", "ARP and NA by which other hosts claimed an address of the group while it was held here.", "vip", "mac"),
		failover: prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Name:    "quorate_failover_seconds",
			Help:    "How long the phases of the changes of owner took that brought a group to this node.",
			Buckets: durationBuckets,
		}, []string{"phase"}),
		outage: prometheus.NewHistogram(prometheus.HistogramOpts{
			Name:    "quorate_failover_outage_seconds",
			Help:    "For how long, at most, nobody held a group that came to this node.",
			Buckets: durationBuckets,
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
		MaxRequestsInFlight: maxScrapes, Timeout: scrapeTimeout,
	})
}

// Gather returns the values for one scrape.
func (m *Metrics) Gather() ([]*dto.MetricFamily, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	all, err := m.registry.Gather()
	m.zeroNewSeries(all)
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
	for _, c := range m.statefulCollectors() {
		c.Describe(ch)
	}
}

// kept returns the metrics that exist from one scrape to the next.
func (m *Metrics) statefulCollectors() []prometheus.Collector {
	return []prometheus.Collector{m.transitions, m.claims, m.source.Adverts, m.failover, m.outage}
}

// Collect sends the values for one scrape. m.mu must be locked.
func (m *Metrics) Collect(ch chan<- prometheus.Metric) {
	ctx, cancel := context.WithTimeout(context.Background(), statusTimeout)
	defer cancel()
	out := writer(ch)
	out.gauge(buildInfo, 1, m.source.Version)
	st, err := m.source.Status(ctx)
	out.gauge(up, boolToFloat(err == nil))
	if err == nil {
		m.pruneGroups(st)
		m.countClaims(st)
		if st.Election != core.ElectionVRRP {
			m.countDrops(st)
		}
		m.collectNode(out, st)
		m.collectGroups(out, st)
	}
	if m.source.Raft != nil {
		collectRaft(out, m.source.Raft())
		m.observeOwnerChanges()
	}
	for _, c := range m.statefulCollectors() {
		c.Collect(ch)
	}
}

// forget deletes the counts of groups that no longer exist.
func (m *Metrics) pruneGroups(st core.Status) {
	exists := make(map[string]bool, len(st.VIPs))
	for _, v := range st.VIPs {
		exists[v.Name] = true
	}
	for name := range m.groups {
		if !exists[name] {
			delete(m.groups, name)
			for _, c := range []*prometheus.CounterVec{m.transitions, m.claims} {
				c.DeletePartialMatch(prometheus.Labels{"vip": name})
			}
		}
	}
}

// changes counts each change of owner that brought a group to this node, once.
func (m *Metrics) observeOwnerChanges() {
	st := m.source.State()
	phase := func(name string, took time.Duration) { m.failover.WithLabelValues(name).Observe(took.Seconds()) }
	for _, e := range st.EventsAfter(m.countedIndex) {
		if e.Kind == fsm.EventReopened && e.To == m.source.Self && e.Before > 0 && e.Index > m.countedIndex {
			m.outage.Observe(e.Before.Seconds())
		}
		if e.Kind != fsm.EventOwner || !e.Opened || e.To != m.source.Self || e.Index <= max(m.countsFor(e.Group).lastCounted, m.source.StartIndex) {
			continue
		}
		m.countsFor(e.Group).lastCounted = e.Index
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
	m.countedIndex = max(m.countedIndex, st.Index)
}
