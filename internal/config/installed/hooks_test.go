package installed

import (
	"cmp"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/tests/testutil/must"
)

func TestUnusableHooks(t *testing.T) {
	dir := t.TempDir()
	script := func(name, text string, mode os.FileMode) []string {
		path := filepath.Join(dir, name)
		must.Do(t, os.WriteFile(path, []byte(text), mode))
		return []string{path, "password"}
	}
	good := script("good", "true\n", 0o755) // the daemon passes it to the shell
	plain := script("plain", "#!/bin/sh\n", 0o644)
	orphan := script("orphan", "#!/no/such/interpreter\n", 0o755)
	for _, tc := range []struct {
		name         string
		cluster, web fsm.Hooks
		want         string
		unstartable  []string
	}{
		{name: "usable", web: fsm.Hooks{BeforeActive: good}},
		{name: "active", web: fsm.Hooks{Active: plain}, want: "not executable"},
		{"both", fsm.Hooks{Active: plain}, fsm.Hooks{BeforeActive: orphan}, "interpreter", []string{"web"}},
		{"cluster-wide", fsm.Hooks{BeforeActive: plain}, fsm.Hooks{BeforeActive: plain}, "not executable", []string{"db", "web"}},
	} {
		doc := fsm.Document{Hooks: tc.cluster, Groups: []fsm.Group{
			{Name: "web", Hooks: tc.web},
			{Name: "db"},
			{Name: "elsewhere", Priority: map[string]uint8{"n1": 0}, Hooks: fsm.Hooks{BeforeActive: plain}},
		}}
		got := cmp.Or(HookProgramsOf("n1", doc).Unusable(), &nodestatus.UnusableHooks{})
		isDescribed := strings.Contains(got.Description, tc.want) && !strings.Contains(got.Description, "password")
		if !isDescribed || (got.Programs == 0) != (tc.want == "") || !slices.Equal(got.Unstartable, tc.unstartable) {
			t.Errorf("%s: Unusable() = %+v, want %q without arguments, and the groups %q", tc.name, got, tc.want, tc.unstartable)
		}
	}
}
