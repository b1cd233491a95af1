package stale

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
)

// exitErrorFile is the file in data_dir that stores the error with which the daemon last exited.
const exitErrorFile = "ended-with"

// RecordExitError stores the error with which the daemon exits, so that quorate status can show it
// while no daemon runs. A nil error deletes the stored one. Write failures are ignored, because the
// error is also in the log.
func RecordExitError(dataDir string, exitErr error) {
	if dataDir == "" { // election: vrrp has no data_dir
		return
	}
	file := filepath.Join(dataDir, exitErrorFile)
	if exitErr == nil {
		_ = os.Remove(file)
		return
	}
	_ = os.WriteFile(file, []byte(exitErr.Error()+"\n"), 0o600)
}

// readExitError returns the stored exit error, or "" if there is none.
func readExitError(dataDir string) (string, error) {
	b, err := os.ReadFile(filepath.Join(dataDir, exitErrorFile))
	if errors.Is(err, fs.ErrNotExist) {
		return "", nil
	}
	return strings.TrimSpace(string(b)), err
}
