package bubble

import (
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/internal/diskhealth"
	"github.com/quorate/quorate/internal/doctor/diagnose"
	"github.com/quorate/quorate/internal/finding"
)

// These tests check that a shared witness reports and survives the faults that a node does.

// wantOneCause fails the test unless every host reports exactly one root cause, which contains want.
func (c *testCluster) wantOneCause(want string) {
	c.t.Helper()
	for _, h := range c.hosts {
		causes := diagnose.RootCauses(diagnose.Findings(h.status()))
		if len(causes) != 1 || !strings.Contains(causes[0].Message, want) {
			c.fail("%s reports %+v, want one finding with %q", h.name(), causes, want)
		}
	}
}

// TestFailedWitnessDiskIsReported breaks the disk of the witness of an idle cluster. No host may count on
// its vote, but the witness must keep confirming the owner's lease.
func TestFailedWitnessDiskIsReported(t *testing.T) {
	for name, tt := range map[string]struct {
		fault func(w *sharedWitness)
		want  string
	}{
		"read-only": {func(w *sharedWitness) { w.readOnly.Store(true) }, "read-only file system"},
		"hung":      {func(w *sharedWitness) { w.diskGate.close() }, "a write has been pending"},
	} {
		t.Run(name, func(t *testing.T) {
			forEachPair(t, func(c *testCluster, w *sharedWitness) {
				c.formPair()
				c.run(20 * time.Second) // until the witness knows its sync time, and probes rarely
				tt.fault(w)
				c.sampleFindings(diskhealth.WitnessProbeInterval+15*time.Second, time.Second, func(*host, []diagnose.Finding) {})
				c.wantOneCause("witness cannot write to its disk: " + tt.want)
				for _, h := range c.hosts {
					if s := h.status(); diagnose.FaultTolerance(s.AllVoters()) != 0 || diagnose.WaitReason(s) == "" {
						c.fail("%s counts on the vote of the witness: %+v", h.name(), s.Members)
					}
				}
				standby := c.otherHost(c.owner())
				standby.proc.kill(true)
				c.wantNoOutage("with only the owner and the witness", 10*time.Second)

				standby.start()
				w.repair()
				c.awaitWitness()
				c.sampleFindings(10*time.Second, time.Second, func(*host, []diagnose.Finding) {})
				standby.wantVerdict(finding.OK)
			})
		})
	}
}

// TestSlowWitnessDisk checks that a leader survives although each write of the witness takes longer than
// Raft waits for a reply.
func TestSlowWitnessDisk(t *testing.T) {
	forEachPair(t, func(c *testCluster, w *sharedWitness) {
		w.drive.syncTime.Store(int64(400 * time.Millisecond))
		c.formPair()
		c.run(3 * diskhealth.WitnessProbeInterval)
		c.wantOneCause("witness")
		c.makeLeader(c.owner())
		c.loseOwner(c.owner(), powerCut, takeoverBound)
		c.wantNoOutage("after the takeover", 10*time.Second)
	})
}

// TestRotationWhileWitnessIsOff checks that any two votes serve after a key rotation that the witness has
// missed, wholly or in part.
func TestRotationWhileWitnessIsOff(t *testing.T) {
	for name, isOffFromStart := range map[string]bool{"from the start": true, "from some step": false} {
		t.Run(name, func(t *testing.T) {
			forEachPair(t, func(c *testCluster, w *sharedWitness) {
				left, lost := c.formPair()
				if isOffFromStart {
					w.kill()
					c.run(10 * time.Second)
					_, err := left.proc.member.RotateKey(c.t.Context())
					if err == nil || !strings.Contains(err.Error(), "\nwitness: ") {
						c.fail("RotateKey() = %v, want an error that names the witness", err)
					}
				} else {
					c.rotateKey(c.hosts[c.rng.IntN(2)])
					c.run(c.jitter(0, 2*time.Second))
					w.kill()
				}
				c.run(10 * time.Second)
				lost.proc.kill(true)
				c.run(5 * time.Second)
				w.start()
				c.settle(voteBound)

				lost.start()
				c.awaitWitness()
				if _, err := left.proc.member.RotateKey(c.t.Context()); err != nil {
					c.fail("RotateKey() with all voters back = %v, want nil", err)
				}
			})
		})
	}
}
