package config

import (
	"testing"

	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/samples"
)

// FuzzParseDocument checks that ParseDocument never panics, that every error has a position and
// fits on one line, and that the cluster accepts every configuration that ParseDocument returns.
func FuzzParseDocument(f *testing.F) {
	for _, file := range samples.Read(f, "testdata").Files(f, "*.yaml") {
		f.Add(file)
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		doc, err := ParseDocument("f.yaml", b)
		if err != nil {
			checkErrors(t, err, "f.yaml")
			return
		}
		must.Do(t, doc.Check())
		roundTrip(t, doc)
		for _, p := range Warnings(doc) {
			if p.Path == "" || p.Text == "" || p.Hint == "" {
				t.Errorf("Warnings() returned %+v, want a path, a text and a hint", p)
			}
		}
	})
}
