package stale

import (
	"errors"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/util/regularfile"
)

// exitErrorFile is the name of the file that stores the error with which the daemon last exited.
const exitErrorFile = "ended-with"

// exitErrorPaths returns the files that may hold the exit error, the most reliable first. The copy
// in data_dir survives a reboot. The one beside the socket works if data_dir is itself the problem,
// and with election: vrrp, which has none.
func exitErrorPaths(cfg *config.Config) []string {
	paths := []string{cfg.Socket + "." + exitErrorFile}
	// An empty data_dir must stay empty, because that marks a host on which the daemon has never run.
	if entries, err := os.ReadDir(cfg.DataDir); len(entries) > 0 || errors.Is(err, fs.ErrPermission) {
		paths = append(paths, filepath.Join(cfg.DataDir, exitErrorFile))
	}
	return paths
}

// RecordExitError stores the error with which the daemon exits, so that quorate status can show it
// while no daemon runs. A nil error deletes the stored one. Nothing is stored while another daemon
// listens on the socket. Write failures are ignored, because the error is also in the log.
func RecordExitError(cfg *config.Config, exitErr error) {
	if conn, err := net.DialTimeout("unix", cfg.Socket, time.Second); err == nil {
		_ = conn.Close()
		return
	}
	if all, ok := errors.AsType[config.Errors](exitErr); ok {
		exitErr = all[0] // one line
	}
	for _, path := range exitErrorPaths(cfg) {
		_ = os.Remove(path)
		if exitErr != nil {
			_ = createFile(path, exitErr.Error()+"\n")
		}
	}
}

// createFile writes a new file. It follows no symbolic link at path, because the socket may be in a
// directory that other users can write to.
func createFile(path, text string) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	_, err = f.WriteString(text)
	return errors.Join(err, f.Close())
}

// readExitError returns the stored exit error, or "" if there is none.
func readExitError(cfg *config.Config) (string, error) {
	for _, path := range exitErrorPaths(cfg) {
		if b, err := regularfile.Read(path); !errors.Is(err, fs.ErrNotExist) {
			return strings.TrimSpace(string(b)), err
		}
	}
	return "", nil
}
