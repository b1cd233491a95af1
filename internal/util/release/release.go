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
var file string

// Next is the release that is being made, or was made last: the one place that says it.
func Next() string { return strings.TrimSpace(file) }

// tagged is a version that Go knows by a tag, and made is one that it makes up where there is none.
var (
	tagged = regexp.MustCompile(`^v\d+\.\d+\.\d+(-[0-9A-Za-z]+)?$`)
	made   = regexp.MustCompile(`^v.*[-.](\d{8})(\d{6})-([0-9a-f]{7})[0-9a-f]{5}$`)
)

// Of is the version of a program that was built without the Makefile, as with go install, in the form that
// deploy/version.sh gives it.
func Of(b *debug.BuildInfo) string {
	v, changed := strings.CutSuffix(b.Main.Version, "+dirty")
	at, commit := "", ""
	if m := made.FindStringSubmatch(v); m != nil {
		at, commit = m[1]+"."+m[2], m[3]
	} else if tagged.MatchString(v) && !changed {
		return strings.Replace(v[1:], "-", "~", 1)
	}
	for _, s := range b.Settings {
		switch s.Key {
		case "vcs.revision":
			commit = s.Value[:min(len(s.Value), 7)]
		case "vcs.time":
			if t, err := time.Parse(time.RFC3339, s.Value); err == nil {
				at = t.UTC().Format("20060102.150405")
			}
		case "vcs.modified":
			changed = s.Value == "true"
		}
	}
	out := Next() + "~dev"
	if commit != "" {
		out += at + "." + commit
	}
	if changed {
		out += ".dirty"
	}
	return out
}
