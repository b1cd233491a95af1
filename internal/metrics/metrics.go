// Package metrics exports a node's Prometheus metrics. Most values are derived from the node's
// status on each scrape; events such as state transitions and VRRP adverts are counted as they
// occur.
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
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/util/loglimit"
)

// A Source provides the data for the metrics. Its functions are called by only one scrape at a
// time.
type Source struct {
	Version string
	// Status returns the node's status. It fails if ctx is done first.
	Status  func(ctx context.Context) (nodestatus.Status, error)
	Adverts Adverts
	// Raft and State are nil if there is no cluster. State returns the last applied state.
	Raft  func() raftnode.Stats
	State func() *fsm.State
	Self  fsm.InstanceID
	// StartIndex is the log index that the previous run of the daemon had reached. Owner changes up
	// to this index are not counted.
	StartIndex uint64
}

// Metrics collects the metrics of a node. It is safe for concurrent use.
type Metrics struct {
	source   Source
	registry *prometheus.Registry

	transitions, claims *prometheus.CounterVec
	failover            *prometheus.HistogramVec
	outage              prometheus.Histogram

	mu           sync.Mutex              // held during a scrape; protects the fields below
	countedIndex uint64                  // owner changes up to this log index have been counted
	groups       map[string]*groupCounts // by group name
	// Frames dropped by the fence as of the last status, by address.
	lastDrops map[string]uint64
	// Counts of other hosts' ARP and NA claims in the last status, by group and VIP.
	lastClaims  map[[2]string]uint64
	knownSeries map[string]bool // the counter and histogram series in the last scrape
}

// groupCounts holds the accumulated counts for one group.
type groupCounts struct {
	lastCounted uint64          // the log index of the last owner change counted
	macs        map[string]bool // the MAC addresses that have their own label
	drops       uint64          // the number of frames that the fence dropped
}

func (m *Metrics) countsFor(name string) *groupCounts {
	if m.groups[name] == nil {
		m.groups[name] = &groupCounts{macs: map[string]bool{}}
	}
	return m.groups[name]
}

const (
	// statusTimeout is the time limit for reading the node's status.
	statusTimeout = time.Second
	// scrapeTimeout is the time limit for a scrape, and maxScrapes is the maximum number of
	// concurrent scrapes.
	scrapeTimeout = 5 * time.Second
	maxScrapes    = 4
)

// durationBuckets are the histogram buckets, in seconds. They range from the duration of a planned
// move to that of a long lease.
var durationBuckets = []float64{.001, .0025, .005, .01, .025, .05, .1, .25, .5, 1, 2.5, 5, 10, 30}

// New returns a Metrics that reads from s.
func New(s Source) *Metrics {
	m := &Metrics{
		source:       s,
		registry:     prometheus.NewRegistry(),
		countedIndex: s.StartIndex,
		groups:       map[string]*groupCounts{},
		lastDrops:    map[string]uint64{},
		transitions: counterVec("vip_transitions_total",
			"Number of times that this node took over or released the group, by reason.", "vip", "reason"),
		claims: counterVec("foreign_claims_total", "ARP and NA packets in which other hosts claimed a VIP of "+
			"the group while this node held it.", "vip", "mac"),
		failover: prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Name:    "quorate_failover_seconds",
			Help:    "Duration of each phase of the failovers to this node.",
			Buckets: durationBuckets,
		}, []string{"phase"}),
		outage: prometheus.NewHistogram(prometheus.HistogramOpts{
			Name:    "quorate_failover_outage_seconds",
			Help:    "Upper bound on the time that a group was down before this node took it over.",
			Buckets: durationBuckets,
		}),
	}
	m.registry.MustRegister(m, collectors.NewGoCollector(),
		collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	return m
}

// Handler returns the HTTP handler for the metrics endpoint. It logs a failure to gather the
// metrics at most once a minute. It does not log a failure to send them: promhttp would report one
// for each metric family whenever a client disconnects.
func (m *Metrics) Handler(log *slog.Logger) http.Handler {
	var limit loglimit.Limiter
	gather := func() ([]*dto.MetricFamily, error) {
		all, err := m.Gather()
		if err != nil && limit.Allow("gather") {
			log.Warn("failed to gather some metrics", "error", err)
		}
		return all, err
	}
	return promhttp.HandlerFor(prometheus.GathererFunc(gather), promhttp.HandlerOpts{
		DisableCompression:  true, // compression would account for a quarter of the scrape time
		ErrorHandling:       promhttp.ContinueOnError,
		MaxRequestsInFlight: maxScrapes,
		Timeout:             scrapeTimeout,
	})
}

// Gather performs one scrape. It implements prometheus.Gatherer.
func (m *Metrics) Gather() ([]*dto.MetricFamily, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	all, err := m.registry.Gather()
	m.zeroNewSeries(all)
	return all, err
}

// Transition counts t if the group became active or stopped being active on this node.
func (m *Metrics) Transition(t core.Transition) {
	if (t.From == nodestatus.GroupActive) == (t.To == nodestatus.GroupActive) {
		return
	}
	m.transitions.WithLabelValues(t.Group, cmp.Or(t.Reason, "unknown")).Inc()
}

// Describe implements prometheus.Collector.
func (m *Metrics) Describe(ch chan<- *prometheus.Desc) {
	for _, d := range descriptions {
		ch <- d
	}
	for _, c := range m.statefulCollectors() {
		c.Describe(ch)
	}
}

// statefulCollectors returns the collectors that keep their values between scrapes.
func (m *Metrics) statefulCollectors() []prometheus.Collector {
	return []prometheus.Collector{m.transitions, m.claims, m.source.Adverts, m.failover, m.outage}
}

// Collect implements prometheus.Collector. The caller must hold m.mu, as Gather does.
func (m *Metrics) Collect(ch chan<- prometheus.Metric) {
	ctx, cancel := context.WithTimeout(context.Background(), statusTimeout)
	defer cancel()
	out := writer(ch)
	out.gauge(buildInfo, 1, m.source.Version)
	// List the series first, so that none is pruned because it is newer than the status.
	counted := m.countedLabels()
	st, err := m.source.Status(ctx)
	out.gauge(up, boolToFloat(err == nil))
	if err == nil {
		m.prune(counted, st)
		m.countClaims(st)
		if st.Election != nodestatus.ElectionVRRP {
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

// observeOwnerChanges records the phase durations and outage of each new owner change that moved a
// group to this node, exactly once. It also records the outage when this node resumes serving a
// group after an interruption, without a change of owner.
func (m *Metrics) observeOwnerChanges() {
	st := m.source.State()
	phase := func(name string, took time.Duration) { m.failover.WithLabelValues(name).Observe(took.Seconds()) }
	for _, e := range st.EventsAfter(m.countedIndex) {
		if e.To != m.source.Self {
			continue
		}
		if e.Kind == fsm.EventOwnerResumed && e.Before > 0 && e.Index > m.countedIndex {
			m.outage.Observe(e.Before.Seconds())
		}
		if e.Kind != fsm.EventOwnerChanged || !e.Opened {
			continue
		}
		counts := m.countsFor(e.Group)
		if e.Index <= max(counts.lastCounted, m.source.StartIndex) {
			continue
		}
		counts.lastCounted = e.Index
		p := e.Phases
		if p.Detected+p.Elected > 0 {
			phase("detect", p.Detected)
			phase("elect", p.Elected+p.Committed)
		}
		phase("wait", p.Waited)
		if p.Stopped+p.Started > 0 { // the group has a before_active hook
			phase("stop", p.Stopped)
			phase("start", p.Started)
		}
		phase("bind", p.Bound)
		phase("announce", p.Announced)
		if out, known := e.Outage(); known {
			m.outage.Observe(out.Seconds())
		}
	}
	m.countedIndex = max(m.countedIndex, st.Index)
}
