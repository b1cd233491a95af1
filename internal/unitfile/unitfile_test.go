package unitfile

import (
	"io/fs"
	"slices"
	"testing"
	"testing/fstest"
)

func file(text string) *fstest.MapFile { return &fstest.MapFile{Data: []byte(text)} }

func symlink(target string) *fstest.MapFile {
	return &fstest.MapFile{Data: []byte(target), Mode: fs.ModeSymlink}
}

// hostWith returns a host that runs systemd, and has the units a.service and b@.service besides the given files.
func hostWith(files fstest.MapFS) fstest.MapFS {
	files[runtimeDir] = &fstest.MapFile{Mode: fs.ModeDir}
	files["usr/lib/systemd/system/a.service"] = file("[Service]\nExecStart=/bin/a --dont-fork $ARGS\n")
	files["usr/lib/systemd/system/b@.service"] = file("[Service]\nExecStart=/bin/b %i\n")
	return files
}

func TestIsDisabled(t *testing.T) {
	link := symlink("/usr/lib/systemd/system/a.service")
	for name, tt := range map[string]struct {
		unit  string
		files fstest.MapFS
		want  bool
	}{
		"only installed":           {"a.service", fstest.MapFS{}, true},
		"not installed":            {"c.service", fstest.MapFS{}, false},
		"enabled":                  {"a.service", fstest.MapFS{"etc/systemd/system/multi-user.target.wants/a.service": link}, false},
		"enabled by the vendor":    {"a.service", fstest.MapFS{"usr/lib/systemd/system/x.target.requires/a.service": link}, false},
		"enabled until the reboot": {"a.service", fstest.MapFS{"run/systemd/system/multi-user.target.wants/a.service": link}, true},
		"masked": {"a.service", fstest.MapFS{
			"etc/systemd/system/multi-user.target.wants/a.service": link,
			"etc/systemd/system/a.service":                         symlink("/dev/null"),
		}, true},
		"an enabled instance": {"b@1.service", fstest.MapFS{"etc/systemd/system/x.target.wants/b@1.service": link}, false},
		"another instance":    {"b@2.service", fstest.MapFS{"etc/systemd/system/x.target.wants/b@1.service": link}, true},
	} {
		if got := IsDisabled(hostWith(tt.files), tt.unit); got != tt.want {
			t.Errorf("%s: IsDisabled(%s) = %t, want %t", name, tt.unit, got, tt.want)
		}
	}
	withoutSystemd := hostWith(fstest.MapFS{})
	delete(withoutSystemd, runtimeDir)
	if IsDisabled(withoutSystemd, "a.service") {
		t.Error("IsDisabled() on a host that does not run systemd = true, want false")
	}
}

func TestCommand(t *testing.T) {
	for dropIn, want := range map[string][]string{
		"":                                    {"/bin/a", "--dont-fork"},
		`Environment=X=1 "ARGS=-C -D"`:        {"/bin/a", "--dont-fork", "-C", "-D"},
		`Environment=ARGS="-C -D" X=1`:        {"/bin/a", "--dont-fork", "-C", "-D"},
		"EnvironmentFile=-/etc/default/a":     {"/bin/a", "--dont-fork", "-f", "/x"},
		"EnvironmentFile=-/etc/default/none":  {"/bin/a", "--dont-fork"},
		"ExecStart=\nExecStart=/bin/a \\\n-C": {"/bin/a", "-C"},
	} {
		root := hostWith(fstest.MapFS{
			"etc/systemd/system/a.service.d/override.conf": file(dropIn),
			"etc/default/a": file("# ARGS=-C\nARGS=\"-f /x\"\n"),
		})
		if got := Load(root, "a.service").Command(root); !slices.Equal(got, want) {
			t.Errorf("Command() with the drop-in %q = %q, want %q", dropIn, got, want)
		}
	}
}

func TestServiceOf(t *testing.T) {
	for groups, want := range map[string]string{
		"0::/system.slice/vip.service\n":                                   "vip.service",
		"4:cpu:/other.service\n1:name=systemd:/system.slice/vip.service\n": "vip.service",
		"0::/user.slice/user-0.slice/user@0.service/app.slice/vip.service": "",
		"0::/system.slice/docker-1.scope\n":                                "",
		"":                                                                 "",
	} {
		if got := serviceOf(groups); got != want {
			t.Errorf("serviceOf(%q) = %q, want %q", groups, got, want)
		}
	}
}
