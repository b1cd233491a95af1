package stale

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
)

// endedFile is the file in data_dir that contains the last error with which the daemon ended.
const exitErrorFile = "ended-with"

// NoteEnd stores the error with which a daemon ended, so that the status can show it while no daemon runs. With a nil error, it
// deletes the stored one. If the file cannot be written, the error is still in the log.
func RecordExitError(dataDir string, exitErr error) {
	if dataDir == "" { // election: vrrp
		return
	}
	file := filepath.Join(dataDir, exitErrorFile)
	if exitErr == nil {
		_ = os.Remove(file)
		return
	}
	_ = os.WriteFile(file, []byte(exitErr.Error()+"\n"), 0o600)
}

// endedWith returns the stored error, or an empty string if there is none.
func readExitError(dataDir string) (string, error) {
	b, err := os.ReadFile(filepath.Join(dataDir, exitErrorFile))
	if errors.Is(err, fs.ErrNotExist) {
		return "", nil
	}
	return strings.TrimSpace(string(b)), err
}
