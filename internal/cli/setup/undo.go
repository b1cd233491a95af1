package setup

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/host/guard"
	"github.com/quorate/quorate/internal/util/regularfile"
)

// stopTimeout limits the wait for a process to exit. The daemon first hands its VIPs over to other
// nodes.
const stopTimeout = 20 * time.Second

// StopDaemon stops the processes that StartDaemon and IssueJoinToken started: the daemon with the
// configuration at file, and the join server. It also disables the service, so that the daemon does
// not start at the next boot.
func StopDaemon(ctx context.Context, file string, cfg *config.Config) error {
	revokeJoinToken(cfg)
	if _, err := os.Stat("/run/systemd/system"); err != nil {
		terminateProcess(cfg, daemonPIDFile, "run")
		return nil
	}
	if file != systemdConfigFile {
		return nil
	}
	if out, err := exec.CommandContext(ctx, "systemctl", "disable", "--now", "quorate").CombinedOutput(); err != nil {
		return fmt.Errorf("systemctl disable --now quorate: %w: %s", err, bytes.TrimSpace(out))
	}
	return nil
}

// RemoveNodeFiles deletes the files that make this host a node: the saved blocklist, the data
// directory, the key and the configuration. The configuration goes last, because it holds the paths
// of the others. RemoveNodeFiles returns the paths that it removed. The daemon must already be
// stopped.
func RemoveNodeFiles(file string, cfg *config.Config) (removed []string, err error) {
	for _, path := range append(guard.NewStore(file, cfg), cfg.DataDir, cfg.KeyFile, file) {
		if path == "" { // with election: vrrp there is no data directory and no key
			continue
		}
		if _, err := os.Lstat(path); errors.Is(err, os.ErrNotExist) || errors.Is(err, syscall.ENOTDIR) {
			continue
		}
		if isForeign(path, path == cfg.DataDir) {
			continue
		}
		if err := os.RemoveAll(path); err != nil {
			// An empty directory that cannot be removed is a mount point.
			if left, rerr := os.ReadDir(path); rerr != nil || len(left) > 0 {
				return removed, fmt.Errorf("remove %s: %w", path, err)
			}
		}
		removed = append(removed, path)
	}
	return removed, nil
}

// isForeign reports whether path leads to something that cannot be one of the node's files, and must
// therefore stay. Examples are /dev/null or a directory as key_file, and --config /dev/stdin.
func isForeign(path string, wantDir bool) bool {
	// With a redirection from a file, /dev/stdin looks like any other link to a regular file.
	if target, _ := os.Readlink(path); strings.HasPrefix(target, "/proc/") {
		return true
	}
	info, err := os.Stat(path)
	if err != nil {
		return false // a dangling link, or an error that the removal reports
	}
	if wantDir {
		return !info.IsDir()
	}
	return !info.Mode().IsRegular()
}

// revokeJoinToken stops the join server of a previous token, if one is running, which frees its
// port.
func revokeJoinToken(cfg *config.Config) {
	terminateProcess(cfg, joinServerPIDFile, ServeCommand)
}

// terminateProcess sends SIGTERM to the process in the given PID file and waits up to stopTimeout
// for it to exit. It does nothing unless the process has command among its arguments, because the
// PID may have been reused.
func terminateProcess(cfg *config.Config, file, command string) {
	// A missing or malformed file means that there is no process to stop.
	text, _ := regularfile.Read(filepath.Join(filepath.Dir(cfg.Socket), file))
	pid, _ := strconv.Atoi(strings.TrimSpace(string(text)))
	if pid <= 1 {
		return
	}
	running := func() bool {
		args, err := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", pid))
		return err == nil && bytes.Contains(args, []byte("\x00"+command+"\x00"))
	}
	if !running() || syscall.Kill(pid, syscall.SIGTERM) != nil {
		return
	}
	deadline := time.Now().Add(stopTimeout)
	for running() && time.Now().Before(deadline) {
		time.Sleep(pollInterval)
	}
}
