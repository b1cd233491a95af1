package gossip

import (
	"context"
	"log"
	"log/slog"
	"net/netip"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/quorate/quorate/internal/util/enum"
	"github.com/quorate/quorate/internal/util/loglimit"
)

// A RejectReason says why this node rejected a packet or stream.
type RejectReason uint8

const (
	_                 RejectReason = iota
	RejectClusterName              // a different cluster name
	RejectClusterKey               // the same cluster name, but a different key
	RejectWireFormat               // not gossip, or gossip of an unknown version
	// Sent by a quorate node, but with a message type that only later versions know.
	RejectMessageType
)

var foreignNames = [...]string{"", "other-cluster", "other-key", "format", "kind"}

// String returns the reason as it appears in logs and metrics.
func (r RejectReason) String() string { return enum.Name(r, "foreign", foreignNames[1:]...) }

var foreignDetails = [...]string{"",
	"a node with a different cluster name is sending to this port: check `cluster:` and `peers:` on both nodes",
	"a node with the same cluster name has a different key_file",
	"the packet is not from a quorate node, or is from an incompatible version",
	"ignored an unknown message type from a newer version"}

// A foreignCounter counts rejected packets and streams, and logs them with a rate limit.
type foreignCounter struct {
	log     *slog.Logger
	limiter loglimit.Limiter
	counts  [len(foreignNames)]atomic.Uint64
}

func newForeignCounter(log *slog.Logger) *foreignCounter { return &foreignCounter{log: log} }

func (f *foreignCounter) record(reason RejectReason, from netip.AddrPort) {
	n := f.counts[reason].Add(1)
	if f.limiter.Allow(reason.String()) {
		f.log.Warn("rejected foreign gossip",
			"from", from, "reason", reason, "detail", foreignDetails[reason], "count", n)
	}
}

func (f *foreignCounter) snapshot() map[RejectReason]uint64 {
	return loglimit.SnapshotCounts[RejectReason](f.counts[:])
}

// A logBridge forwards memberlist's log output to slog.
type logBridge struct {
	log     *slog.Logger
	foreign *foreignCounter
}

func newLogBridge(l *slog.Logger, f *foreignCounter) *log.Logger {
	return log.New(&logBridge{log: l, foreign: f}, "", 0)
}

// noisyPrefixes lists the prefixes of memberlist log lines that are of no use to an operator. Most
// are caused by a node that is down or partitioned, which MembersChanged reports once.
var noisyPrefixes = []string{
	"Stream connection", "Initiating push/pull", "Failed UDP ping", "Failed to send UDP",
	"Failed to send indirect", "Failed fallback TCP ping", "Suspect ", "Marking ", "Refuting ",
	"Push/Pull with", "failed to receive", "Failed to send gossip", "Failed to send ack",
	"Failed to send nack", "Failed to forward ack", "failed to join", "Conflicting address",
	"Got ping for unexpected node", "Failed to push local state", "Updating address for",
	emptyStreamMessage,
}

// emptyStreamMessage is the line that memberlist logs for a connection that closed before sending
// any data, for example after a timeout. The empty label in the line identifies that case, because
// a node always starts its data with a label.
const emptyStreamMessage = `discarding stream with unacceptable label ""`

// Write logs one line. memberlist only provides hints, so its lines are never logged above the
// warning level.
func (b *logBridge) Write(line []byte) (int, error) {
	level := slog.LevelWarn
	text := strings.TrimSpace(string(line))
	if rest, ok := strings.CutPrefix(text, "["); ok {
		if name, msg, ok := strings.Cut(rest, "] "); ok {
			text = msg
			switch name {
			case "DEBUG", "TRACE":
				level = slog.LevelDebug
			case "INFO":
				level = slog.LevelInfo
			}
		}
	}
	text = strings.TrimPrefix(text, "memberlist: ")
	hasPrefix := func(prefix string) bool { return strings.HasPrefix(text, prefix) }
	switch {
	case hasPrefix("Decrypt packet failed"):
		b.foreign.record(RejectClusterKey, parseSender(text))
	case hasPrefix("discarding stream with unacceptable label") && !hasPrefix(emptyStreamMessage):
		b.foreign.record(RejectClusterName, parseSender(text))
	case slices.ContainsFunc(noisyPrefixes, hasPrefix):
		level = slog.LevelDebug
		fallthrough
	default:
		b.log.Log(context.Background(), level, "memberlist: "+text)
	}
	return len(line), nil
}

// parseSender returns the address at the end of a memberlist log line.
func parseSender(text string) netip.AddrPort {
	_, addr, _ := strings.Cut(text, "from=")
	from, _ := netip.ParseAddrPort(addr)
	return unmap(from)
}
