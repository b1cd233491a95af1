package installed

import (
	"path"
	"slices"
	"strings"

	"github.com/quorate/quorate/internal/unitfile"
)

// A sandbox holds the restrictions of the daemon's systemd unit that can keep a program from being
// started. See systemd.exec(5). The zero value restricts nothing, like the packaged unit.
type sandbox struct {
	protectHome   bool     // /home, /root and /run/user are hidden
	privateTmp    bool     // /tmp and /var/tmp are private to the service
	noDACOverride bool     // file permissions apply to root
	visible       []string // paths that are visible despite the settings above
}

// sandboxOf returns the restrictions of the unit.
func sandboxOf(u unitfile.Unit) sandbox {
	s := sandbox{
		protectHome:   isEnabled(u, protectHome, "tmpfs"),
		privateTmp:    isEnabled(u, privateTmp, "disconnected"),
		noDACOverride: !hasCapability(u.Values("CapabilityBoundingSet"), "CAP_DAC_OVERRIDE"),
	}
	for _, value := range u.Values("BindPaths", "BindReadOnlyPaths") {
		s.visible = appendPaths(s.visible, value)
	}
	return s
}

// appendPaths applies one assignment to a systemd path list, which an empty value resets. Of a
// bind mount, SOURCE:DESTINATION:OPTIONS, it keeps the destination.
func appendPaths(list []string, value string) []string {
	if value == "" {
		return nil
	}
	for word := range strings.FieldsSeq(value) {
		parts := strings.Split(strings.TrimLeft(word, "-+"), ":")
		list = append(list, path.Clean(parts[min(1, len(parts)-1)]))
	}
	return list
}

// hasCapability reports whether a series of CapabilityBoundingSet assignments keeps a capability.
func hasCapability(assignments []string, name string) bool {
	has := true
	for i, value := range assignments {
		list, inverted := strings.CutPrefix(value, "~")
		listed := slices.Contains(strings.Fields(list), name)
		switch {
		case list == "":
			has = inverted
		case inverted:
			has = has && !listed
		default:
			has = listed || has && i > 0
		}
	}
	return has
}

// isUnder reports whether name is one of dirs or inside one of them.
func isUnder(name string, dirs ...string) bool {
	name = path.Clean(name)
	return slices.ContainsFunc(dirs, func(dir string) bool { return name == dir || strings.HasPrefix(name, dir+"/") })
}

// The unit settings that hide files.
const (
	protectHome = "ProtectHome"
	privateTmp  = "PrivateTmp"
)

// hiddenBy returns the unit setting that hides the host's file name from the daemon, or "".
func (s sandbox) hiddenBy(name string) string {
	switch {
	case isUnder(name, s.visible...):
	case s.protectHome && isUnder(name, "/home", "/root", "/run/user"):
		return protectHome
	case s.privateTmp && isUnder(name, "/tmp", "/var/tmp"):
		return privateTmp
	}
	return ""
}

// isEnabled reports whether the last value of a setting is true, or is the given mode.
func isEnabled(u unitfile.Unit, key, mode string) bool {
	return slices.Contains([]string{"yes", "true", "on", "1", mode}, strings.ToLower(u.Last(key)))
}
