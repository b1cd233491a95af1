// Package release knows which version of the product this is.
package release

import (
	_ "embed" // the version
	"regexp"
	"runtime/debug"
	"strings"
	"time"
)

//go:embed VERSION
var versionFile string

// Next is the release that is being made, or was made last: the one place that says it.
func BaseVersion() string { return strings.TrimSpace(versionFile) }

// tagged is a version that Go knows by a tag, and made is one that it makes up where there is none.
var (
	taggedVersionRE = regexp.MustCompile(`^v\d+\.\d+\.\d+(-[0-9A-Za-z]+)?$`)
	pseudoVersionRE = regexp.MustCompile(`^v.*[-.](\d{8})(\d{6})-([0-9a-f]{7})[0-9a-f]{5}$`)
)

// Of is the version of a program that was built without the Makefile, as with go install, in the form that
// deploy/version.sh gives it.
func FromBuildInfo(b *debug.BuildInfo) string {
	v, dirty := strings.CutSuffix(b.Main.Version, "+dirty")
	timestamp, commit := "", ""
	if m := pseudoVersionRE.FindStringSubmatch(v); m != nil {
		timestamp, commit = m[1]+"."+m[2], m[3]
	} else if taggedVersionRE.MatchString(v) && !dirty {
		return strings.Replace(v[1:], "-", "~", 1)
	}
	for _, s := range b.Settings {
		switch s.Key {
		case "vcs.revision":
			commit = s.Value[:min(len(s.Value), 7)]
		case "vcs.time":
			if t, err := time.Parse(time.RFC3339, s.Value); err == nil {
				timestamp = t.UTC().Format("20060102.150405")
			}
		case "vcs.modified":
			dirty = s.Value == "true"
		}
	}
	out := BaseVersion() + "~dev"
	if commit != "" {
		out += timestamp + "." + commit
	}
	if dirty {
		out += ".dirty"
	}
	return out
}
