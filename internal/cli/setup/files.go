package setup

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/quorate/quorate/election/peerlink"
	"github.com/quorate/quorate/internal/config"
)

// Files holds the two files that make a host a node: its configuration and the cluster key.
type Files struct {
	Config *config.Config
	Key    []byte // the contents of the key file
	// Imported holds the node names of a configuration that `quorate import` wrote; nil for any other.
	Imported config.ImportedNames
}

// LoadConfig reads the configuration at path. The result has no Key.
func LoadConfig(path string) (Files, error) {
	text, err := config.ReadFile(nil, "configuration", path, config.MaxFile)
	if err != nil {
		return Files{}, err
	}
	return parseConfig(path, text)
}

func parseConfig(name string, text []byte) (Files, error) {
	cfg, err := config.Parse(name, text)
	if err != nil {
		return Files{}, err
	}
	return Files{Config: cfg, Imported: config.ParseImportedNames(text)}, nil
}

// renderConfig is the inverse of parseConfig.
func (f Files) renderConfig() string { return f.Imported.Comment() + string(config.Render(*f.Config)) }

const configHeader = `# Written by quorate init. Every key, explained: quorate check --example
# What this file does here: quorate check %s
`

// CheckUninitialized returns an error if the host is already a node, that is, if the configuration
// file exists or dataDir is not empty.
func CheckUninitialized(file, dataDir string) error {
	if _, err := os.Stat(file); err == nil {
		return fmt.Errorf("%s already exists: this host is already set up. To add nodes, run `quorate init "+
			"--invite`; to start over, run `quorate init --undo`", file)
	}
	if found, _ := hasData(dataDir); found { // an unreadable directory is reported when the daemon starts
		return fmt.Errorf("%s contains the data of an earlier node: restore its configuration file to %s, or delete "+
			"the directory if the node was removed or its cluster no longer exists", dataDir, file)
	}
	return nil
}

// hasData reports whether the data directory exists and is not empty. systemd and container engines
// create the empty directory in advance.
func hasData(dataDir string) (bool, error) {
	entries, err := os.ReadDir(dataDir)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	return len(entries) > 0, err
}

// EnsureKey creates the cluster key if the host has neither a key nor data, and reports whether it did.
// A node with data belongs to a cluster that already has a key, and a new one would cut the node off.
func EnsureKey(cfg *config.Config) (created bool, err error) {
	if _, err := os.Lstat(cfg.KeyFile); !errors.Is(err, fs.ErrNotExist) {
		return false, nil // the join server reports a key that it cannot use
	}
	found, err := hasData(cfg.DataDir)
	if err != nil {
		return false, fmt.Errorf("the cluster key %s does not exist, and the data directory cannot be read: %w",
			cfg.KeyFile, err)
	}
	if found {
		return false, fmt.Errorf("the cluster key %s does not exist, although %s has the data of a cluster: copy the "+
			"key from another node, or delete the directory if that cluster no longer exists", cfg.KeyFile, cfg.DataDir)
	}
	dir := filepath.Dir(cfg.KeyFile)
	if err := os.MkdirAll(dir, 0o750); err != nil {
		return false, wrapWriteError(dir, err)
	}
	err = peerlink.WriteKey(cfg.KeyFile)
	return err == nil, err
}

// Write writes the configuration to path and the key to the configured key file. It never
// overwrites an existing file. If either write fails, neither file is left behind.
func (f Files) Write(path string) error {
	for _, dir := range []string{filepath.Dir(path), filepath.Dir(f.Config.KeyFile)} {
		if err := os.MkdirAll(dir, 0o750); err != nil {
			return wrapWriteError(dir, err)
		}
	}
	if err := createExclusive(f.Config.KeyFile, f.Key, 0o600); err != nil {
		return err
	}
	text := append(fmt.Appendf(nil, configHeader, path), f.renderConfig()...)
	if err := createExclusive(path, text, 0o640); err != nil {
		return errors.Join(err, os.Remove(f.Config.KeyFile))
	}
	return nil
}

// createExclusive creates and syncs a file that must not exist yet. It removes the file if the
// write fails.
func createExclusive(path string, text []byte, mode fs.FileMode) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, mode)
	if err != nil {
		return wrapWriteError(path, err)
	}
	_, err = f.Write(text)
	if err = errors.Join(err, f.Sync(), f.Close()); err != nil {
		return errors.Join(fmt.Errorf("write %s: %w", path, err), os.Remove(path))
	}
	return nil
}

func wrapWriteError(path string, err error) error {
	switch {
	case errors.Is(err, fs.ErrExist):
		return fmt.Errorf("%s already exists: remove it if it is no longer used, and retry", path)
	case errors.Is(err, fs.ErrPermission):
		return fmt.Errorf("write %s: root is required, retry with sudo: %w", path, err)
	}
	return fmt.Errorf("write %s: %w", path, err)
}
