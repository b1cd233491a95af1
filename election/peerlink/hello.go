package peerlink

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"io"

	"github.com/quorate/quorate/fsm"
)

// MaxClusterName is the maximum length of a cluster name, in bytes. It is the size of the name
// field in the frame that starts every Raft stream.
const MaxClusterName = 64

// An Identity identifies a node and its cluster.
type Identity struct {
	Cluster   string        // the cluster's name, 1 to MaxClusterName bytes
	ClusterID fsm.ClusterID // zero before the cluster is formed
	Instance  fsm.InstanceID
}

// A helloFrame identifies the sender of a Raft stream. Each side sends one before any Raft traffic.
// An address may have passed to another machine, or a machine may have lost its disk but kept its
// name. Raft must not count such a node's vote as that of the original member (lease.md, section 3,
// detail 11).
//
// The fields are sent in the order of declaration. All versions of the frame have the same size and
// start with the same three fields.
type helloFrame struct {
	Magic     [4]byte
	Version   byte
	Verdict   Reason // why the sender refuses the connection; zero if it accepts
	Length    byte   // the length of the cluster name
	_         byte
	Name      [MaxClusterName]byte // the cluster name, padded with zeros
	ClusterID fsm.ClusterID        // zero before the cluster is formed
	Instance  fsm.InstanceID       // the sender's instance ID
	// Expects has two meanings. The dialling side sends the instance that it expects at the
	// address, or zero for any. The accepting side sends its Raft term and last log index as an
	// encoded RaftPosition, or zero if it reports none.
	Expects fsm.InstanceID
}

// A RaftPosition is the high-water mark of a node's Raft state, used to detect a rollback of its
// disk. Unless the disk is restored from an earlier copy, the term never decreases, and the index
// never falls below an entry that the node has applied.
type RaftPosition struct {
	Term  uint64 // the newest term that the node has taken part in
	Index uint64 // the index of the last entry in the node's log
}

// IsBehind reports whether p has a lower Raft term or log index than before, an earlier report from
// the same node. That indicates that the node's disk was rolled back.
func (p RaftPosition) IsBehind(before RaftPosition) bool {
	return p.Term < before.Term || p.Index < before.Index
}

func (p RaftPosition) encode() (b fsm.InstanceID) {
	binary.BigEndian.PutUint64(b[:8], p.Term)
	binary.BigEndian.PutUint64(b[8:], p.Index)
	return b
}

func decodeRaftPosition(b fsm.InstanceID) RaftPosition {
	return RaftPosition{binary.BigEndian.Uint64(b[:8]), binary.BigEndian.Uint64(b[8:])}
}

var frameMagic = [4]byte([]byte("QRTE"))

const frameVersion = 1

// writeFrame sends this node's identity as a helloFrame.
func (id Identity) writeFrame(w io.Writer, verdict Reason, expects fsm.InstanceID) error {
	f := helloFrame{
		Magic:     frameMagic,
		Version:   frameVersion,
		Verdict:   verdict,
		Length:    byte(len(id.Cluster)),
		ClusterID: id.ClusterID,
		Instance:  id.Instance,
		Expects:   expects,
	}
	copy(f.Name[:], id.Cluster)
	return binary.Write(w, binary.BigEndian, f)
}

// readFrame reads the handshake frame with which a node identifies itself. In a frame of another
// protocol version, only Version and Verdict are meaningful.
func readFrame(r io.Reader) (f helloFrame, err error) {
	if err := binary.Read(r, binary.BigEndian, &f); err != nil {
		return f, fmt.Errorf("read handshake: %w", err)
	}
	name := bytes.TrimRight(f.Name[:], "\x00")
	hasIdentity := len(name) > 0 && len(name) == int(f.Length) && !f.Instance.IsZero()
	if f.Magic != frameMagic || (f.Version == frameVersion && !hasIdentity) {
		return f, &RefusedError{Reason: BadHello, Detail: "the peer did not send a quorate handshake"}
	}
	return f, nil
}

// checkIdentity compares the identities of the local and the remote node, and returns nil if they
// may communicate. wanted is the instance that the calling side expects, or zero for any, and found
// is the instance that it has reached.
func checkIdentity(local, remote Identity, wanted, found fsm.InstanceID) *RefusedError {
	switch {
	case remote.Cluster != local.Cluster:
		return &RefusedError{
			Reason:       ClusterNameMismatch,
			Cluster:      remote.Cluster,
			localCluster: local.Cluster,
			Detail: fmt.Sprintf(
				"it belongs to cluster %q and this node to %q: check `cluster:` and `peers:` on both nodes",
				remote.Cluster, local.Cluster),
		}
	case !remote.ClusterID.IsZero() && !local.ClusterID.IsZero() && remote.ClusterID != local.ClusterID:
		return &RefusedError{Reason: ClusterIDMismatch, Detail: fmt.Sprintf(
			"both clusters are named %q, but the peer's has id %s and this node's %s: they were formed separately; "+
				"choose one to keep, and empty data_dir on the nodes of the other", local.Cluster,
			remote.ClusterID.Short(), local.ClusterID.Short())}
	case !wanted.IsZero() && wanted != found:
		return &RefusedError{Reason: InstanceMismatch, Detail: fmt.Sprintf(
			"expected instance %s but found %s: another node uses the address, or its data_dir was lost",
			wanted.Short(), found.Short())}
	}
	return nil
}

// checkFrame applies checkIdentity to the frame in which a peer identifies itself at the start of a
// Raft stream. It refuses a frame of another protocol version.
func checkFrame(local Identity, f helloFrame, wanted, found fsm.InstanceID) *RefusedError {
	if f.Version != frameVersion {
		return &RefusedError{Reason: VersionMismatch, Detail: fmt.Sprintf(
			"the peer uses node protocol version %d and this node %d: install the same release on both",
			f.Version, frameVersion)}
	}
	return checkIdentity(local, Identity{string(f.Name[:f.Length]), f.ClusterID, f.Instance}, wanted, found)
}

// acceptHello exchanges identities on the accepting side of a Raft stream: it reads the peer's
// helloFrame, checks it, and replies with its own.
func acceptHello(
	conn io.ReadWriter,
	local Identity,
	certified fsm.InstanceID,
	hasCert bool,
	admit func(fsm.InstanceID) bool,
	position RaftPosition,
) error {
	f, err := readFrame(conn)
	if err != nil {
		return err
	}
	refusal := checkFrame(local, f, f.Expects, local.Instance)
	if refusal == nil && hasCert && certified != f.Instance {
		refusal = certMismatch(certified, f.Instance)
	}
	if refusal == nil && admit != nil && !admit(f.Instance) {
		refusal = &RefusedError{Reason: NotAdmitted, Detail: fmt.Sprintf(
			"instance %s is not in the cluster that this node agreed to bootstrap, was removed, or is not known "+
				"to run a supported version", f.Instance.Short())}
	}
	if refusal != nil {
		// A write error is ignored: the peer is refused whether or not it learns the reason.
		_ = local.writeFrame(conn, refusal.Reason, position.encode())
		return refusal
	}
	return local.writeFrame(conn, 0, position.encode())
}

// dialHello exchanges identities on the dialling side of a Raft stream: it sends a helloFrame, then
// reads and checks the reply. It returns the Raft term and last log index that the peer reported.
func dialHello(
	conn io.ReadWriter, local Identity, expects, certified fsm.InstanceID, hasCert bool,
) (RaftPosition, error) {
	if err := local.writeFrame(conn, 0, expects); err != nil {
		return RaftPosition{}, fmt.Errorf("send handshake: %w", err)
	}
	f, err := readFrame(conn)
	if err != nil {
		return RaftPosition{}, err
	}
	// Check the peer's identity here before looking at whether the peer refused the connection.
	// This node's own check gives a better explanation, and it applies even if the peer accepts.
	if refusal := checkFrame(local, f, expects, f.Instance); refusal != nil {
		return RaftPosition{}, refusal
	}
	if hasCert && certified != f.Instance {
		return RaftPosition{}, certMismatch(certified, f.Instance)
	}
	if f.Verdict != 0 {
		return RaftPosition{}, &RefusedError{Reason: f.Verdict, ByPeer: true, Detail: "see the peer's log"}
	}
	return decodeRaftPosition(f.Expects), nil
}

func certMismatch(certified, claimed fsm.InstanceID) *RefusedError {
	return &RefusedError{
		Reason: BadHello,
		Detail: fmt.Sprintf("the peer claims to be instance %s, but its certificate is for %s",
			claimed.Short(), certified.Short()),
	}
}
