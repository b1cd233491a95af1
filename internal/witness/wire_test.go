package witness

import (
	"bytes"
	"testing"

	"github.com/quorate/quorate/fsm"
)

func TestPreface(t *testing.T) {
	id := fsm.ClusterID{1, 2, 15: 9}
	if got, err := ReadPreface(bytes.NewReader(appendPreface(nil, id))); err != nil || got != id {
		t.Errorf("ReadPreface(valid preface) = %v, %v; want %v, nil", got, err, id)
	}
	for what, b := range map[string][]byte{
		"empty input":       nil,
		"truncated preface": appendPreface(nil, id)[:23],
		"TLS handshake":     bytes.Repeat([]byte{22, 3, 1}, 10),
		"later version":     append([]byte("QRTW\x02"), make([]byte, 19)...),
	} {
		if got, err := ReadPreface(bytes.NewReader(b)); err == nil {
			t.Errorf("ReadPreface(%s) = %v, want an error", what, got)
		}
	}
}

func FuzzPacketCluster(f *testing.F) {
	id := fsm.ClusterID{1, 2, 15: 9}
	packet := append([]byte{244, byte(len(Label(id)))}, Label(id)+"sealed"...)
	if got := PacketCluster(packet); got != id {
		f.Fatalf("PacketCluster(labelled packet) = %v, want %v", got, id)
	}
	f.Add(packet)
	f.Add([]byte{244, 200, 1})
	f.Fuzz(func(t *testing.T, b []byte) {
		if got := PacketCluster(b); !got.IsZero() && !bytes.Contains(bytes.ToLower(b), []byte(Label(got))) {
			t.Errorf("PacketCluster(%x) = %v, want zero, since the packet lacks that cluster's label", b, got)
		}
	})
}
