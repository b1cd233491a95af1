package finding

import (
	"fmt"

	"github.com/quorate/quorate/internal/util/enum"
)

// A Severity says how bad a finding is. Greater values are more severe. No output uses the whole
// scale: `quorate status` shows Verdict, and `quorate doctor` shows ForDoctor.
type Severity uint8

const (
	_       Severity = iota
	OK               // the check passed, or every group is served by exactly one node
	Note             // no action is needed
	Warning          // the VIPs are served, but an operator should investigate
	Broken           // the VIPs are served, but the next failover would not work properly
	Outage           // some clients are not served
	Unsafe           // two hosts may serve the same VIP
)

// String returns the name of the severity, which is the same in every output.
func (s Severity) String() string {
	return enum.Name(s, "severity", "ok", "note", "warning", "broken", "outage", "unsafe")
}

// ParseSeverity returns the severity with the given name. It returns false if there is none.
func ParseSeverity(name string) (Severity, bool) {
	for s := OK; s <= Unsafe; s++ {
		if s.String() == name {
			return s, true
		}
	}
	return 0, false
}

// Verdict returns s as a measure of the cluster's current health: OK, Warning, Outage or Unsafe.
// The status, its metrics and the log show this value.
func (s Severity) Verdict() Severity {
	switch s {
	case Note:
		return OK
	case Broken: // only the next failover is affected
		return Warning
	}
	return s
}

// ForDoctor returns s as a measure of whether the next failover would work: OK, Note, Warning or
// Broken.
func (s Severity) ForDoctor() Severity { return min(s, Broken) }

// MarshalText encodes the severity as its name.
func (s Severity) MarshalText() ([]byte, error) { return []byte(s.String()), nil }

// UnmarshalText decodes a severity in the doctor's report or in a node's reply to the doctor. It
// accepts only the values of ForDoctor, because the report would not count any other as a problem.
func (s *Severity) UnmarshalText(b []byte) error {
	parsed, ok := ParseSeverity(string(b))
	if !ok || parsed != parsed.ForDoctor() {
		return fmt.Errorf("severity %q: want ok, note, warning or broken", b)
	}
	*s = parsed
	return nil
}
