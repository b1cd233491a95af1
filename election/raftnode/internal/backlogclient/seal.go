package backlogclient

import (
	"bytes"
	"compress/flate"
	"crypto/aes"
	"crypto/cipher"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/backlog"
	"github.com/quorate/quorate/internal/protocol"
)

// A sealer encrypts and authenticates the entries and snapshots of a backlog with AES-GCM. The witness
// stores the results, so their format must not change.
type sealer struct {
	cluster fsm.ClusterID
	ciphers []cipher.AEAD // the first one seals
}

// The first byte of the authenticated data, which keeps an entry from passing as a snapshot.
const (
	sealedEntry    = 1
	sealedSnapshot = 2
)

var errBadSeal = errors.New("it is corrupt, or was sealed with a cluster key that this node does not have")

func newSealer(cluster fsm.ClusterID, keys [][]byte) (sealer, error) {
	if cluster.IsZero() || len(keys) == 0 {
		return sealer{}, errors.New("this node has no cluster or no key yet")
	}
	s := sealer{cluster: cluster}
	for _, key := range keys {
		block, err := aes.NewCipher(key)
		if err != nil {
			return sealer{}, err
		}
		// A nonce derived from the position could repeat after a disk was restored from a copy.
		aead, err := cipher.NewGCMWithRandomNonce(block)
		if err != nil {
			return sealer{}, err
		}
		s.ciphers = append(s.ciphers, aead)
	}
	return s, nil
}

func (c *Client) sealer() (sealer, error) { return newSealer(c.cfg.Cluster(), c.cfg.Keys()) }

// context returns the data that a seal authenticates without containing it.
func (s sealer) context(kind byte, numbers ...uint64) []byte {
	b := append([]byte{kind}, s.cluster[:]...)
	for _, n := range numbers {
		b = binary.BigEndian.AppendUint64(b, n)
	}
	return b
}

func (s sealer) entryContext(e backlog.Entry) []byte {
	return s.context(sealedEntry, e.Term, e.Index, e.PrevTerm)
}

func (s sealer) snapshotContext(p position) []byte { return s.context(sealedSnapshot, p.Term, p.Index) }

func (s sealer) open(sealed, context []byte) ([]byte, error) {
	for _, aead := range s.ciphers {
		if plain, err := aead.Open(nil, nil, sealed, context); err == nil && len(plain) > 0 {
			return plain, nil
		}
	}
	return nil, errBadSeal
}

// sealEntry returns the sealed type and data of the entry l, whose place in the log e describes.
func (s sealer) sealEntry(e backlog.Entry, l *raft.Log) []byte {
	return s.ciphers[0].Seal(nil, nil, append([]byte{byte(l.Type)}, l.Data...), s.entryContext(e))
}

func (s sealer) openEntry(e backlog.Entry) (*raft.Log, error) {
	plain, err := s.open(e.Sealed, s.entryContext(e))
	if err != nil {
		return nil, fmt.Errorf("entry %d: %w", e.Index, err)
	}
	return &raft.Log{Index: e.Index, Term: e.Term, Type: raft.LogType(plain[0]), Data: plain[1:]}, nil
}

// A plainSnapshot is a snapshot with its metadata.
type plainSnapshot struct {
	position
	configurationIndex uint64
	configuration      []byte // the result of raft.EncodeConfiguration
	state              []byte
}

// snapshotHeaderSize is the size of the configuration's index and length, which precede the configuration
// and the state.
const snapshotHeaderSize = 12

// sealSnapshot compresses and seals a snapshot. Most of a large state is earlier revisions of the cluster
// configuration, which compress well.
func (s sealer) sealSnapshot(p plainSnapshot) (backlog.Snapshot, error) {
	header := binary.BigEndian.AppendUint64(nil, p.configurationIndex)
	header = binary.BigEndian.AppendUint32(header, uint32(len(p.configuration)))
	var compressed bytes.Buffer
	w, _ := flate.NewWriter(&compressed, flate.BestSpeed)  // fails only for an invalid level
	_, _ = w.Write(slices.Concat(header, p.configuration)) // Close returns the error
	_, _ = w.Write(p.state)
	if err := w.Close(); err != nil {
		return backlog.Snapshot{}, err
	}
	sealed := s.ciphers[0].Seal(nil, nil, compressed.Bytes(), s.snapshotContext(p.position))
	if len(sealed) > backlog.MaxSnapshotSize {
		return backlog.Snapshot{}, fmt.Errorf("the compressed snapshot has %d bytes, and the witness stores at most %d",
			len(sealed), backlog.MaxSnapshotSize)
	}
	return backlog.Snapshot{Position: p.position, Sealed: sealed}, nil
}

func (s sealer) openSnapshot(sealed backlog.Snapshot) (*plainSnapshot, error) {
	compressed, err := s.open(sealed.Sealed, s.snapshotContext(sealed.Position))
	if err != nil {
		return nil, fmt.Errorf("the snapshot: %w", err)
	}
	plain, err := io.ReadAll(io.LimitReader(flate.NewReader(bytes.NewReader(compressed)), protocol.MaxSnapshotSize+1))
	if err != nil {
		return nil, fmt.Errorf("decompress the snapshot: %w", err)
	}
	if len(plain) < snapshotHeaderSize || len(plain) > protocol.MaxSnapshotSize {
		return nil, fmt.Errorf("the snapshot does not have %d to %d bytes", snapshotHeaderSize, protocol.MaxSnapshotSize)
	}
	header, body := plain[:snapshotHeaderSize], plain[snapshotHeaderSize:]
	length := uint64(binary.BigEndian.Uint32(header[8:]))
	if length > uint64(len(body)) {
		return nil, errors.New("the snapshot ends within its list of servers")
	}
	return &plainSnapshot{
		position:           sealed.Position,
		configurationIndex: binary.BigEndian.Uint64(header),
		configuration:      body[:length],
		state:              body[length:],
	}, nil
}
