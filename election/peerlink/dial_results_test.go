package peerlink

import (
	"net/netip"
	"testing"
	"testing/synctest"
	"time"
)

func TestDialFailuresExpire(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var l Link
		peer := netip.MustParseAddrPort("192.0.2.1:7950")
		l.dialResults.record(peer, &RefusedError{Reason: ClusterNameMismatch}, true)
		time.Sleep(failureTTL - time.Second)
		l.dialResults.record(peer, nil, false)
		if got := l.DialResults()[peer]; ReasonOf(got) != ClusterNameMismatch {
			t.Errorf("result after a success without an identity check = %v, want the recent refusal", got)
		}
		time.Sleep(time.Second)
		if got := l.DialResults(); len(got) != 0 {
			t.Errorf("DialResults() %v after the refusal = %v, want none", failureTTL, got)
		}
		l.dialResults.record(peer, nil, false)
		if got, ok := l.DialResults()[peer]; !ok || got != nil {
			t.Errorf("result after a later success = %v (present: %t), want nil and present", got, ok)
		}
	})
}
