package witness

import (
	"bytes"
	"testing"

	"github.com/quorate/quorate/fsm"
)

func TestPreface(t *testing.T) {
	id := fsm.ClusterID{1, 2, 15: 9}
	if got, err := ReadPreface(bytes.NewReader(appendPreface(nil, id))); err != nil || got != id {
		t.Errorf("%v, %v", got, err)
	}
	for what, b := range map[string][]byte{
		"nothing": nil, "too little": appendPreface(nil, id)[:23], "TLS": bytes.Repeat([]byte{22, 3, 1}, 10),
		"a later version": append([]byte("QRTW\x02"), make([]byte, 19)...),
	} {
		if got, err := ReadPreface(bytes.NewReader(b)); err == nil {
			t.Errorf("%s: %v", what, got)
		}
	}
}

func FuzzPacketCluster(f *testing.F) {
	id := fsm.ClusterID{1, 2, 15: 9}
	packet := append([]byte{244, byte(len(Label(id)))}, Label(id)+"sealed"...)
	if got := PacketCluster(packet); got != id {
		f.Fatalf("%v, want %v", got, id)
	}
	f.Add(packet)
	f.Add([]byte{244, 200, 1})
	f.Fuzz(func(t *testing.T, b []byte) {
		if got := PacketCluster(b); !got.IsZero() && !bytes.Contains(bytes.ToLower(b), []byte(Label(got))) {
			t.Errorf("%x is of %v", b, got)
		}
	})
}
