package bugreport

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/quorate/quorate/internal/api"
)

// toolTime is how long a program of the host may take.
const toolTime = 10 * time.Second

// These files and programs show what can disturb a lease or an address on a host.
var (
	hostFiles = []string{
		"/proc/version", "/proc/uptime", "/proc/loadavg", "/proc/pressure/cpu", "/proc/pressure/io", "/proc/pressure/memory", "/proc/meminfo",
		"/proc/net/dev", "/proc/net/softnet_stat", "/sys/devices/system/clocksource/clocksource0/current_clocksource",
	}
	hostTools = [][]string{
		{"ip", "-d", "-s", "address"}, {"ip", "rule"}, {"ip", "-6", "rule"}, {"ip", "route", "show", "table", "all"},
		{"ip", "-6", "route", "show", "table", "all"}, {"tc", "-s", "qdisc"},
	}
	processFiles = []string{"stat", "wchan", "schedstat", "status"}
)

// read returns what these files say. If some of them fail, it returns the rest and an error.
func read(files []string) (all []byte, missing error) {
	for _, file := range files {
		text, err := os.ReadFile(file)
		all, missing = section(all, file, text), errors.Join(missing, err)
	}
	return all, missing
}

func section(to []byte, name string, text []byte) []byte {
	if len(text) == 0 {
		return to
	}
	return fmt.Appendf(to, "== %s\n%s\n\n", name, bytes.TrimSpace(text))
}

// hostFacts returns what the files and programs above say.
func (g *gathering) hostFacts() (any, error) {
	all, missing := read(hostFiles)
	for _, tool := range hostTools {
		text, err := g.run(tool...)
		all, missing = section(all, strings.Join(tool, " "), text), errors.Join(missing, err)
	}
	return all, missing
}

func (g *gathering) run(argv ...string) ([]byte, error) {
	ctx, cancel := context.WithTimeout(g.ctx, toolTime)
	defer cancel()
	c := exec.CommandContext(ctx, argv[0], argv[1:]...)
	c.WaitDelay = time.Second
	out, err := c.Output()
	if err != nil {
		err = fmt.Errorf("%s: %w", strings.Join(argv, " "), err)
	}
	return out, err
}

// journal returns the end of the daemon's log, if systemd keeps it.
func (g *gathering) journal() (any, error) {
	text, err := g.run("journalctl", "--unit=quorate", "--lines=5000", "--no-pager", "--quiet", "--output=short-iso-precise")
	if err == nil && len(text) == 0 {
		err = errors.New("the journal has nothing of the unit quorate: add the log from where it is kept")
	}
	return text, err
}

// process returns what the kernel says about the process that listens on the socket. This works even if the process hangs.
func (g *gathering) process() (any, error) {
	conn, err := net.DialTimeout("unix", g.Socket, time.Second)
	if err != nil {
		return nil, fmt.Errorf("find the daemon's process: %w", err)
	}
	who, err := api.Peer(conn.(*net.UnixConn))
	conn.Close()
	if err != nil {
		return nil, err
	}
	var files []string
	for _, name := range processFiles {
		found, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/%s", who.Pid, name)) // the pattern is right
		files = append(files, found...)
	}
	return read(files)
}
