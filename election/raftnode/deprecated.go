package raftnode

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/election/raftnode/internal/raftlog"
	"github.com/quorate/quorate/fsm"
)

// These constants keep the API of release 8e083f1 for programs that were written against it.
const (
	// HeartbeatTimeout is the fixed heartbeat timeout that release 8e083f1 gave to hashicorp/raft.
	//
	// Deprecated: the timeout depends on the lease; use TimeoutForLease.
	HeartbeatTimeout = 500 * time.Millisecond
	// ElectionTimeout is the fixed election timeout that release 8e083f1 gave to hashicorp/raft.
	//
	// Deprecated: the timeout depends on the lease; use TimeoutForLease.
	ElectionTimeout = 500 * time.Millisecond
)

// The declarations below forward the names of release 9e9ceb67 to their replacements.

// Deprecated: use [ErrIsLeader].
var ErrLeads = ErrIsLeader

// Deprecated: use [CheckReplyTerm].
func Credible(requestTerm, replyTerm uint64) error { return CheckReplyTerm(requestTerm, replyTerm) }

// Deprecated: use [SupersedingCluster].
type Superior = SupersedingCluster

// Deprecated: use [DataDir.ClearSupersededBy].
func (d *DataDir) ForgetSuperior() error { return d.ClearSupersededBy() }

// Deprecated: use [DataDir.SetSupersededBy].
func (d *DataDir) SetSuperior(s SupersedingCluster) error { return d.SetSupersededBy(s) }

// Deprecated: use [DataDir.SupersededBy].
func (d *DataDir) Superior() (s *SupersedingCluster, err error) { return d.SupersededBy() }

// Deprecated: use [DataDir.MaxLeaseBound].
func (d *DataDir) LongestHold() time.Duration { return d.MaxLeaseBound() }

// Deprecated: use [DataDir.SetMaxLeaseBound].
func (d *DataDir) SetLongestHold(bound time.Duration) error { return d.SetMaxLeaseBound(bound) }

// Deprecated: use [DataDir.BootstrapPromise].
func (d *DataDir) Pledge() election.BootstrapPromise { return d.BootstrapPromise() }

// Deprecated: use [WitnessPosition].
type Witnessed = WitnessPosition

// Deprecated: use [DataDir.WitnessPosition].
func (d *DataDir) Witnessed() (w WitnessPosition, err error) { return d.WitnessPosition() }

// Deprecated: use [DataDir.SetWitnessPosition].
func (d *DataDir) SetWitnessed(w WitnessPosition) error { return d.SetWitnessPosition(w) }

// Deprecated: use [DiskHealth.Healthy].
func (h DiskHealth) Well() bool { return h.Healthy() }

// Deprecated: use [Bootstrapper].
type Former = Bootstrapper

// Deprecated: use [NewBootstrapper].
func NewFormer(cfg BootstrapperConfig) *Bootstrapper { return NewBootstrapper(cfg) }

// Deprecated: use [BootstrapperConfig].
type FormerConfig = BootstrapperConfig

// Deprecated: use [Bootstrapper.AcceptPromise].
func (b *Bootstrapper) TakePledge(p election.BootstrapPromise) error { return b.AcceptPromise(p) }

// Deprecated: use [Node.StartupLogPosition].
func (n *Node) AtStart() election.StartupLogPosition { return n.StartupLogPosition() }

// Deprecated: use [Node.RecordRenewal].
func (n *Node) Contact(from fsm.InstanceID, view election.RaftView, renewalAge time.Duration) {
	n.RecordRenewal(from, view, renewalAge)
}

// Deprecated: use [Node.IsLagging].
func (n *Node) Lacks(id fsm.InstanceID) bool { return n.IsLagging(id) }

// Deprecated: use [Node.TermAndIndex].
func (n *Node) Remembers() (term, index uint64) { return n.TermAndIndex() }

// Deprecated: use [RecoveryInfo].
type Survivor = RecoveryInfo

// Deprecated: use [ReadRecoveryInfo].
func ReadSurvivor(d *DataDir, log *slog.Logger) (RecoveryInfo, error) {
	return ReadRecoveryInfo(d, log)
}

// Deprecated: use [StreamLayer].
type Stream = StreamLayer

// Deprecated: use [AppliedEvent].
type Applied = AppliedEvent

// Deprecated: use [BootstrapClient].
type Peers = BootstrapClient

// Deprecated: use [EventSink].
type Sink = EventSink

// Deprecated: use [TimeoutForLease].
func Timeout(lease time.Duration) time.Duration { return TimeoutForLease(lease) }

// Deprecated: use [WasClusterMember].
func HadState(path string) bool { return WasClusterMember(path) }

// RecordFiles records the files that make the node what it is, for CheckSameFiles. It must be called once,
// after the Raft log has been opened.
//
// Deprecated: use [Node.CheckRestart], which needs no such call.
func (d *DataDir) RecordFiles() {
	d.recorded = map[string]fs.FileInfo{}
	for _, name := range identityFiles {
		if info, err := os.Stat(d.file(name)); err == nil {
			d.recorded[name] = info
		}
	}
}

// identityFiles are never replaced while a node runs.
var identityFiles = []string{fileInstance, fileLog, raftlog.SnapshotDir}

// CheckSameFiles returns an error unless the directory at path has the very files that RecordFiles has seen.
//
// Deprecated: use [Node.CheckRestart], which tells harmless changes from harmful ones.
func (d *DataDir) CheckSameFiles(path string) error {
	for _, name := range identityFiles {
		file := filepath.Join(path, name)
		info, err := os.Stat(file)
		switch recorded := d.recorded[name]; {
		case recorded == nil:
		case errors.Is(err, fs.ErrNotExist):
			return fmt.Errorf("%s is missing", file)
		case err == nil && !os.SameFile(info, recorded): // the disk probe reports any other error
			return fmt.Errorf("%s is not the file that the daemon uses", file)
		}
	}
	return nil
}
