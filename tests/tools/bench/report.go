package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/tests/e2e/year"
	"github.com/quorate/quorate/vipctl/kernel"
)

// The names of the contenders in tables and in bench.json.
const (
	nameQuorate    = "quorate"
	nameKeepalived = "keepalived"
	nameTuned      = "keepalived, tuned" // with high priorities
	nameFRR        = "FRR"
)

var contenders = []string{nameQuorate, nameKeepalived, nameTuned, nameFRR}

// A report is the content of bench.json.
type report struct {
	Machine machine      `json:"machine"`
	Took    string       `json:"took"`
	Series  []Series     `json:"series"`
	Year    []yearTrial  `json:"year,omitempty"`
	Pauses  []pauseTrial `json:"pauses,omitempty"`
	Moves   []moveTrial  `json:"moves,omitempty"`
	Cable   []Series     `json:"cable,omitempty"`
	Disks   []Series     `json:"disks,omitempty"`
	Packets []packetCost `json:"packets,omitempty"`
	Large   largeResults `json:"large,omitzero"`
}

// A Series holds repeated measurements of one metric for one contender.
type Series struct {
	Who         string    `json:"who"`
	What        string    `json:"what"`
	HeartbeatMS float64   `json:"heartbeat_ms"`
	Size        int       `json:"size"`   // addresses or groups
	Values      []float64 `json:"values"` // milliseconds, percent of a CPU core, megabytes, or wakeups per second
	// TwoOwnersMS is the time with two owners in each run. It is empty if that was not measured.
	TwoOwnersMS []float64 `json:"two_owners_ms,omitempty"`
}

// add appends a value to the series identified by key, and creates the series if necessary.
func (r *report) add(key Series, value float64, twoOwners ...float64) {
	s := r.find(key.Who, key.What, key.HeartbeatMS, key.Size)
	if s == nil {
		r.Series = append(r.Series, key)
		s = &r.Series[len(r.Series)-1]
	}
	s.Values = append(s.Values, value)
	s.TwoOwnersMS = append(s.TwoOwnersMS, twoOwners...)
}

// find returns the matching series, or nil if it was not measured.
func (r *report) find(who, what string, heartbeat float64, size int) *Series {
	i := slices.IndexFunc(r.Series, func(s Series) bool {
		return s.Who == who && s.What == what && s.HeartbeatMS == heartbeat && s.Size == size
	})
	if i < 0 {
		return nil
	}
	return &r.Series[i]
}

// percentile returns the value that p percent of the values do not exceed.
func percentile(values []float64, p int) float64 {
	sorted := slices.Sorted(slices.Values(values))
	return sorted[(len(sorted)*p+99)/100-1]
}

func (s *Series) median() float64 { return percentile(s.Values, 50) }

// twoOwners returns the longest time with two owners in any run, in milliseconds.
func (s *Series) twoOwners() float64 { return slices.Max(append([]float64{0}, s.TwoOwnersMS...)) }

func millis(d time.Duration) float64 {
	return float64(d.Round(10*time.Microsecond)) / float64(time.Millisecond)
}

// roundPercent rounds to two decimal places.
func roundPercent(v float64) float64 { return math.Round(v*100) / 100 }

// splitBrainError returns an error that lists each measurement in which quorate had two owners, or
// nil if there is none.
func (r *report) splitBrainError() error {
	var errs []error
	for _, s := range r.Series {
		if two := s.twoOwners(); s.Who == nameQuorate && two > 0 {
			errs = append(errs, fmt.Errorf("%s (%d): two owners for %s", s.What, s.Size, formatValue(two, "ms")))
		}
	}
	for _, s := range r.Cable {
		if two := s.twoOwners(); two > 0 {
			errs = append(errs, fmt.Errorf("pulled cable with a second network: two owners for %s",
				formatValue(two, "ms")))
		}
	}
	for _, s := range slices.Concat(r.Disks, r.Large.Series) {
		if two := s.twoOwners(); two > 0 {
			errs = append(errs, fmt.Errorf("%s, %s: two owners for %s", s.Who, s.What, formatValue(two, "ms")))
		}
	}
	for _, t := range r.Pauses {
		if (t.Who == nameQuorate || t.Who == nameKeepConnections) && t.TwoOwnersMS > 0 {
			errs = append(errs, fmt.Errorf("%s, %s: two owners for %s",
				t.Who, t.What, formatValue(t.TwoOwnersMS, "ms")))
		}
	}
	for _, t := range r.Year {
		if t.Who == year.Quorate && t.TwoOwners > 0 {
			errs = append(errs, fmt.Errorf("%s: two owners for %s", t.What, formatValue(millis(t.TwoOwners), "ms")))
		}
	}
	for _, t := range r.Moves {
		if t.TwoOwnersMS > 0 {
			errs = append(errs, fmt.Errorf("move with %s: two owners for %s",
				t.moveScenario, formatValue(t.TwoOwnersMS, "ms")))
		}
	}
	return errors.Join(errs...)
}

// A machine describes the hardware and software on which the benchmark ran.
type machine struct {
	Processor  string `json:"processor"`
	Cores      int    `json:"cores"`
	Kernel     string `json:"kernel"`
	Load       string `json:"load"` // 1, 5 and 15 minute load averages before the run
	Quorate    string `json:"quorate"`
	Keepalived string `json:"keepalived"`
	FRR        string `json:"frr"`
	Date       string `json:"date"`
}

func (m machine) String() string {
	return fmt.Sprintf("%s, %d cores, Linux %s, load average before the run %s\n%s, %s, %s; %s",
		m.Processor, m.Cores, m.Kernel, m.Load, m.Quorate, m.Keepalived, m.FRR, m.Date)
}

// Busy returns a warning if the machine was too busy for reliable results, and "" otherwise. The
// threshold is generous, because the one-minute load average includes the build of quorate.
func (m machine) Busy() string {
	var load float64
	if _, err := fmt.Sscan(m.Load, &load); err != nil || load <= 2*float64(m.Cores) {
		return ""
	}
	return fmt.Sprintf("The machine was busy with other work (load %.0f on %d cores), so these figures are unreliable. "+
		"Repeat the benchmark on an idle machine.", load, m.Cores)
}

func describeMachine(ctx context.Context, binary string) (machine, error) {
	m := machine{Processor: "unknown processor", Cores: runtime.NumCPU(), Kernel: kernel.Release()}
	m.Date = time.Now().UTC().Format(time.DateOnly)
	info, err := os.ReadFile("/proc/cpuinfo")
	if err != nil {
		return m, err
	}
	for line := range strings.Lines(string(info)) {
		if name, value, ok := strings.Cut(line, ":"); ok && strings.TrimSpace(name) == "model name" {
			m.Processor = strings.Join(strings.Fields(value), " ")
		}
	}
	load, err := os.ReadFile("/proc/loadavg")
	if err != nil {
		return m, err
	}
	m.Load = strings.Join(strings.Fields(string(load))[:3], " ")
	for _, v := range []struct {
		into *string
		args []string
	}{
		{&m.Quorate, []string{binary, "version"}},
		{&m.Keepalived, []string{"keepalived", "--version"}},
		{&m.FRR, []string{"/usr/lib/frr/vrrpd", "--version"}},
	} {
		out, err := exec.CommandContext(ctx, v.args[0], v.args[1:]...).CombinedOutput()
		if errors.Is(err, fs.ErrNotExist) && v.into == &m.FRR { // FRR is optional
			out = []byte("vrrpd is not installed")
		} else if err != nil {
			return m, fmt.Errorf("get the version of %s: %w: %s", v.args[0], err, out)
		}
		first, _, _ := strings.Cut(string(out), "\n")
		*v.into = first
	}
	return m, nil
}

func (r *report) read(path string) error {
	text, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	if err := json.Unmarshal(text, r); err != nil {
		return fmt.Errorf("read %s: %w", path, err)
	}
	return nil
}

func (r *report) write(dir string) error {
	text, err := json.MarshalIndent(r, "", "\t")
	if err != nil {
		return err
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	return errors.Join(os.WriteFile(filepath.Join(dir, "bench.json"), append(text, '\n'), 0o644),
		os.WriteFile(filepath.Join(dir, "bench.svg"), []byte(r.chart()), 0o644))
}
