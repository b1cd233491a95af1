package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/quorate/quorate/tests/e2e/lab"
)

// stats accumulates the results of a soak. addFault and addRefused are safe for concurrent use.
type stats struct {
	mu          sync.Mutex
	faults      map[string]int
	refused     int
	phaseFaults int // faults injected in the current phase

	phases           int
	failovers        int
	outage           time.Duration
	outagePhase      int // the phase of the longest outage
	twoOwners        time.Duration
	twoNodes         time.Duration // the part of twoOwners that does not involve keepalived
	keepalivedActive bool
	starved          time.Duration // total time with CPU starvation
	starvedOnly      time.Duration // total time in starved phases, which have no faults
	starvedOutage    time.Duration // longest outage in a starved phase
	starvedProbeGap  time.Duration // longest stall of the probe in a starved phase
	falseFailovers   int           // failovers in starved phases
	leaderChanges    int           // leader changes in starved phases
}

func newStats() *stats { return &stats{faults: map[string]int{}} }

func (st *stats) addFault(fault string) {
	st.mu.Lock()
	defer st.mu.Unlock()
	st.faults[fault]++
	st.phaseFaults++
}

func (st *stats) addRefused() {
	st.mu.Lock()
	defer st.mu.Unlock()
	st.refused++
}

func (st *stats) addStarved(d time.Duration, withoutFaults bool) {
	st.starved += d
	if withoutFaults {
		st.starvedOnly += d
	}
}

func (st *stats) addPhase(p phase, v lab.Verdict, failovers int) {
	st.phases++
	st.failovers += failovers
	st.twoOwners += v.TwoOwners
	st.twoNodes += v.TwoNodes
	st.keepalivedActive = st.keepalivedActive || v.KeepalivedActive
	outage := max(v.Outage, v.Outage6)
	if outage > st.outage {
		st.outage = outage
		st.outagePhase = p.Number
	}
	if p.Kind == starved {
		st.starvedOutage = max(st.starvedOutage, outage)
		st.starvedProbeGap = max(st.starvedProbeGap, v.ProbeGap)
	}
}

// A summary is the content of summary.json.
type summary struct {
	OK              bool           `json:"ok"`
	Broken          string         `json:"broken,omitempty"`
	Seed            uint64         `json:"seed"`
	Nodes           int            `json:"nodes"`
	Lease           string         `json:"lease"`
	Groups          int            `json:"groups"`
	Nice            int            `json:"nice"`
	Length          string         `json:"length"`
	Phases          int            `json:"phases"`
	Faults          map[string]int `json:"faults"`
	Refused         int            `json:"refused"`
	Failovers       int            `json:"failovers"`
	LongestOutageMS int64          `json:"longest_outage_ms"`
	TwoOwnersMS     int64          `json:"two_owners_ms"`
	KeepalivedLeft  bool           `json:"keepalived_left"`
	Starved         string         `json:"starved"`
	StarvedOnly     string         `json:"starved_only"`
	StarvedOutageMS int64          `json:"starved_only_longest_outage_ms"`
	StarvedBlindMS  int64          `json:"starved_only_longest_unasked_ms"`
	FalseFailovers  int            `json:"false_failovers"`
	LeaderChanges   int            `json:"starved_only_leader_changes"`
}

// report prints the summary and writes summary.json. runErr is the error that ended the run, if
// any.
func (s *soak) report(runErr error) error {
	st := s.stats
	length := lab.Now().Sub(s.journal.start).Round(time.Second)
	sum := summary{
		OK:              runErr == nil || errors.Is(runErr, errInterrupted),
		Seed:            s.opt.seed,
		Nodes:           s.opt.nodes,
		Lease:           s.opt.lease.String(),
		Nice:            s.opt.nice,
		Groups:          s.opt.groups,
		Length:          length.String(),
		Phases:          st.phases,
		Faults:          st.faults,
		Refused:         st.refused,
		Failovers:       st.failovers,
		LongestOutageMS: st.outage.Milliseconds(),
		TwoOwnersMS:     st.twoOwners.Milliseconds(),
		KeepalivedLeft:  st.keepalivedActive,
		Starved:         st.starved.Round(time.Second).String(),
		StarvedOnly:     st.starvedOnly.Round(time.Second).String(),
		StarvedOutageMS: st.starvedOutage.Milliseconds(),
		StarvedBlindMS:  st.starvedProbeGap.Milliseconds(),
		FalseFailovers:  st.falseFailovers,
		LeaderChanges:   st.leaderChanges,
	}
	if runErr != nil {
		sum.Broken = runErr.Error()
	}
	s.journal.add(entry{What: "end", Detail: sum})
	total := 0
	var counts []string
	for _, k := range slices.Sorted(maps.Keys(st.faults)) {
		total += st.faults[k]
		counts = append(counts, fmt.Sprintf("%s %d", k, st.faults[k]))
	}
	keepalivedState := "stayed Backup"
	if st.keepalivedActive {
		keepalivedState = "left Backup, which is a violation unless a node was listening after a loss of carrier"
	}
	fmt.Printf(`
seed %d, %d phases in %v
faults injected   %d: %s
                  %d commands were refused or sent to an unreachable node
failovers         %d owner changes observed by the probe
longest outage    %d ms, in phase %d; overlapping faults can cause a loss of quorum
two owners        %d ms, of which %d ms between nodes
keepalived        %s
CPU starvation    %v, of which %v without any fault:
                  %d false failovers, %d leader changes, longest outage %d ms,
                  of which up to %d ms may be a stall of the probe itself
`, s.opt.seed, st.phases, length,
		total, strings.Join(counts, ", "), st.refused,
		st.failovers, sum.LongestOutageMS, st.outagePhase, sum.TwoOwnersMS, st.twoNodes.Milliseconds(), keepalivedState,
		sum.Starved, sum.StarvedOnly, st.falseFailovers, st.leaderChanges, sum.StarvedOutageMS, sum.StarvedBlindMS)
	fmt.Printf("Results are in %s\n", s.journal.dir)
	return errors.Join(s.journal.write("summary.json", sum), s.journal.close())
}

// evidence holds the observers' traces and the nodes' status at the time of a violation.
type evidence struct {
	Started  lab.Instant           `json:"started"`
	Probes   []lab.Trace           `json:"probes"`
	Client   lab.Trace             `json:"client"`
	Adverts  []lab.Advert          `json:"adverts"`
	Holdings []lab.AddressChange   `json:"holdings"`
	Status   map[string]lab.Status `json:"status"`
	Silent   map[string]string     `json:"silent"` // unreachable nodes, with the error
}

// saveEvidence saves the replay command, traces and logs for a violation in the given phase. It
// must be called while the cluster is still running.
func (s *soak) saveEvidence(number int) error {
	replay := fmt.Sprintf("make soak SEED=%d FROM=%d NODES=%d LEASE=%v RENEW=%v NICE=%d GROUPS=%d",
		s.opt.seed, number, s.opt.nodes, s.opt.lease, s.opt.renew, s.opt.nice, s.opt.groups)
	fmt.Printf("\nphase %d failed; to replay the same faults, run: %s\n", number, replay)
	errs := []error{os.WriteFile(filepath.Join(s.journal.dir, "replay"), []byte(replay+"\n"), 0o644)}
	if s.cluster != nil {
		errs = append(errs, s.journal.write("traces.json", s.evidence()))
	}
	return errors.Join(append(errs, copyLogs(s.lab.Dir(), filepath.Join(s.journal.dir, "logs")))...)
}

// evidenceWindow is how far back the saved traces reach.
const evidenceWindow = 2 * time.Minute

func (s *soak) evidence() evidence {
	c := s.cluster
	to := lab.Now()
	from := to.Add(-evidenceWindow)
	e := evidence{
		Started: s.journal.start,
		Client:  c.Client.TraceBetween(from, to),
		Status:  map[string]lab.Status{},
		Silent:  map[string]string{},
	}
	for _, n := range c.Nodes {
		status, err := n.APIStatus(context.Background())
		if err != nil {
			e.Silent[n.Name] = err.Error()
			continue
		}
		e.Status[n.Name] = status
	}
	for _, p := range append(slices.Clone(c.Probes4), c.Probes6...) {
		e.Probes = append(e.Probes, p.TraceBetween(from, to))
	}
	for _, w := range c.Watches {
		e.Adverts = append(e.Adverts, w.Adverts(from, to)...)
		e.Holdings = append(e.Holdings, w.AddressChanges()...)
	}
	return e
}

// copyLogs copies the logs and configuration files, but not keys or Raft data.
func copyLogs(from, to string) error {
	if err := os.MkdirAll(to, 0o755); err != nil {
		return fmt.Errorf("save the logs: %w", err)
	}
	return filepath.WalkDir(from, func(path string, d fs.DirEntry, err error) error {
		if err != nil || !d.Type().IsRegular() {
			return err
		}
		switch filepath.Ext(path) {
		case ".log", ".yaml", ".conf":
		default:
			return nil
		}
		b, err := os.ReadFile(path)
		if err != nil {
			return fmt.Errorf("save the logs: %w", err)
		}
		return os.WriteFile(filepath.Join(to, filepath.Base(path)), b, 0o644)
	})
}
