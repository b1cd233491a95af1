package config

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"strings"
	"testing"

	"github.com/quorate/quorate/internal/config/yamlfile"
	"github.com/quorate/quorate/tests/testutil/must"
)

// numbered repeats text n times, with each # replaced by the number of the repetition.
func numbered(n int, text string) string {
	var b strings.Builder
	for i := range n {
		b.WriteString(strings.ReplaceAll(text, "#", fmt.Sprint(i)))
	}
	return b.String()
}

// allocatedBy returns the bytes allocated while f runs. The calling test must not be parallel.
func allocatedBy(f func()) uint64 {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	f()
	runtime.ReadMemStats(&after)
	return after.TotalAlloc - before.TotalAlloc
}

const openGroup = "vips: {web: {addresses: [10.0.0.200/24], "

// TestManyErrorsAreCheap checks that refusing a file, and formatting its errors, costs not much more
// than parsing its YAML. Allocations stand in for time, which a busy machine would distort.
func TestManyErrorsAreCheap(t *testing.T) {
	const (
		n       = 20_000
		tooMany = "over 1000 more errors"
	)
	for name, tc := range map[string]struct{ text, want string }{
		"invalid values":          {"vips: {web: {addresses: [" + numbered(n, "x,") + "]}}", tooMany},
		"invalid words in a list": {"vips: {web: {addresses: '" + numbered(n, "x ") + "'}}", tooMany},
		"unknown keys":            {numbered(n, "key#: 1\n"), tooMany},
		"missing keys":            {"vips: {" + numbered(n, "g#: {},") + "}", tooMany},
		"aliases":                 {"vips: {web: {addresses: [&a x, " + numbered(n, "*a,") + "]}}", tooMany},
		"an alias bomb":           {aliasBomb(64), "with its aliases expanded, the file is larger than"},
		"aliases of a long text": {
			"a: &a " + strings.Repeat("x", n) + "\nb: [" + numbered(n, "*a,") + "]",
			"with its aliases expanded, the file is larger than",
		},
		"undefined names": {
			"checks:\n" + numbered(1000, " check#: {tcp: 'a:1'}\n") + openGroup + "checks: [" + numbered(n, "probe#,") + "]}}",
			tooMany,
		},
		"a long name above many values": {
			"vips:\n ? " + strings.Repeat("g", n) + "\n : {addresses: [" + numbered(n, "10.0.0.1/8,") + "]}",
			"the name of a group must be at most 63 bytes long",
		},
		"errors on a long line": {
			"vips: {web: {addresses: [" + numbered(100, "x,") + "]}} # " + strings.Repeat("y", 25*n), "50 more errors",
		},
	} {
		yamlCost := allocatedBy(func() { new(yamlfile.Report).Parse([]byte(tc.text)) })
		var message string
		cost := allocatedBy(func() {
			_, err := ParseDocument("f", []byte(tc.text))
			message = fmt.Sprint(err)
		})
		if !strings.Contains(message, tc.want) || len(message) > 100<<10 {
			t.Errorf("%s: ParseDocument() = %d bytes of errors that end in %q, want at most 100 kB that contain %q",
				name, len(message), message[max(0, len(message)-100):], tc.want)
		}
		if limit := 3*yamlCost + 20<<20; cost > limit {
			t.Errorf("%s: ParseDocument() allocated %d MB, want at most %d MB", name, cost>>20, limit>>20)
		}
	}
}

func TestValuesAreLimited(t *testing.T) {
	t.Parallel()
	const arguments = 250
	check := "{command: [/a" + strings.Repeat(",a", arguments) + "]}\n"
	for name, checks := range map[string]string{
		"written out": numbered(maxValues/arguments, " c#: "+check),
		"as aliases":  " first: &c " + check + numbered(maxValues/arguments, " c#: *c\n"),
	} {
		_, err := ParseDocument("f", []byte("vips: {}\nchecks:\n"+checks))
		errs, _ := errors.AsType[Errors](err)
		if want := "the file has more than 150000 values"; len(errs) != 1 || errs[0].Text != want {
			t.Errorf("ParseDocument(too many values, %s) = %.300v, want only the error %q", name, err, want)
		}
	}
}

func TestWarningsAreLimited(t *testing.T) {
	t.Parallel()
	text := "cluster: c\nnode: n1\naddress: 10.0.0.1:7950\npeers: [10.0.0.1:7950, 10.0.0.2:7950, 10.0.0.3:7950]\n" +
		"key_file: /k\nvips: {}\nchecks:\n" + numbered(maxNotes+7, " unused#: {tcp: 'a:1', interval: 2 s}\n")
	cfg := must.Get(Parse("f", []byte(text)))(t)
	var fromDocument []string
	for _, p := range Warnings(cfg.Document) {
		fromDocument = append(fromDocument, p.String())
	}
	for name, tc := range map[string]struct {
		lines []string
		want  string
	}{
		"Config.Warnings": {cfg.Warnings, "f: 7 more warnings"},
		"Config.Taken":    {cfg.Taken, "f: 7 more notes"},
		"Warnings()":      {fromDocument, "7 more warnings"},
	} {
		if len(tc.lines) != maxNotes+1 {
			t.Errorf("%s has %d lines, want %d", name, len(tc.lines), maxNotes+1)
		} else if last := tc.lines[maxNotes]; !strings.HasPrefix(last, tc.want) {
			t.Errorf("the last line of %s is %q, want it to begin with %q", name, last, tc.want)
		}
	}
}

// A countdownContext is cancelled once its Err method has been called a given number of times.
type countdownContext struct {
	context.Context
	remaining int
}

func (c *countdownContext) Err() error {
	if c.remaining--; c.remaining < 0 {
		return context.Canceled
	}
	return nil
}

// TestCancelledParseStops cancels the parsing of a valid file at points throughout. The result must
// never be a partial configuration, and an early cancellation must save most of the work.
func TestCancelledParseStops(t *testing.T) {
	text := []byte("vips: {}\nchecks:\n" + numbered(500, " c#: {tcp: 'a:1'}\n"))
	const never = 1 << 30
	parse := func(after int) (polls int, cost uint64, err error) {
		ctx := &countdownContext{t.Context(), after}
		cost = allocatedBy(func() { _, _, err = ParsePart(ctx, "", "f", text) })
		return after - ctx.remaining, cost, err
	}
	polls, fullCost, err := parse(never)
	must.Do(t, err)
	for after := 0; after < polls; after += polls / 10 {
		_, cost, err := parse(after)
		if !errors.Is(err, context.Canceled) {
			t.Errorf("ParsePart() cancelled at poll %d of %d = %.200v, want context.Canceled", after, polls, err)
		}
		if after < polls/2 && cost > fullCost*2/3 {
			t.Errorf("ParsePart() cancelled at poll %d of %d allocated %d kB, want well below the full %d kB",
				after, polls, cost>>10, fullCost>>10)
		}
	}
}
