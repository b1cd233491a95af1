package main

import (
	"log"
	"strings"
	"testing"

	"github.com/quorate/quorate/tests/testutil/syncbuf"
)

// TestReleasedLogKeys checks that an attribute whose name differs between releases is logged under
// each of its names.
func TestReleasedLogKeys(t *testing.T) {
	var output syncbuf.Buffer
	defer log.SetOutput(log.Writer())
	log.SetOutput(&output) // slog's default handler writes through package log

	f := newFixture(t)
	f.locked(func() { f.denied = []string{"events"} })
	f.addService("web", 80)
	f.settle()

	for _, want := range []string{" vips=1 addresses=1 effects=", " object=default/web about=default/web note="} {
		if got := output.String(); !strings.Contains(got, want) {
			t.Errorf("after a Service got a VIP and its event was denied, the log is:\n%swant %q in it", got, want)
		}
	}
}
