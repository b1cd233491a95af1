package server

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/witness/raftvoter"
	"github.com/quorate/quorate/tests/testutil/must"
)

// A test cannot set a file's ctime, which is always the present. These tests move the witness's
// writes instead: a write in the future means that the clock is now behind.

// writeVoteAt stores a vote in dir, and dates its record, the file's mtime and the marker.
func writeVoteAt(t *testing.T, dir string, written, mtime, marker time.Duration) {
	t.Helper()
	store := openTestStore(t, dir)
	must.Do(t, errors.Join(store.save(fsm.ClusterID{1}, raftvoter.Record{Term: 7}), store.close()))
	now := time.Now()
	setWriteTime(t, dir, now.Add(written))
	must.Do(t, os.Chtimes(filepath.Join(dir, fileVotes), time.Time{}, now.Add(mtime)))
	must.Do(t, os.Rename(store.marker.path(store.marker.timestamp), store.marker.path(now.Add(marker).UnixNano())))
}

// keepsVote opens the database in dir, and reports whether it has the vote of writeVoteAt.
func keepsVote(t *testing.T, dir string) bool {
	t.Helper()
	store := openTestStore(t, dir)
	_, err := store.load(fsm.ClusterID{1})
	if !errors.Is(err, errVotesLost) {
		must.Do(t, err)
	}
	must.Do(t, store.close())
	return err == nil
}

// changeBirthTimes gives every file another birth time until the test ends.
func changeBirthTimes(t *testing.T) {
	previous := statx
	t.Cleanup(func() { statx = previous })
	statx = func(fd int, path string, flags, mask int, file *unix.Statx_t) error {
		err := previous(fd, path, flags, mask, file)
		file.Btime.Sec++
		return err
	}
}

func runShell(t *testing.T, dir, script string) {
	t.Helper()
	cmd := exec.Command("sh", "-ec", script)
	cmd.Dir = dir
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", script, err, out)
	}
}

// TestRestoredVotes restores a backup in each way and at each time. The witness must discard the
// votes, except where the copy looks exactly like a file of TestVotesAfterRestart.
func TestRestoredVotes(t *testing.T) {
	// The times of the backup's last write and of the witness's, relative to the restore.
	clocks := [...]struct {
		name         string
		backup, last time.Duration
	}{
		{"right or ahead", -2 * time.Hour, -time.Hour},
		{"behind the last write", -time.Hour, time.Hour},
		{"at the time of the backup", 0, time.Hour},
		{"behind the backup", time.Hour, 2 * time.Hour},
	}
	type byClock [len(clocks)]bool
	for _, tt := range []struct {
		name   string
		script string // restores the directory live from the directory backup
		// The file system gives the old inode number to a new file. It need not do so in a test, so
		// the script overwrites the file, and the test changes the birth time.
		reusesInode bool
		undetected  byClock
	}{
		{
			name:   "new directory",
			script: "cp -a backup new; rm -r live; mv new live",
		},
		{
			name:        "new directory with the same inode number",
			script:      "rm live/written-*; cp -a backup/. live",
			reusesInode: true,
			undetected:  byClock{2: true},
		},
		{
			name:        "new file with the same inode number",
			script:      "cp -a backup/clusters.db live",
			reusesInode: true,
		},
		{
			name:   "tar",
			script: "tar -C backup -cf - . | tar -C live -xf -",
		},
		{
			name:   "renamed temporary file, as with rsync -a",
			script: "cp -a backup/clusters.db live/new; mv live/new live/clusters.db",
		},
		{
			name:       "cp over the file",
			script:     "cp backup/clusters.db live",
			undetected: byClock{2: true, 3: true},
		},
		{
			name:       "cp -a over the files, as with rsync -a --inplace",
			script:     "cp -a backup/. live",
			undetected: byClock{2: true, 3: true},
		},
		{
			name:       "cp -a over the files without the marker, as with rsync -a --inplace --delete",
			script:     "rm live/written-*; cp -a backup/. live",
			undetected: byClock{true, true, true, true},
		},
	} {
		for i, clock := range clocks {
			t.Run(tt.name+"/clock "+clock.name, func(t *testing.T) {
				dir := t.TempDir()
				live := filepath.Join(dir, "live")
				must.Do(t, os.Mkdir(live, 0o700))
				writeVoteAt(t, live, clock.backup, clock.backup, clock.backup)
				runShell(t, dir, "cp -a live backup")
				writeVoteAt(t, live, clock.last, clock.last, clock.last)
				runShell(t, dir, tt.script)
				if tt.reusesInode {
					changeBirthTimes(t)
				}
				if got := keepsVote(t, live); got != tt.undetected[i] {
					t.Errorf("restored vote kept = %v, want %v", got, tt.undetected[i])
				}
			})
		}
	}
}

// TestVotesAfterRestart opens a database that nobody has restored. The witness must keep the votes,
// except where the file looks exactly like a copy of TestRestoredVotes.
func TestVotesAfterRestart(t *testing.T) {
	const hour = time.Hour
	for _, tt := range []struct {
		name                   string
		written, mtime, marker time.Duration // relative to the ctime
		kept, keptWithNewBirth bool
	}{
		{"power cut", 0, 0, 0, true, true},
		{"power cut after a slow write", -timestampTolerance / 2, 0, -timestampTolerance / 2, true, true},
		{"power cut that loses the marker", 0, 0, -time.Minute, true, true},
		{"power cut that loses the timestamps", time.Minute, 0, 0, true, false},
		{"power cut before a write is committed", -time.Minute, 0, -time.Minute, false, false},
		{"power cut while the clock is behind the marker", 0, 0, hour, true, false},
		{"power cut that loses the timestamps while the clock is behind", time.Minute, 0, hour, true, false},
		{"chmod or chown", -hour, -hour, -hour, true, false},
		{"chmod or chown while the clock is behind", hour, hour, hour, true, false},
		{"chmod or chown while the clock is behind, with a marker from before that", hour, hour, 2 * hour, true, false},
	} {
		for name, hasNewBirth := range map[string]bool{"same birth time": false, "new birth time": true} {
			t.Run(tt.name+"/"+name, func(t *testing.T) {
				dir := t.TempDir()
				writeVoteAt(t, dir, tt.written, tt.mtime, tt.marker)
				want := tt.kept
				if hasNewBirth {
					changeBirthTimes(t)
					want = tt.keptWithNewBirth
				}
				if got := keepsVote(t, dir); got != want {
					t.Errorf("vote kept = %v, want %v", got, want)
				}
			})
		}
	}
}

// TestRepeatedPowerCuts changes the birth time before each start. The witness must store the new
// one, or else a later chmod would discard the votes.
func TestRepeatedPowerCuts(t *testing.T) {
	dir := t.TempDir()
	writeVoteAt(t, dir, 0, 0, 0)
	for cut := 1; cut <= 2; cut++ {
		changeBirthTimes(t)
		if !keepsVote(t, dir) {
			t.Fatalf("power cut %d discarded the vote, want it kept", cut)
		}
	}
	writeVoteAt(t, dir, -time.Hour, -time.Hour, -time.Hour)
	if !keepsVote(t, dir) {
		t.Error("a chmod after the power cuts discarded the vote, want it kept")
	}
}

// TestHasInode pins the stored form of a fingerprint, which earlier releases have written.
func TestHasInode(t *testing.T) {
	const stored = "123 {1700000000 5 0}"
	for inode, want := range map[uint64]bool{123: true, 12: false, 1234: false} {
		if got := hasInode(stored, inode); got != want {
			t.Errorf("hasInode(%q, %d) = %v, want %v", stored, inode, got, want)
		}
	}
}
