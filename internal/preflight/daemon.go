package preflight

// This file finds out which user, PATH and configuration file the daemon of this host has.

import (
	"fmt"
	"io/fs"
	"os"
	"os/user"
	"path"
	"strconv"
	"strings"
	"syscall"

	"github.com/quorate/quorate/internal/api"
	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/config/installed"
	"github.com/quorate/quorate/internal/unitfile"
	"github.com/quorate/quorate/internal/util/subprocess"
)

// thisProcess describes a daemon with the user and the environment of this process, and the default file.
func thisProcess() installed.Daemon {
	return installed.Daemon{
		UID:        uint32(os.Geteuid()),
		SearchPath: searchPathOf(os.Environ()),
		ConfigFile: config.DefaultFile,
	}
}

// findDaemon describes the daemon that listens on the socket, or else the one that would be started.
func findDaemon(socket string) installed.Daemon {
	d := nextDaemon(os.DirFS("/"))
	info, err := os.Stat(socket)
	if err != nil || info.Mode()&fs.ModeSocket == 0 {
		return d
	}
	d.UID = info.Sys().(*syscall.Stat_t).Uid // known even to a user who may not connect
	cred, err := api.ListenerCredentials(socket)
	if err != nil {
		return d
	}
	// These files are absent for a process in another container, and some need its user's privileges.
	proc := fmt.Sprintf("/proc/%d/", cred.Pid)
	if environ, err := os.ReadFile(proc + "environ"); err == nil {
		d.SearchPath = searchPathOf(strings.Split(string(environ), "\x00"))
	}
	if cmdline, err := os.ReadFile(proc + "cmdline"); err == nil {
		cwd, _ := os.Readlink(proc + "cwd")
		d.ConfigFile = configFileOf(strings.Split(string(cmdline), "\x00"), cwd)
	}
	return d
}

// nextDaemon describes the daemon of the systemd unit in root. Without that unit, it assumes that the
// user of this process starts the daemon with the default file.
func nextDaemon(root fs.FS) installed.Daemon {
	unit := unitfile.Load(root, unitfile.Daemon)
	argv := unit.Command(root)
	if len(argv) == 0 {
		return thisProcess()
	}
	return installed.Daemon{
		UID:        uidOf(unit.Last("User")),
		SearchPath: searchPathOf(nil), // the same as systemd's default
		ConfigFile: configFileOf(argv, unit.Last("WorkingDirectory")),
	}
}

// uidOf returns the UID for a user's name or number, or that of root if there is no such user.
func uidOf(name string) uint32 {
	if u, err := user.Lookup(name); err == nil {
		name = u.Uid
	}
	uid, err := strconv.ParseUint(name, 10, 32)
	if err != nil {
		return 0
	}
	return uint32(uid)
}

// configFileOf returns the file of the command line `quorate run`, which was started in the directory cwd.
func configFileOf(argv []string, cwd string) string {
	file := config.DefaultFile
	for i, arg := range argv {
		if value, ok := strings.CutPrefix(arg, "--config="); ok {
			file = value
		} else if arg == "--config" && i+1 < len(argv) {
			file = argv[i+1]
		}
	}
	if path.IsAbs(file) {
		return file
	}
	return strings.TrimSuffix(cwd, "/") + "/" + file
}

// searchPathOf returns the PATH that a daemon with the given environment passes to its commands.
func searchPathOf(environ []string) string {
	for _, variable := range subprocess.FilterEnv(environ) {
		if value, ok := strings.CutPrefix(variable, "PATH="); ok {
			return value
		}
	}
	return ""
}
