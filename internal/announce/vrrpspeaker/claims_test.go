package vrrpspeaker

import (
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/vrrpcompat"
)

func TestExplainClaims(t *testing.T) {
	const routerMAC, otherMAC = "02:00:00:00:00:09", "02:00:00:00:00:77"
	mismatch := &nodestatus.RouterMismatch{
		Address: "10.0.0.9",
		Field:   "version",
		Local:   "3",
		Remote:  "2",
		Advice:  "configure the same version on both routers",
	}
	for name, tt := range map[string]struct {
		version   vrrpcompat.Version
		link, mac string
		want      *nodestatus.RouterMismatch
	}{
		"the router":                 {vrrpcompat.V2, missingLink, routerMAC, mismatch},
		"the router on another link": {vrrpcompat.V2, "eth1", otherMAC, mismatch},
		"another host":               {vrrpcompat.V2, missingLink, otherMAC, nil},
		"a router that matches":      {vrrpcompat.V3, missingLink, routerMAC, nil},
	} {
		st := newSpeakerTest(t)
		st.serveGroup(group(func(*fsm.Group) {}))
		advert := externalAdvert(func(a *vrrpcompat.Advert) { a.Version = tt.version })
		st.multicast(external, advert, vrrpcompat.ChecksumPlain)
		claims := []nodestatus.ClaimStatus{{Address: vip.Addr().String(), Interface: tt.link, MAC: tt.mac}}
		st.ExplainClaims(st.now, []nodestatus.VIPStatus{{Name: "web", Claims: claims}})
		if diff := cmp.Diff(tt.want, claims[0].Router); diff != "" {
			t.Errorf("the router of a claim from %s differs (-want +got):\n%s", name, diff)
		}
	}
}
