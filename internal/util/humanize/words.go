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
func Plain(r rune, others string) bool {
	return r >= 'a' && r <= 'z' || r >= 'A' && r <= 'Z' || r >= '0' && r <= '9' || strings.ContainsRune(others, r)
}

// Duration converts milliseconds into a time.Duration.
func Duration(ms float64) time.Duration { return time.Duration(ms * float64(time.Millisecond)) }

// Exact writes a duration with the digits that matter: 83.3 ms, 2.01 s, 1 min.
func Exact(ms float64) string {
	d := Duration(ms).Round(100 * time.Microsecond)
	if d < time.Second {
		return trimmed(float64(d)/float64(time.Millisecond), 1) + " ms"
	}
	if d%time.Minute == 0 {
		return fmt.Sprintf("%d min", d/time.Minute)
	}
	return trimmed(d.Seconds(), 2) + " s"
}

// Tenths always writes one digit after the point, so that the numbers of a column can be
// compared: 231.4 ms.
func Tenths(ms float64) string { return strconv.FormatFloat(ms, 'f', 1, 64) + " ms" }

// Glance writes a duration as short as possible: 4.2 ms, 318 ms, 45.0 s.
func Glance(ms float64) string {
	switch {
	case ms < 10:
		return Tenths(ms)
	case ms < 10_000:
		return Number(ms) + " ms"
	}
	return strconv.FormatFloat(ms/1000, 'f', 1, 64) + " s"
}

// Number writes a duration without its unit, for a row that has the unit at its end: 0.3, 4, 251.
func Number(ms float64) string {
	if ms < 10 {
		return trimmed(ms, 1)
	}
	return strconv.FormatFloat(ms, 'f', 0, 64)
}

// All writes all names of a list.
func All(names []string) string { return strings.Join(names, ", ") }

// List writes the first four names of a list, and how many more there are.
func List(names []string) string {
	const most = 4
	if len(names) > most {
		return fmt.Sprintf("%s and %d more", All(names[:most]), len(names)-most)
	}
	return All(names)
}

// trimmed writes a number with at most so many digits after the point, and without zeros at the end.
func trimmed(x float64, digits int) string {
	return strings.TrimSuffix(strings.TrimRight(strconv.FormatFloat(x, 'f', digits, 64), "0"), ".")
}

// Ago says how long ago something happened.
func Ago(ms float64) string {
	d := Duration(ms)
	if d < time.Minute {
		return fmt.Sprintf("%.1f s ago", d.Seconds())
	}
	return d.Round(time.Second).String() + " ago"
}

// Count writes a number of things: 1 voter, 3 voters.
func Count(n int, what string) string {
	if n != 1 {
		what += "s"
	}
	return strconv.Itoa(n) + " " + what
}

// Texts returns the String of each value.
func Texts[T fmt.Stringer](all []T) []string {
	out := make([]string, 0, len(all))
	for _, x := range all {
		out = append(out, x.String())
	}
	return out
}

// With writes a word and the value that belongs to it. It returns an empty text if the value is zero.
func With[T comparable](word string, v T) string {
	var nothing T
	if v == nothing {
		return ""
	}
	return word + fmt.Sprint(v)
}

// Aside writes a text in parentheses, with a space before them. It returns an empty text as it is.
func Aside(text string) string {
	if text == "" {
		return ""
	}
	return " (" + text + ")"
}

// Joined joins the parts that are not empty.
func Joined(between string, parts ...string) (all string) {
	for _, p := range parts {
		if all != "" && p != "" {
			all += between
		}
		all += p
	}
	return all
}
