package conf

import (
	"fmt"
	"runtime"
	"strings"
	"testing"
	"testing/fstest"
)

// TestLimits uses inputs that expand into far more text or work than their size. Read must stop at
// the responsible line, name the limit, and allocate a bounded amount of memory.
func TestLimits(t *testing.T) {
	const maxAllocated = 400 << 20                                                          // in total, including garbage
	wide := "$A=" + strings.Repeat("x", 1000) + "\n$B=" + strings.Repeat("${A}", 60) + "\n" // $B has 60 kB
	// doubledLines returns n definitions of three lines, each of which uses the previous one twice.
	doubledLines := func(first string, n int) string {
		text := "$M0=\\\n" + first + "\\\n" + first + "\n"
		for i := range n - 1 {
			text += fmt.Sprintf("$M%d=\\\n$M%d\\\n$M%[2]d\n", i+1, i)
		}
		return text + fmt.Sprint("$M", n-1)
	}
	chain := map[string]string{}
	for i := range 40 {
		chain[fmt.Sprint("f", i)] = fmt.Sprint("include f", i+1)
	}
	for name, tc := range map[string]struct {
		text  string
		files map[string]string
		at    string
		want  limit
	}{
		"many long lines": {text: wide + "~SEQ(I, 20000) $B", at: "main:3", want: expandedLimit},
		"one very long line": {
			text: wide + "$C=" + strings.Repeat(strings.Repeat("${B}", 250)+"\\\n", 20) + "\nx $C",
			at:   "main:24",
			want: textLimit,
		},
		"long loop variable": {
			text: wide + "~LST(V, $B) " + strings.Repeat("${V}", 200),
			at:   "main:3",
			want: textLimit,
		},
		"multi-line definitions": {text: doubledLines("x", 25), at: "main:76", want: linesLimit},
		"nested sequences":       {text: strings.Repeat("~SEQ(I, 199999) ", 30) + "x", at: "main:1", want: linesLimit},
		"empty sequences":        {text: "\n~SEQ(I, 100000) ~SEQ(J, 100000)", at: "main:2", want: stepsLimit},
		"repeated include": {text: "\n~SEQ(I, 1000) include big", at: "main:2", want: inputLimit,
			files: map[string]string{"big": "#" + strings.Repeat("x", 1<<20)}},
		"repeated pattern": {text: "~SEQ(I, 10000) include *.none", files: chain, at: "main:1", want: lookupLimit},
		"include chain":    {text: "include f0", files: chain, at: "f31:1", want: includeDepthLimit},
		"alternatives":     {text: "include " + strings.Repeat("{a,b}", 30), at: "main:1", want: alternativesLimit},
	} {
		t.Run(name, func(t *testing.T) {
			fsys := fstest.MapFS{"main": {Data: []byte(tc.text)}}
			for name, text := range tc.files {
				fsys[name] = &fstest.MapFile{Data: []byte(text)}
			}
			var before, after runtime.MemStats
			runtime.ReadMemStats(&before)
			lines, _, diags := Read(fsys, File{Path: "main", Name: "main"})
			runtime.ReadMemStats(&after)
			if len(lines) > 0 || len(diags) == 0 {
				t.Fatalf("Read() = %d lines and %d diagnostics, want no lines and at least one diagnostic",
					len(lines), len(diags))
			}
			if last := diags[len(diags)-1]; last.Pos.String() != tc.at || last.Text != tc.want.text || last.Skippable {
				t.Errorf("last diagnostic of Read() = %s: %s (skippable = %t)\nwant %s: %s (not skippable)",
					last.Pos, last.Text, last.Skippable, tc.at, tc.want.text)
			}
			if n := after.TotalAlloc - before.TotalAlloc; n > maxAllocated {
				t.Errorf("Read() allocated %d MiB, want at most %d", n>>20, maxAllocated>>20)
			}
		})
	}
}
