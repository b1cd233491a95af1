package values

import (
	"slices"
	"strings"
)

// Nearest returns the word in known that key is most likely a misspelling of. It returns false if
// even the closest word requires changing more than a third of the characters, although one edit is
// always allowed.
func Nearest(key string, known []string) (string, bool) {
	if len(key) > 80 {
		return "", false
	}
	folded := strings.ReplaceAll(strings.ToLower(key), "-", "_")
	best := ""
	cost := 1 + max(1, len(key)/3)
	for _, k := range known {
		if len(k)-len(folded) >= cost || len(folded)-len(k) >= cost {
			continue // the distance is at least the difference in length
		}
		if d := editDistance(folded, k, cost); d < cost {
			best = k
			cost = d
		}
	}
	return best, best != ""
}

// editDistance returns the number of insertions, deletions, substitutions and transpositions of
// adjacent bytes that turn a into b. If that is limit or more, it may return limit instead.
func editDistance(a, b string, limit int) int {
	width := len(b) + 1
	rows := make([]int, 3*width)
	older := rows[:width]
	prev := rows[width : 2*width]
	row := rows[2*width:]
	for j := range prev {
		prev[j] = j
	}
	for i := 1; i <= len(a); i++ {
		row[0] = i
		for j := 1; j <= len(b); j++ {
			change := prev[j-1]
			if a[i-1] != b[j-1] {
				change++
			}
			row[j] = min(prev[j]+1, row[j-1]+1, change)
			transposed := i > 1 && j > 1 && a[i-1] == b[j-2] && a[i-2] == b[j-1]
			if transposed {
				row[j] = min(row[j], older[j-2]+1)
			}
		}
		if slices.Min(row) >= limit { // the minimum of a row never decreases
			return limit
		}
		older, prev, row = prev, row, older
	}
	return prev[len(b)]
}

// SameHost reports whether two node names probably refer to the same host, such as N1 and n1, or
// lb1 and lb1.example.com.
func SameHost(a, b string) bool {
	shortA, domainA, _ := strings.Cut(strings.ToLower(strings.TrimRight(a, ".")), ".")
	shortB, domainB, _ := strings.Cut(strings.ToLower(strings.TrimRight(b, ".")), ".")
	return shortA == shortB && (domainA == domainB || domainA == "" || domainB == "")
}
