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

// The functions here turn what people type into the usual form. If a text could also mean something else, they return it
// unchanged, and it is refused later.

// units has the units of time by the words that people use for them.
var unitAliases = map[string]string{
	"msec": "ms", "msecs": "ms", "millisecond": "ms", "milliseconds": "ms", "sec": "s", "secs": "s", "second": "s", "seconds": "s",
	"min": "m", "mins": "m", "minute": "m", "minutes": "m", "hr": "h", "hrs": "h", "hour": "h", "hours": "h",
}

var (
	unitWord       = regexp.MustCompile(`[a-zµ]+`)
	spacedDuration = regexp.MustCompile(`^(?: *[0-9.]+ *[a-zµ]+)+$`)
)

// Duration accepts 3 s, 3000 MS and 1 min 30 sec.
func NormalizeDuration(s string) string {
	s = unitWord.ReplaceAllStringFunc(strings.ToLower(s), func(word string) string { return cmp.Or(unitAliases[word], word) })
	if spacedDuration.MatchString(s) {
		return strings.ReplaceAll(s, " ", "")
	}
	return s
}

// WithUnit returns what a duration without a unit, or with a comma, may have been meant to be. It only proposes what is within the
// bounds; longest is 0 if there is none.
func SuggestDurations(s string, minDuration, maxDuration time.Duration) (suggestions []string) {
	number := strings.ReplaceAll(s, ",", ".")
	for _, unit := range []string{"", "s", "ms"} {
		if d, err := time.ParseDuration(number + unit); err == nil && d >= minDuration && (d <= maxDuration || maxDuration == 0) && d > 0 {
			suggestions = append(suggestions, number+unit)
		}
	}
	return suggestions
}

// A Length is a duration on the command line. It may be typed as in a configuration file.
type DurationFlag time.Duration

// Flag makes the flag for a duration, and sets the duration to its default.
func NewDurationFlag(d *time.Duration, def time.Duration) *DurationFlag {
	*d = def
	return (*DurationFlag)(d)
}

// Set reads it.
func (f *DurationFlag) Set(s string) error {
	d, err := time.ParseDuration(NormalizeDuration(strings.TrimSpace(s)))
	if err != nil {
		number := "15"
		if v, err := strconv.ParseFloat(strings.ReplaceAll(s, ",", "."), 64); err == nil {
			number = strconv.FormatFloat(v, 'f', -1, 64)
		}
		return fmt.Errorf("must be a duration with its unit; write one such as %[1]ss, %[1]sm or %[1]sh", number)
	}
	*f = DurationFlag(d)
	return nil
}

// String returns it as its default is shown in the help text, which is not at all for 0.
func (f *DurationFlag) String() string {
	if *f == 0 {
		return "0"
	}
	return time.Duration(*f).String()
}

// Type is what the help text calls it.
func (l *DurationFlag) Type() string { return "duration" }

// Truth accepts yes and no, and on and off, also in capitals.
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

// Number accepts a number with a plus before it.
func NormalizeNumber(s string) string { return strings.TrimPrefix(s, "+") }

// Table accepts the name of the only routing table that is called the same on every host.
func NormalizeTable(s string) string {
	if s == "main" {
		return "254"
	}
	return NormalizeNumber(s)
}

// Whole accepts a single address in place of a network, and the word default in capitals.
func NormalizeNetwork(s string) string {
	s = NormalizeAddress(strings.ToLower(s))
	if a, err := netip.ParseAddr(s); err == nil && a.Zone() == "" {
		return netip.PrefixFrom(a, a.BitLen()).String()
	}
	return s
}

// lengthBehind matches an address with the length of its prefix, or a netmask, in the ways in which other programs have them.
var addrWithMask = regexp.MustCompile(`^\[?([0-9A-Fa-f.:]*[.:][0-9A-Fa-f.:]*)\]?(?: *[/\\] *| +(?:(?:net)?mask +)?)([0-9.]+)$`)

// Address accepts an address with a comma or full stop behind it, spaces around its slash or a backslash in its place, and a
// netmask in place of the length of a prefix.
func NormalizeAddress(s string) string {
	s = addrWithMask.ReplaceAllString(strings.TrimRight(s, ",;."), "$1/$2")
	address, mask, _ := strings.Cut(s, "/")
	m, err := netip.ParseAddr(mask)
	if err != nil || !m.Is4() {
		return s
	}
	bits, all := net.IPMask(m.AsSlice()).Size()
	if all == 0 { // it is no netmask
		return s
	}
	return address + "/" + strconv.Itoa(bits)
}
