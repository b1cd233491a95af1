// Package humanize formats durations, counts, lists and advice for human-readable output.
//
// Durations are passed in milliseconds, the unit that the API uses.
package humanize

import (
	"fmt"
	"strconv"
	"strings"
	"time"
)

// IsAlnumOr reports whether r is an ASCII letter, an ASCII digit, or one of the characters in
// extra.
func IsAlnumOr(r rune, extra string) bool {
	switch {
	case r >= 'a' && r <= 'z', r >= 'A' && r <= 'Z', r >= '0' && r <= '9':
		return true
	}
	return strings.ContainsRune(extra, r)
}

// FromMillis converts milliseconds to a time.Duration.
func FromMillis(ms float64) time.Duration { return time.Duration(ms * float64(time.Millisecond)) }

// PreciseDuration formats a duration without trailing zeros, as in "83.3 ms", "2.01 s" or "1 min".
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

// FixedMillis formats a duration in milliseconds with exactly one decimal, as in "231.4 ms", so
// that values in a column are easy to compare.
func FixedMillis(ms float64) string { return strconv.FormatFloat(ms, 'f', 1, 64) + " ms" }

// ShortDuration formats a duration compactly, as in "4.2 ms", "318 ms" or "45.0 s".
func ShortDuration(ms float64) string {
	switch {
	case ms < 10:
		return FixedMillis(ms)
	case ms < 10_000:
		return BareMillis(ms) + " ms"
	}
	return strconv.FormatFloat(ms/1000, 'f', 1, 64) + " s"
}

// BareMillis formats milliseconds without the unit, as in "0.3", "4" or "251", for rows that state
// the unit once at the end.
func BareMillis(ms float64) string {
	if ms < 10 {
		return formatTrimmed(ms, 1)
	}
	return strconv.FormatFloat(ms, 'f', 0, 64)
}

// Join joins names with commas.
func Join(names []string) string { return strings.Join(names, ", ") }

// JoinTruncated joins the first four names with commas and summarizes the rest as "and N more".
func JoinTruncated(names []string) string {
	const maxNames = 4
	if len(names) > maxNames {
		return fmt.Sprintf("%s and %d more", Join(names[:maxNames]), len(names)-maxNames)
	}
	return Join(names)
}

// formatTrimmed formats x with at most the given number of decimals and no trailing zeros. digits
// must be at least 1.
func formatTrimmed(x float64, digits int) string {
	return strings.TrimSuffix(strings.TrimRight(strconv.FormatFloat(x, 'f', digits, 64), "0"), ".")
}

// Ago formats the age of an event, as in "2.5 s ago".
func Ago(ms float64) string {
	d := FromMillis(ms)
	if d < time.Minute {
		return fmt.Sprintf("%.1f s ago", d.Seconds())
	}
	return d.Round(time.Second).String() + " ago"
}

// Count formats n and a noun, which it pluralizes with "s", as in "1 voter" or "3 voters".
func Count(n int, noun string) string {
	if n != 1 {
		noun += "s"
	}
	return strconv.Itoa(n) + " " + noun
}

// Strings returns the result of calling String on each element.
func Strings[T fmt.Stringer](all []T) []string {
	out := make([]string, 0, len(all))
	for _, x := range all {
		out = append(out, x.String())
	}
	return out
}

// Prefixed returns prefix followed by v, or "" if v is the zero value.
func Prefixed[T comparable](prefix string, v T) string {
	var zero T
	if v == zero {
		return ""
	}
	return prefix + fmt.Sprint(v)
}

// Parenthesize returns text in parentheses with a leading space, or "" if text is empty.
func Parenthesize(text string) string {
	if text == "" {
		return ""
	}
	return " (" + text + ")"
}

// JoinNonEmpty joins the non-empty parts with sep.
func JoinNonEmpty(sep string, parts ...string) (all string) {
	for _, p := range parts {
		if all != "" && p != "" {
			all += sep
		}
		all += p
	}
	return all
}
