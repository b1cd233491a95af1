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

	"github.com/quorate/quorate/vipctl/kernel"
)

// The contenders, as tables name them.
const (
	ours   = "quorate"
	theirs = "keepalived"
	tuned  = "keepalived, tuned" // with high priorities
	frr    = "FRR"
)

var contenders = []string{ours, theirs, tuned, frr}

// A report is what bench.json has.
type report struct {
	Machine machine      `json:"machine"`
	Took    string       `json:"took"`
	Series  []Series     `json:"series"`
	Pauses  []pauseTrial `json:"pauses,omitempty"`
}

// A Series is one thing that was measured of one contender, several times.
type Series struct {
	Who         string    `json:"who"`
	What        string    `json:"what"`
	HeartbeatMS float64   `json:"heartbeat_ms"`
	Size        int       `json:"size"`   // addresses or groups
	Values      []float64 `json:"values"` // milliseconds, percent of a processor, or megabytes
	// TwoOwnersMS has for each run how long two hosts answered; empty where nobody asked.
	TwoOwnersMS []float64 `json:"two_owners_ms,omitempty"`
}

// add adds a value to the series of that kind.
func (r *report) add(of Series, value float64, twoOwners ...float64) {
	s := r.find(of.Who, of.What, of.HeartbeatMS, of.Size)
	if s == nil {
		r.Series = append(r.Series, of)
		s = &r.Series[len(r.Series)-1]
	}
	s.Values = append(s.Values, value)
	s.TwoOwnersMS = append(s.TwoOwnersMS, twoOwners...)
}

// find returns nil when that was not measured.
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

// twoOwners is the longest of any run.
func (s *Series) twoOwners() float64 { return slices.Max(append([]float64{0}, s.TwoOwnersMS...)) }

func millis(d time.Duration) float64 {
	return float64(d.Round(10*time.Microsecond)) / float64(time.Millisecond)
}

// percent keeps two digits behind the point.
func percent(v float64) float64 { return math.Round(v*100) / 100 }

// broken says where quorate had two owners.
func (r *report) broken() error {
	var errs []error
	for _, s := range r.Series {
		if two := s.twoOwners(); s.Who == ours && two > 0 {
			errs = append(errs, fmt.Errorf("%s (%d): two hosts answered for %s", s.What, s.Size, number(two, "ms")))
		}
	}
	for _, t := range r.Pauses {
		if (t.Who == ours || t.Who == oursKeeping) && t.TwoOwnersMS > 0 {
			errs = append(errs, fmt.Errorf("%s, %s: two hosts answered for %s",
				t.Who, t.What, number(t.TwoOwnersMS, "ms")))
		}
	}
	return errors.Join(errs...)
}

// A machine is what the figures were measured on.
type machine struct {
	Processor  string `json:"processor"`
	Cores      int    `json:"cores"`
	Kernel     string `json:"kernel"`
	Load       string `json:"load"` // before the run: one, five and fifteen minutes
	Quorate    string `json:"quorate"`
	Keepalived string `json:"keepalived"`
	FRR        string `json:"frr"`
	Date       string `json:"date"`
}

func (m machine) String() string {
	return fmt.Sprintf("%s, %d cores, Linux %s, load before %s\n%s, %s, %s; %s",
		m.Processor, m.Cores, m.Kernel, m.Load, m.Quorate, m.Keepalived, m.FRR, m.Date)
}

// Busy warns of figures that say more of the machine than of the contenders; empty when it was
// idle. The load is an average of the last minute, in which quorate was built.
func (m machine) Busy() string {
	var load float64
	if _, err := fmt.Sscan(m.Load, &load); err != nil || load <= 2*float64(m.Cores) {
		return ""
	}
	return fmt.Sprintf("The machine was busy with other work (load %.0f on %d cores), so these figures are unreliable. "+
		"Repeat the benchmark on an idle machine.", load, m.Cores)
}

func thisMachine(ctx context.Context, binary string) (machine, error) {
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
		if errors.Is(err, fs.ErrNotExist) && v.into == &m.FRR { // the comparison is with keepalived
			out = []byte("vrrpd is not installed")
		} else if err != nil {
			return m, fmt.Errorf("ask %s for its version: %w: %s", v.args[0], err, out)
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
		os.WriteFile(filepath.Join(dir, "bench.svg"), []byte(r.picture()), 0o644))
}
