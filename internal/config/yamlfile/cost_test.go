package yamlfile

import (
	"runtime"
	"strings"
	"testing"
)

// FuzzParseCost checks that the memory for reading a file is proportional to its size. A fuzzer's inputs are too
// short to show quadratic growth, so the test repeats two of their parts.
func FuzzParseCost(f *testing.F) {
	f.Add("%TAG ! ", "t", "\n---\nvips: [", "!a 1,", "]")
	f.Add("%TAG !x! ", "%41", "\n---\nvips: [", "!x!a 1,", "]")
	f.Add("", "%TAG ! t\n", "---\n", "- !a 1\n", "")
	f.Add("a: &x [", "1,", "]\nb: [", "*x,", "]")
	f.Add("", "# comment\n", "a:\n", "# comment\n- 1\n", "")
	f.Add("a: ", "[", "", "]", "")
	f.Add("", "---\n", "", "# comment\n...\n", "")
	f.Fuzz(func(t *testing.T, head, first, middle, second, tail string) {
		const partSize = 32 << 10
		repeat := func(s string) string { return strings.Repeat(s, partSize/max(len(s), 1)) }
		file := head + repeat(first) + middle + repeat(second) + tail
		// A node takes a few hundred bytes, and a token as many again. Aliases may add MaxFile bytes of text.
		const bytesPerByte = 1500
		limit := bytesPerByte*uint64(len(file)) + 128*MaxFile*uint64(min(strings.Count(file, "*"), 1)) + 4*MaxFile
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		new(Report).Parse([]byte(file))
		runtime.ReadMemStats(&after)
		if got := after.TotalAlloc - before.TotalAlloc; got > limit {
			t.Errorf("Parse() of %d bytes allocated %d bytes, want at most %d", len(file), got, limit)
		}
	})
}
