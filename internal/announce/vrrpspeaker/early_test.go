package vrrpspeaker

import (
	"testing"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/vrrpcompat"
)

func TestSilenceIsReportedUntilFirstPacket(t *testing.T) {
	for _, hasPacket := range []bool{false, true} {
		st := newSpeakerTest(t)
		reports := 0
		st.cfg.Post = func(ev core.Event) {
			if _, ok := ev.(core.AdvertsAbsent); ok {
				reports++
			}
		}
		st.silentSince[routerKey{port{missingLink, vrrpcompat.IPv4}, 51}] = st.now // as ListenEarly does
		want := 2
		if hasPacket {
			st.multicast(external, externalAdvert(func(*vrrpcompat.Advert) {}), vrrpcompat.ChecksumPseudoHeader)
			want = 0
		}
		for range 2 {
			st.serveGroup(group(func(*fsm.Group) {}))
		}
		if reports != want {
			t.Errorf("with an early advert: %v: got %d AdvertsAbsent events, want %d", hasPacket, reports, want)
		}
	}
}
