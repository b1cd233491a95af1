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
)

// endTime is how long to wait until a daemon has ended. It first hands its addresses over to other nodes.
const stopTimeout = 20 * time.Second

// Stop ends what Start and Invite have started: the daemon with the configuration at file, and the invitation. The daemon does
// not start again at the next boot.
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

// Remove removes what makes this host a node: the directory with the daemon's votes, the key, and the configuration. The
// configuration comes last because it names the others. Remove returns the paths that it has removed. The daemon must have
// ended before.
func RemoveNodeFiles(file string, cfg *config.Config) (removed []string, err error) {
	for _, path := range append(guard.NewStore(file, cfg), cfg.DataDir, cfg.KeyFile, file) {
		if path == "" { // with election: vrrp there is no data directory and no key
			continue
		}
		if _, err := os.Lstat(path); errors.Is(err, os.ErrNotExist) {
			continue
		}
		if err := os.RemoveAll(path); err != nil {
			if left, rerr := os.ReadDir(path); rerr != nil || len(left) > 0 { // an empty directory that stays is a mount point
				return removed, fmt.Errorf("remove %s: %w", path, err)
			}
		}
		removed = append(removed, path)
	}
	return removed, nil
}

// revoke ends the process that serves an earlier invitation, if there is one. After that its port is free.
func revokeJoinToken(cfg *config.Config) {
	terminateProcess(cfg, joinServerPIDFile, ServeCommand)
}

// end ends the process whose id is in a file beside the socket, and waits until it has ended. It does so only if the process runs
// the command, because the id may belong to another program by now.
func terminateProcess(cfg *config.Config, file, command string) {
	text, _ := os.ReadFile(filepath.Join(filepath.Dir(cfg.Socket), file)) // if the file is missing or has no number, there is no process to end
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
	for deadline := time.Now().Add(stopTimeout); running() && time.Now().Before(deadline); time.Sleep(pollInterval) {
	}
}
