package main

import (
	"cmp"
	"fmt"
	"runtime"
	"runtime/debug"

	"github.com/spf13/cobra"

	"github.com/quorate/quorate/internal/release"
	"github.com/quorate/quorate/internal/termui"
)

func init() {
	if version == "" {
		if b, ok := debug.ReadBuildInfo(); ok {
			version = release.FromBuildInfo(b)
		}
	}
	version = cmp.Or(version, release.BaseVersion()+"~dev")
}

// A versionReport is the JSON output of `quorate version`.
type versionReport struct {
	Version string `json:"version"` // the version of this program
	Go      string `json:"go"`      // the Go version that it was built with
	OS      string `json:"os"`      // the operating system that it was built for
	Arch    string `json:"arch"`    // the CPU architecture that it was built for
}

func currentVersion() versionReport {
	return versionReport{version, runtime.Version(), runtime.GOOS, runtime.GOARCH}
}

// String returns the output of `quorate version` and `quorate --version`.
func (v versionReport) String() string {
	return fmt.Sprintf("quorate %s (%s %s/%s)\n", v.Version, v.Go, v.OS, v.Arch)
}

func newVersionCommand() *cobra.Command {
	c := &cobra.Command{
		Use:     "version",
		Short:   "Print the version",
		Example: "  quorate version",
		Args:    noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			v := currentVersion()
			return printResult(cmd, v, func(p *termui.Page) { p.WriteString(v.String()) })
		},
	}
	addJSONFlag(c)
	return c
}
