package relay

import (
	"bytes"
	"os/exec"
	"regexp"
	"testing"
	"time"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/clock"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/nstest"
	"github.com/quorate/quorate/vipctl"
)

// TestHandshakeSurvivesGapBetweenOwners loses the last ACK of a handshake, and stretches one step
// of the move until the old host has retransmitted its SYN-ACK. The service sends first, so the
// client would wait forever if the old host forgot the handshake.
func TestHandshakeSurvivesGapBetweenOwners(t *testing.T) {
	t.Parallel()
	for name, parked := range map[string]bool{"before the VIPs are parked": false, "after the VIPs are parked": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := newRig(t, rigOptions{})
			old := r.old
			// The old host relays for an earlier owner, so its fence records the SYNs. It must not
			// mistake them for SYNs from after the move.
			must.Do(t, old.relay.RelayToPrevious(old.vips(), fsm.InstanceID{}, time.Hour))
			must.Do(t, old.fence.SetUntil(rigVIPs, clock.Read().Boot+vipctl.Boottime(time.Hour)))
			r.sh(r.router, startDroppingACKs)
			conns := r.dial(r.client)
			must.Do(t, old.fence.SetUntil(rigVIPs, 0))
			if !parked {
				awaitSYNACKRetransmission(t, old.Host, len(conns))
			}
			must.Do(t, old.relay.RetainConns(old.vips(), time.Hour))
			if parked {
				must.Do(t, old.fence.Delete(rigVIPs))
				awaitSYNACKRetransmission(t, old.Host, len(conns))
			}
			r.sh(r.router, stopDroppingACKs)
			r.takeOver()
			r.startPolling()
			r.expect(conns, "a")
		})
	}
}

// retransmittedTimer matches the timer that ss shows for a socket with retransmissions.
var retransmittedTimer = regexp.MustCompile(`timer:\(on,[^,]*,[1-9]`)

// awaitSYNACKRetransmission waits until h has retransmitted the SYN-ACKs of n handshakes, and fails
// the test if h forgets one of them.
func awaitSYNACKRetransmission(t *testing.T, h *nstest.Host, n int) {
	t.Helper()
	nstest.Eventually(t, "the previous owner retransmits the SYN-ACK of every unfinished handshake", func() bool {
		var sockets []byte
		h.Run(t, func() (err error) {
			sockets, err = exec.Command("ss", "-Htno", "state", "syn-recv").Output()
			return err
		})
		if got := bytes.Count(sockets, []byte("\n")); got != n {
			t.Fatalf("the previous owner has %d TCP handshakes in progress, want %d:\n%s", got, n, sockets)
		}
		return len(retransmittedTimer.FindAll(sockets, -1)) == n
	})
}
