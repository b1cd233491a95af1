package raftnode

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
)

// newRaftLogger returns a logger that forwards the output of hashicorp/raft to log.
func newRaftLogger(log *slog.Logger) hclog.Logger {
	level := hclog.Info
	if log.Enabled(context.Background(), slog.LevelDebug) {
		level = hclog.Debug
	}
	l := hclog.NewInterceptLogger(&hclog.LoggerOptions{Name: "raft", Output: io.Discard, Level: level})
	l.RegisterSink(&slogSink{log: log, lastSeen: map[string]time.Time{}})
	return l
}

type slogSink struct {
	log *slog.Logger

	mu       sync.Mutex
	lastSeen map[string]time.Time // when each message of demotedToInfo last occurred
}

// repeatWindow is how long a message must be absent before it is logged at the info level again.
const repeatWindow = 30 * time.Second

// isRepeat records an occurrence of msg, and reports whether the previous one was recent. A node
// without quorum fails an election about once a second, for as long as the outage lasts.
func (s *slogSink) isRepeat(now time.Time, msg string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	last, seen := s.lastSeen[msg]
	s.lastSeen[msg] = now
	return seen && now.Sub(last) < repeatWindow
}

// Accept implements hclog.SinkAdapter. It is called for every log line.
func (s *slogSink) Accept(_ string, level hclog.Level, msg string, args ...any) {
	to := slogLevels[level]
	if slices.Contains(demotedToInfo, msg) {
		to = slog.LevelInfo
		if s.isRepeat(time.Now(), msg) {
			to = slog.LevelDebug
		}
	} else if slices.Contains(demotedToDebug, msg) {
		to = slog.LevelDebug
	}
	if !s.log.Enabled(context.Background(), to) {
		return
	}
	attrs := slices.Clone(args)
	for i := 1; i < len(attrs); i += 2 { // keys and values alternate
		attrs[i] = toLogValue(attrs[i])
	}
	s.log.Log(context.Background(), to, msg, attrs...)
}

var slogLevels = map[hclog.Level]slog.Level{
	hclog.Trace: slog.LevelDebug,
	hclog.Debug: slog.LevelDebug,
	hclog.Info:  slog.LevelInfo,
	hclog.Warn:  slog.LevelWarn,
	hclog.Error: slog.LevelError,
}

// These messages are logged at a lower level than hashicorp/raft chooses. They repeat several times
// a second while a peer is down, or appear in every election. The agent reports both events once,
// with node names.
var (
	demotedToInfo = []string{
		"clearing log suffix",
		"heartbeat timeout reached, starting election",
		"Election timeout reached, restarting election",
		"peer has newer term, stopping replication",
	}
	demotedToDebug = []string{
		"no known peers, aborting election",
		"not part of stable configuration, aborting election",
		"failed to contact",
		"failed to heartbeat to",
		"failed to appendEntries to",
		"failed to make requestVote RPC",
		"rejecting vote request since we have a leader",
		"rejecting pre-vote request since we have a leader",
		"appendEntries rejected, sending older logs",
		"failed to get previous log",
		"previous log term mis-match",
		"skipping application of old log",
		"failed to decode incoming command",
		"failed to flush response",
		"failed to accept connection", // the listener was closed, and its owner logs the reason
		"entering follower state",
		"entering candidate state",
		"entering leader state",
		"election won",
		"initial configuration",
		"added peer, starting replication",
		"no logs to truncate",
		"duplicate requestVote for same term",
		"pre-vote campaign failed, waiting for election timeout",
		"heartbeat timeout reached, not part of a stable configuration or a non-voter, not triggering a leader election",
	}
)

// toLogValue converts a log argument to a scalar or a string. hashicorp/raft passes its own Raft
// object as an argument, which a JSON handler would otherwise serialise in full.
func toLogValue(a any) any {
	switch a := a.(type) {
	case hclog.Format:
		if len(a) == 0 {
			return ""
		}
		return fmt.Sprintf(fmt.Sprint(a[0]), a[1:]...)
	case error, string, bool, int, int64, uint64, time.Duration:
		return a
	}
	return fmt.Sprint(a)
}
