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

// Every connection to a witness begins with a preface, which says without encryption for which cluster the connection is. So
// one port is enough for all clusters, even if their nodes have the same names and addresses. The preface has prefaceSize
// bytes, in every future version too. Its layout:
//
//	0  magic "QRTW"
//	4  version
//	5  zero
//	8  cluster id, or zeros if a cluster is to be introduced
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

// ReadPreface returns the cluster that a connection is for. It is zero if a cluster is to be introduced.
func ReadPreface(r io.Reader) (cluster fsm.ClusterID, err error) {
	var b [prefaceSize]byte
	if _, err := io.ReadFull(r, b[:]); err != nil {
		return cluster, fmt.Errorf("read for whom a connection is: %w", err)
	}
	if string(b[:4]) != prefaceMagic || b[4] != prefaceVersion {
		return cluster, errors.New("what came is not for a witness")
	}
	copy(cluster[:], b[8:])
	return cluster, nil
}

// Label returns what stands in the packets between a cluster and its witness where other packets have the cluster's name. The
// name would not do, since two clusters may have the same one.
func Label(cluster fsm.ClusterID) string { return cluster.String() }

// ClusterOf returns the cluster whose label a packet begins with, or zero if it begins with none.
func PacketCluster(packet []byte) fsm.ClusterID {
	label, ok := gossip.LabelOf(packet)
	if !ok {
		return fsm.ClusterID{}
	}
	id, _ := fsm.ParseInstanceID(label)
	return id
}

// Towards returns a network whose connections begin with the preface for this cluster. Nodes call their witness by it.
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
		return nil, errors.Join(fmt.Errorf("say for which cluster this is: %w", err), conn.Close())
	}
	return conn, nil
}
