package bugreport

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/quorate/quorate/internal/api"
)

// commandTimeout limits the run time of each external command.
const commandTimeout = 10 * time.Second

// The files and commands that reveal host conditions which can disrupt a lease or a VIP.
var (
	hostFiles = []string{
		"/proc/version", "/proc/uptime", "/proc/loadavg", "/proc/pressure/cpu", "/proc/pressure/io",
		"/proc/pressure/memory", "/proc/meminfo", "/proc/net/dev", "/proc/net/softnet_stat",
		"/sys/devices/system/clocksource/clocksource0/current_clocksource",
	}
	hostCommands = [][]string{
		{"ip", "-d", "-s", "address"}, {"ip", "rule"}, {"ip", "-6", "rule"}, {"ip", "route", "show", "table", "all"},
		{"ip", "-6", "route", "show", "table", "all"}, {"tc", "-s", "qdisc"},
	}
	processFiles = []string{"stat", "wchan", "schedstat", "status"}
)

// readFiles returns the contents of the files, each under its own heading. If some files cannot be
// read, it returns the rest along with an error.
func readFiles(files []string) (all []byte, errs error) {
	for _, file := range files {
		text, err := os.ReadFile(file)
		all = appendSection(all, file, text)
		errs = errors.Join(errs, err)
	}
	return all, errs
}

func appendSection(to []byte, name string, text []byte) []byte {
	if len(text) == 0 {
		return to
	}
	return fmt.Appendf(to, "== %s\n%s\n\n", name, bytes.TrimSpace(text))
}

// collectHostInfo returns the contents of hostFiles and the output of hostCommands.
func (col *collector) collectHostInfo() (any, error) {
	all, errs := readFiles(hostFiles)
	for _, argv := range hostCommands {
		text, err := col.runCommand(argv...)
		all = appendSection(all, strings.Join(argv, " "), text)
		errs = errors.Join(errs, err)
	}
	return all, errs
}

func (col *collector) runCommand(argv ...string) ([]byte, error) {
	ctx, cancel := context.WithTimeout(col.ctx, commandTimeout)
	defer cancel()
	c := exec.CommandContext(ctx, argv[0], argv[1:]...)
	c.WaitDelay = time.Second
	out, err := c.Output()
	if err != nil {
		err = fmt.Errorf("%s: %w", strings.Join(argv, " "), err)
	}
	return out, err
}

// collectJournal returns the tail of the daemon's log from the systemd journal.
func (col *collector) collectJournal() (any, error) {
	text, err := col.runCommand("journalctl", "--unit=quorate", "--lines=5000", "--no-pager", "--quiet",
		"--output=short-iso-precise")
	if err == nil && len(text) == 0 {
		err = errors.New("the journal has no entries for the unit quorate; attach the daemon's log separately")
	}
	return text, err
}

// collectProcessInfo returns the /proc files of each thread of the process that listens on the
// socket. It works even if the process hangs.
func (col *collector) collectProcessInfo() (any, error) {
	cred, err := api.ListenerCredentials(col.Socket)
	if err != nil {
		return nil, fmt.Errorf("find the daemon's process: %w", err)
	}
	var files []string
	for _, name := range processFiles {
		// Glob fails only for a malformed pattern.
		found, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/%s", cred.Pid, name))
		files = append(files, found...)
	}
	return readFiles(files)
}
