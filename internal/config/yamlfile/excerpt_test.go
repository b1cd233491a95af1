package yamlfile

import (
	"strings"
	"testing"
)

// TestExcerpt checks that the marker lines up with the error's position, regardless of the
// characters that precede it.
func TestExcerpt(t *testing.T) {
	long := strings.Repeat("x", 200)
	tests := []struct {
		name, text   string
		column       int
		value        string
		line, marked string
	}{
		{"plain", "lease: 1ms", 8, "1ms", "lease: 1ms", "       ^^^"},
		{"tab before the value", "a:\t1ms", 4, "1ms", "a:→1ms", "   ^^^"},
		{"wide characters before the value", "宛先: 1ms", 5, "1ms", "宛先: 1ms", "      ^^^"},
		{"wide characters in the value", "a: 宛先", 4, "宛先", "a: 宛先", "   ^^^^"},
		{"combining", "e\u0301: 1ms", 5, "1ms", "e\u0301: 1ms", "   ^^^"},
		{"quoted", `a: "x y" # z`, 4, "x y", `a: "x y" # z`, "   ^^^^^"},
		{"escape", "a: \x1b[31m", 4, "", "a: \ufffd[31m", "   ^"},
		{"beyond the end", "a:", 9, "", "a:", "  ^"},
		{"far right", long + " 1ms " + long, 202, "1ms",
			"…" + strings.Repeat("x", 59) + " 1ms " + strings.Repeat("x", 32) + "…", strings.Repeat(" ", 61) + "^^^"},
		{"long value", "a: " + long, 4, long, "a: " + strings.Repeat("x", 93) + "…", "   " + strings.Repeat("^", 93)},
		{"just fits", strings.Repeat("y", 92) + " 1ms", 94, "1ms", strings.Repeat("y", 92) + " 1ms",
			strings.Repeat(" ", 93) + "^^^"},
	}
	for _, tt := range tests {
		e := &Error{Line: 1, Column: tt.column, Path: "a", Value: tt.value, src: newSource(tt.text)}
		if line, mark := e.excerpt(0); line != tt.line || mark != tt.marked {
			t.Errorf("%s: excerpt() =\n%s\n%s\nwant\n%s\n%s", tt.name, line, mark, tt.line, tt.marked)
		}
	}
	if line, mark := (&Error{Line: 3, src: newSource("x")}).excerpt(0); line != "" || mark != "" {
		t.Errorf("excerpt() for a line beyond the file = %q, %q; want empty strings", line, mark)
	}
	if line, mark := (&Error{Text: "x"}).excerpt(0); line != "" || mark != "" {
		t.Errorf("excerpt() for an error without a position = %q, %q; want empty strings", line, mark)
	}
	narrow := &Error{
		Line:   1,
		Column: 31,
		Path:   "a",
		Value:  "1ms",
		src:    newSource(strings.Repeat("x", 30) + "1ms, " + long),
	}
	if line, mark := narrow.excerpt(32); line != "…"+strings.Repeat("x", 20)+"1ms, "+strings.Repeat("x", 7)+"…" ||
		mark != strings.Repeat(" ", 21)+"^^^" {
		t.Errorf("excerpt(32) =\n%s\n%s\nwant 32 characters between ellipses, with 1ms marked at offset 21", line, mark)
	}
}
