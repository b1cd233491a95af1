package installed

import (
	"io/fs"
	"maps"
	"path"
	"slices"
	"strings"
)

// A Sandbox holds the restrictions of the daemon's systemd unit that health checks and hooks
// inherit. See systemd.exec(5). The zero value restricts nothing.
type Sandbox struct {
	ProtectHome     bool // /home, /root and /run/user are hidden
	PrivateTmp      bool // /tmp and /var/tmp are private to the service
	ProtectSystem   bool // /usr and /boot are read-only
	ProtectEtc      bool // /etc is read-only too
	NoNewPrivileges bool // setuid programs such as sudo do not work
	NoDACOverride   bool // file permissions apply to root
	NoModules       bool // kernel modules cannot be loaded
	// Exceptions: paths that are visible, or writable, despite the settings above.
	Visible, Writable []string
}

// PackagedSandbox returns the restrictions of deploy/systemd/quorate.service.
func PackagedSandbox() Sandbox {
	return Sandbox{
		ProtectHome:     true,
		PrivateTmp:      true,
		ProtectSystem:   true,
		ProtectEtc:      true,
		NoNewPrivileges: true,
		NoDACOverride:   true,
		NoModules:       true,
		Writable:        []string{"/etc/quorate"},
	}
}

// unitDirs lists the directories of systemd units, highest precedence first.
var unitDirs = []string{"etc/systemd/system", "run/systemd/system", "usr/local/lib/systemd/system",
	"usr/lib/systemd/system", "lib/systemd/system"}

// LoadSandbox returns the restrictions of quorate.service and its drop-ins in root, a host's file
// system. There are none if the host does not run systemd or the unit is not installed.
func LoadSandbox(root fs.FS) (s Sandbox) {
	if _, err := fs.Stat(root, "run/systemd/system"); err != nil {
		return s
	}
	unit := ""
	dropIns := map[string]string{}
	for _, dir := range slices.Backward(unitDirs) {
		if text := readText(root, "/"+dir+"/quorate.service"); text != "" {
			unit = text
		}
		names, _ := fs.Glob(root, dir+"/quorate.service.d/*.conf") // fails only for a malformed pattern
		for _, name := range names {
			dropIns[path.Base(name)] = readText(root, "/"+name)
		}
	}
	if unit == "" {
		return s
	}
	for _, name := range slices.Sorted(maps.Keys(dropIns)) {
		unit += "\n" + dropIns[name]
	}
	return parseUnit(unit)
}

// parseUnit extracts the restrictions from the text of a unit followed by its drop-ins.
func parseUnit(text string) (s Sandbox) {
	var boundingSets []string
	for line := range strings.Lines(strings.ReplaceAll(text, "\\\n", " ")) {
		key, value, _ := strings.Cut(line, "=")
		value = strings.TrimSpace(value)
		on := slices.Contains([]string{"yes", "true", "on", "1"}, strings.ToLower(value))
		switch strings.TrimSpace(key) {
		case "ProtectHome":
			s.ProtectHome = on || value == "tmpfs"
		case "PrivateTmp":
			s.PrivateTmp = on || value == "disconnected"
		case "ProtectSystem":
			s.ProtectEtc = value == "full" || value == "strict"
			s.ProtectSystem = on || s.ProtectEtc
		case "NoNewPrivileges":
			s.NoNewPrivileges = on
		case "ReadWritePaths":
			s.Writable = appendPaths(s.Writable, value)
		case "BindPaths", "BindReadOnlyPaths":
			s.Visible = appendPaths(s.Visible, value)
		case "CapabilityBoundingSet":
			boundingSets = append(boundingSets, value)
		}
	}
	s.NoDACOverride = !hasCapability(boundingSets, "CAP_DAC_OVERRIDE")
	s.NoModules = !hasCapability(boundingSets, "CAP_SYS_MODULE")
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
func (s Sandbox) hiddenBy(name string) string {
	switch {
	case isUnder(name, s.Visible...):
	case s.ProtectHome && isUnder(name, "/home", "/root", "/run/user"):
		return protectHome
	case s.PrivateTmp && isUnder(name, "/tmp", "/var/tmp"):
		return privateTmp
	}
	return ""
}

func (s Sandbox) isReadOnly(name string) bool {
	protected := s.ProtectSystem && isUnder(name, "/usr", "/boot") || s.ProtectEtc && isUnder(name, "/etc")
	return protected && !isUnder(name, s.Writable...)
}

// hasMountNamespace reports whether mounts made by the daemon's children are invisible to the host.
func (s Sandbox) hasMountNamespace() bool { return s.ProtectHome || s.PrivateTmp || s.ProtectSystem }
