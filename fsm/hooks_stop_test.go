package fsm

import (
	"encoding/json"
	"errors"
	"strings"
	"testing"
	"time"
)

func TestStopHookRequiresFormatVersion(t *testing.T) {
	hooks := Hooks{Stop: []string{"/bin/true"}, Timeout: time.Second}
	own, clusterWide := doc(web), doc(web)
	own.Groups[0].Hooks = hooks
	clusterWide.Hooks = hooks
	old := mustApply(t, formed(t, web), Command{Raise: &Raise{Level: 10}})
	upgraded := mustApply(t, old, Command{Raise: &Raise{Level: 11}})
	for user, d := range map[string]Document{`group "web"`: own, "the top-level key hooks": clusterWide} {
		replace := Command{Replace: &Replace{Seen: 1, Document: d}}
		want := user + " uses a stop hook, which requires cluster format version 11"
		_, err := old.Apply(100, 1, replace)
		if !errors.Is(err, ErrLevelTooLow) || !strings.Contains(err.Error(), want) {
			t.Errorf("Apply(stop hook) at level 10 = %v, want ErrLevelTooLow with %q", err, want)
		}
		mustApply(t, upgraded, replace)
	}
}

func TestHooksWithoutStopEncodeAsBefore(t *testing.T) {
	const want = `{"Active":["/bin/true"],"Backup":null,"Fault":null,"Timeout":1}`
	if got, err := json.Marshal(Hooks{Active: []string{"/bin/true"}, Timeout: 1}); string(got) != want {
		t.Errorf("Marshal(hooks without stop) = %s, %v; want %s", got, err, want)
	}
}
