package witness

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"

	"github.com/quorate/quorate/election/gossip"
	"github.com/quorate/quorate/election/peerlink"
	"github.com/quorate/quorate/fsm"
)

// Every connection to a shared witness starts with a plaintext preface that identifies the cluster.
// This lets all clusters share one port, even if their nodes have the same names and addresses. The
// preface is prefaceSize bytes long, which must not change in future versions. Its layout, by byte
// offset:
//
//	0  magic "QRTW"
//	4  version
//	5  zero
//	8  cluster ID, or zeros for a registration
const (
	prefaceMagic   = "QRTW"
	prefaceVersion = 1
	prefaceSize    = 24
)

func appendPreface(b []byte, cluster fsm.ClusterID) []byte {
	b = append(b, prefaceMagic...)
	b = append(b, prefaceVersion, 0, 0, 0)
	return append(b, cluster[:]...)
}

// ReadPreface reads a connection's preface and returns the cluster ID, which is zero for a
// registration.
func ReadPreface(r io.Reader) (cluster fsm.ClusterID, err error) {
	var b [prefaceSize]byte
	if _, err := io.ReadFull(r, b[:]); err != nil {
		return cluster, fmt.Errorf("read connection preface: %w", err)
	}
	if string(b[:4]) != prefaceMagic || b[4] != prefaceVersion {
		return cluster, errors.New("the connection is not for a witness")
	}
	copy(cluster[:], b[8:])
	return cluster, nil
}

// Label returns the label for packets between a cluster and its shared witness. Other packets are
// labelled with the cluster name, but that is not unique among the clusters of a witness.
func Label(cluster fsm.ClusterID) string { return cluster.String() }

// PacketCluster returns the cluster ID in a packet's label, or zero if the packet has no valid
// label.
func PacketCluster(packet []byte) fsm.ClusterID {
	label, ok := gossip.LabelOf(packet)
	if !ok {
		return fsm.ClusterID{}
	}
	id, _ := fsm.ParseInstanceID(label)
	return id
}

// WithPreface wraps network so that every dialed connection starts with the preface for cluster.
// Nodes use it to connect to their witness.
func WithPreface(cluster fsm.ClusterID, network peerlink.Network) peerlink.Network {
	return prefaceNetwork{network, cluster}
}

type prefaceNetwork struct {
	peerlink.Network
	cluster fsm.ClusterID
}

// Dial opens a connection and sends the preface.
func (n prefaceNetwork) Dial(ctx context.Context, to netip.AddrPort) (net.Conn, error) {
	conn, err := n.Network.Dial(ctx, to)
	if err != nil {
		return nil, err
	}
	if _, err := conn.Write(appendPreface(nil, n.cluster)); err != nil {
		return nil, errors.Join(fmt.Errorf("send connection preface: %w", err), conn.Close())
	}
	return conn, nil
}
