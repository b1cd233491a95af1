package deploy

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/quorate/quorate/internal/util/slicesx"
	"github.com/quorate/quorate/tests/testutil/must"
)

// TestEveryInstallationHasAllUnits checks that each way to install quorate names all systemd units.
// systemd ignores a missing unit in Wants=, so a host without the boot guard would look healthy.
func TestEveryInstallationHasAllUnits(t *testing.T) {
	read := func(path string) string { return string(must.Get(os.ReadFile(path))(t)) }
	want := slicesx.Map(must.Get(filepath.Glob("systemd/*.service"))(t), filepath.Base)
	_, manual, _ := strings.Cut(read("../docs/install.md"), "\n## Install without a package\n")
	manual, _, _ = strings.Cut(manual, "\n#")
	unitName := regexp.MustCompile(`quorate[a-z-]*\.service`)
	for method, text := range map[string]string{
		"the package":      read("package/nfpm.yaml"),
		"the Ansible role": read("ansible/roles/quorate/tasks/install.yml"),
		"the manual":       manual,
	} {
		got := slices.Compact(slices.Sorted(slices.Values(unitName.FindAllString(text, -1))))
		if !slices.Equal(got, want) {
			t.Errorf("%s installs the units %v, want %v", method, got, want)
		}
	}
	for _, unit := range want {
		if read("ansible/roles/quorate/files/"+unit) != read("systemd/"+unit) {
			t.Errorf("the Ansible role's %s differs from the package's, want a symlink to it", unit)
		}
	}
}
