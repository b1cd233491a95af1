package values

import (
	"cmp"
	"fmt"
	"net"
	"net/netip"
	"regexp"
	"strconv"
	"strings"
	"time"
)

// The Normalize functions in this file rewrite alternative spellings into the canonical form. They
// leave ambiguous input unresolved, so that validation rejects it later.

// unitAliases maps common names of time units to those that time.ParseDuration accepts.
var unitAliases = map[string]string{
	"msec":         "ms",
	"msecs":        "ms",
	"millisecond":  "ms",
	"milliseconds": "ms",
	"sec":          "s",
	"secs":         "s",
	"second":       "s",
	"seconds":      "s",
	"min":          "m",
	"mins":         "m",
	"minute":       "m",
	"minutes":      "m",
	"hr":           "h",
	"hrs":          "h",
	"hour":         "h",
	"hours":        "h",
}

var (
	unitWord       = regexp.MustCompile(`[a-zµ]+`)
	spacedDuration = regexp.MustCompile(`^(?: *[0-9.]+ *[a-zµ]+)+$`)
)

// NormalizeDuration rewrites durations such as "3 s", "3000 MS" and "1 min 30 sec" into the syntax
// of time.ParseDuration.
func NormalizeDuration(s string) string {
	s = unitWord.ReplaceAllStringFunc(strings.ToLower(s), func(word string) string {
		return cmp.Or(unitAliases[word], word)
	})
	if spacedDuration.MatchString(s) {
		return strings.ReplaceAll(s, " ", "")
	}
	return s
}

// SuggestDurations returns the likely meanings of a duration that lacks a unit or has a decimal
// comma. It only returns durations within the given range; a zero maxDuration means no upper limit.
func SuggestDurations(s string, minDuration, maxDuration time.Duration) (suggestions []string) {
	number := strings.ReplaceAll(s, ",", ".")
	for _, unit := range []string{"", "s", "ms"} {
		d, err := time.ParseDuration(number + unit)
		inRange := d >= minDuration && (d <= maxDuration || maxDuration == 0)
		if err == nil && inRange && d > 0 {
			suggestions = append(suggestions, number+unit)
		}
	}
	return suggestions
}

// DurationFlag is a command-line flag value that accepts the same duration spellings as the
// configuration file.
type DurationFlag time.Duration

// NewDurationFlag sets *d to def and returns a flag value that stores into d.
func NewDurationFlag(d *time.Duration, def time.Duration) *DurationFlag {
	*d = def
	return (*DurationFlag)(d)
}

// Set parses s as a duration and stores the result.
func (f *DurationFlag) Set(s string) error {
	d, err := time.ParseDuration(NormalizeDuration(strings.TrimSpace(s)))
	if err != nil {
		number := "15"
		if v, err := strconv.ParseFloat(strings.ReplaceAll(s, ",", "."), 64); err == nil {
			number = strconv.FormatFloat(v, 'f', -1, 64)
		}
		return fmt.Errorf("must be a duration with a unit, such as %[1]ss, %[1]sm or %[1]sh", number)
	}
	*f = DurationFlag(d)
	return nil
}

// String formats the duration. Zero is formatted as "0", so that the help text shows no default.
func (f *DurationFlag) String() string {
	if *f == 0 {
		return "0"
	}
	return time.Duration(*f).String()
}

// Type returns the name of the value's type for the help text.
func (f *DurationFlag) Type() string { return "duration" }

// NormalizeBool rewrites yes and on to true, and no and off to false, ignoring case.
func NormalizeBool(s string) string {
	s = strings.ToLower(s)
	switch s {
	case "yes", "on":
		return "true"
	case "no", "off":
		return "false"
	}
	return s
}

// NormalizeNumber removes a leading plus sign.
func NormalizeNumber(s string) string { return strings.TrimPrefix(s, "+") }

// NormalizeTable is like NormalizeNumber, and also resolves the routing table name "main", which
// has the same number on every host.
func NormalizeTable(s string) string {
	if s == "main" {
		return "254"
	}
	return NormalizeNumber(s)
}

// NormalizeNetwork is like NormalizeAddress, and also turns a single address into a full-length
// prefix and accepts "default" in any case.
func NormalizeNetwork(s string) string {
	s = NormalizeAddress(strings.ToLower(s))
	if a, err := netip.ParseAddr(s); err == nil && a.Zone() == "" {
		return netip.PrefixFrom(a, a.BitLen()).String()
	}
	return s
}

// addrWithMask matches an address followed by a prefix length or netmask, in the notations that
// other programs use.
var addrWithMask = regexp.MustCompile(`^\[?([0-9A-Fa-f.:]*[.:][0-9A-Fa-f.:]*)\]?(?: *[/\\] *| +(?:(?:net)?mask +)?)([0-9.]+)$`)

// NormalizeAddress removes trailing punctuation from an address and rewrites its prefix length into
// CIDR notation. It accepts spaces around the slash, a backslash instead of the slash, and a
// netmask instead of the length.
func NormalizeAddress(s string) string {
	s = addrWithMask.ReplaceAllString(strings.TrimRight(s, ",;."), "$1/$2")
	address, mask, _ := strings.Cut(s, "/")
	m, err := netip.ParseAddr(mask)
	if err != nil || !m.Is4() {
		return s
	}
	bits, all := net.IPMask(m.AsSlice()).Size()
	if all == 0 { // not a contiguous netmask
		return s
	}
	return address + "/" + strconv.Itoa(bits)
}
