// Package humanize writes durations and numbers of things as people read them.
//
// It takes durations in milliseconds, because the API has them so.
package humanize

import (
	"fmt"
	"strconv"
	"strings"
	"time"
)

// Plain reports whether a character is an ASCII letter or digit, or one of others.
func IsAlnumOr(r rune, extra string) bool {
	return r >= 'a' && r <= 'z' || r >= 'A' && r <= 'Z' || r >= '0' && r <= '9' || strings.ContainsRune(extra, r)
}

// Duration converts milliseconds into a time.Duration.
func FromMillis(ms float64) time.Duration { return time.Duration(ms * float64(time.Millisecond)) }

// Exact writes a duration with the digits that matter: 83.3 ms, 2.01 s, 1 min.
func PreciseDuration(ms float64) string {
	d := FromMillis(ms).Round(100 * time.Microsecond)
	if d < time.Second {
		return formatTrimmed(float64(d)/float64(time.Millisecond), 1) + " ms"
	}
	if d%time.Minute == 0 {
		return fmt.Sprintf("%d min", d/time.Minute)
	}
	return formatTrimmed(d.Seconds(), 2) + " s"
}

// Tenths always writes one digit after the point, so that the numbers of a column can be
// compared: 231.4 ms.
func FixedMillis(ms float64) string { return strconv.FormatFloat(ms, 'f', 1, 64) + " ms" }

// Glance writes a duration as short as possible: 4.2 ms, 318 ms, 45.0 s.
func ShortDuration(ms float64) string {
	switch {
	case ms < 10:
		return FixedMillis(ms)
	case ms < 10_000:
		return BareMillis(ms) + " ms"
	}
	return strconv.FormatFloat(ms/1000, 'f', 1, 64) + " s"
}

// Number writes a duration without its unit, for a row that has the unit at its end: 0.3, 4, 251.
func BareMillis(ms float64) string {
	if ms < 10 {
		return formatTrimmed(ms, 1)
	}
	return strconv.FormatFloat(ms, 'f', 0, 64)
}

// All writes all names of a list.
func Join(names []string) string { return strings.Join(names, ", ") }

// List writes the first four names of a list, and how many more there are.
func JoinTruncated(names []string) string {
	const maxNames = 4
	if len(names) > maxNames {
		return fmt.Sprintf("%s and %d more", Join(names[:maxNames]), len(names)-maxNames)
	}
	return Join(names)
}

// trimmed writes a number with at most so many digits after the point, and without zeros at the end.
func formatTrimmed(x float64, digits int) string {
	return strings.TrimSuffix(strings.TrimRight(strconv.FormatFloat(x, 'f', digits, 64), "0"), ".")
}

// Ago says how long ago something happened.
func Ago(ms float64) string {
	d := FromMillis(ms)
	if d < time.Minute {
		return fmt.Sprintf("%.1f s ago", d.Seconds())
	}
	return d.Round(time.Second).String() + " ago"
}

// Count writes a number of things: 1 voter, 3 voters.
func Count(n int, noun string) string {
	if n != 1 {
		noun += "s"
	}
	return strconv.Itoa(n) + " " + noun
}

// Texts returns the String of each value.
func Strings[T fmt.Stringer](all []T) []string {
	out := make([]string, 0, len(all))
	for _, x := range all {
		out = append(out, x.String())
	}
	return out
}

// With writes a word and the value that belongs to it. It returns an empty text if the value is zero.
func Prefixed[T comparable](prefix string, v T) string {
	var zero T
	if v == zero {
		return ""
	}
	return prefix + fmt.Sprint(v)
}

// Aside writes a text in parentheses, with a space before them. It returns an empty text as it is.
func Parenthesize(text string) string {
	if text == "" {
		return ""
	}
	return " (" + text + ")"
}

// Joined joins the parts that are not empty.
func JoinNonEmpty(sep string, parts ...string) (all string) {
	for _, p := range parts {
		if all != "" && p != "" {
			all += sep
		}
		all += p
	}
	return all
}
