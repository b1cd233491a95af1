package raftlog

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"
	"time"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"go.etcd.io/bbolt"
	bolt "go.etcd.io/bbolt/errors"
)

// openTimeout is how long to wait for another process to unlock the log file.
const openTimeout = 5 * time.Second

// openLog opens the Raft log file in the data directory, and creates it if necessary.
func openLog(d Dir) (Store, error) {
	if _, err := checkLogFile(d.logFile()); err != nil {
		return nil, wrapLogError(d, err)
	}
	db, err := raftboltdb.NewBoltStore(d.logFile())
	if err != nil {
		return nil, wrapLogError(d, err)
	}
	return db, nil
}

// openLogReadOnly is like openLog, but writes nothing. It returns an empty store if the file is missing
// or was never initialized.
func openLogReadOnly(d Dir) (Store, error) {
	isInitialized, err := checkLogFile(d.logFile())
	if err != nil {
		return nil, wrapLogError(d, err)
	}
	if !isInitialized {
		return emptyStore{raft.NewInmemStore()}, nil
	}
	db, err := raftboltdb.New(raftboltdb.Options{Path: d.logFile(), BoltOptions: readOnlyOptions()})
	if err != nil {
		return nil, wrapLogError(d, err)
	}
	return db, nil
}

func readOnlyOptions() *bbolt.Options { return &bbolt.Options{ReadOnly: true, Timeout: openTimeout} }

// An emptyStore stands in for a log file that does not exist.
type emptyStore struct{ *raft.InmemStore }

func (emptyStore) Close() error { return nil }

// checkLogFile returns an error if a database file is shorter than the pages that it declares to
// be in use. bbolt does not check this. It would read past the end of the file, and a write there
// would be lost or hang. It also detects a lost bucket, which raft-boltdb would recreate empty.
// isInitialized reports whether the file exists and has its buckets.
func checkLogFile(path string) (isInitialized bool, err error) {
	info, err := os.Stat(path)
	if errors.Is(err, fs.ErrNotExist) || err == nil && info.Size() == 0 {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	db, err := bbolt.Open(path, 0, readOnlyOptions())
	if err != nil {
		return false, err
	}
	defer db.Close()
	err = db.View(func(tx *bbolt.Tx) error {
		if tx.Size() > info.Size() {
			return fmt.Errorf("the file has %d bytes, but its pages need %d: %w",
				info.Size(), tx.Size(), bolt.ErrInvalid)
		}
		hasLog, hasVotes := tx.Bucket([]byte("logs")) != nil, tx.Bucket([]byte("conf")) != nil
		if hasLog != hasVotes {
			return fmt.Errorf("the file lacks either the log or the votes: %w", bolt.ErrInvalid)
		}
		isInitialized = hasLog
		return nil
	})
	return isInitialized, err
}

// wrapLogError adds the path and advice to an error from opening the log file.
func wrapLogError(d Dir, err error) error {
	if isCorrupt(err) {
		return fmt.Errorf("open %s: %w; %s", d.logFile(), err, DamagedAdvice)
	}
	return WrapDirError(d.Path, "open "+FileName+" in the data directory", err)
}

// isCorrupt reports whether err means that the database file is corrupt. bbolt has no sentinel
// error for a file that is too small, so that case is matched by its text.
func isCorrupt(err error) bool {
	return strings.Contains(err.Error(), "file size too small") ||
		errors.Is(err, bolt.ErrInvalid) ||
		errors.Is(err, bolt.ErrChecksum) ||
		errors.Is(err, bolt.ErrVersionMismatch)
}
