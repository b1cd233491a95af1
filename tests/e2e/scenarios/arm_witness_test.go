package scenarios

import (
	"os/exec"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/quorate/quorate/internal/doctor/diagnose"
	"github.com/quorate/quorate/tests/e2e/lab"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/testbin"
)

// buildARM builds quorate for 32-bit ARM once.
var buildARM = sync.OnceValues(func() (string, error) { return testbin.BuildARM(buildDir) })

// TestARMWitness runs each kind of witness of the 32-bit ARM build under qemu-user, beside two
// native servers. After the owner is killed, the other server must hold the VIP while the witness
// runs, and only then.
func TestARMWitness(t *testing.T) {
	t.Parallel()
	if _, err := exec.LookPath("qemu-arm"); err != nil {
		t.Skip("qemu-arm is not installed: apt-get install qemu-user")
	}
	for kind, startWitness := range map[string]func(*testing.T, *lab.Cluster) *lab.Process{
		"shared":    startSharedARMWitness,
		"dedicated": startDedicatedARMWitness,
	} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			c := newCluster(t, lab.ClusterOptions{
				Lease:          lab.LongLease,
				AdvertInterval: 2 * lab.LongAdvertInterval, // `fence: lifetime` needs a longer interval
				ProbeInterval:  slowProbes,
			})
			witness := startWitness(t, c)
			owner, standby := startServers(t, witness, c.Nodes[0], c.Nodes[1])

			must.Do(t, owner.Process().Kill())
			killed := lab.Now()
			waitUntil(t, standby.Name+" serves the VIP with the vote of the witness", 2*lab.LongLease, func() bool {
				now := lab.Now()
				replies := c.Probes4[0].TraceBetween(killed, now).Replies
				return slices.Contains(lab.Owners(replies, killed, now), standby.Name)
			})

			must.Do(t, witness.Kill())
			waitUntil(t, standby.Name+" stops serving without the witness", lab.LongLease, func() bool {
				return !groupOf(t, standby).Open
			})
			checkNoReplies(t, "the probe", c.Probes4[0].Trace)
		})
	}
}

// startServers starts the two servers of a cluster with a witness, and waits until one of them may
// fail.
func startServers(t *testing.T, witness *lab.Process, a, b *lab.Node) (owner, standby *lab.Node) {
	t.Helper()
	must.Do(t, a.Start())
	must.Do(t, b.Start())
	for _, n := range []*lab.Node{a, b} {
		waitUntil(t, n.Name+" has three voters and tolerates a failure", 30*time.Second, func() bool {
			checkWitnessRuns(t, witness)
			s, err := n.APIStatus(t.Context())
			voters := slices.DeleteFunc(s.Members, func(m lab.StatusMember) bool { return !m.Voter })
			return err == nil && len(voters) == 3 && diagnose.WaitReason(fullStatus(t, n)) == ""
		})
	}
	if groupOf(t, a).Owner == a.Name {
		return a, b
	}
	return b, a
}

func checkWitnessRuns(t *testing.T, witness *lab.Process) {
	t.Helper()
	if !witness.Running() {
		t.Fatalf("the witness has exited (%v), want it running", witness.Wait(0))
	}
}

// startSharedARMWitness runs `quorate witness` on the third host, and configures the other two to
// use it.
func startSharedARMWitness(t *testing.T, c *lab.Cluster) *lab.Process {
	t.Helper()
	w := startSharedWitness(t, c, emulatedARM(t)...)
	checkLogAtEnd(t, w.Process())
	return w.Process()
}

// startDedicatedARMWitness runs the third node with `role: witness`.
func startDedicatedARMWitness(t *testing.T, c *lab.Cluster) *lab.Process {
	t.Helper()
	n := c.Nodes[2]
	// qemu-user does not implement the bpf system call.
	editConfig(t, n, "vips:", "role: witness\nfence: lifetime\nvips:")
	args := append(emulatedARM(t), "run", "--config", n.Config)
	p := must.Get(n.Host.Start(lab.Command{Name: "witness", Args: args, Nice: lab.PackagedNice}))(t)
	checkLogAtEnd(t, p)
	return p
}

// emulatedARM returns the command line that runs the ARM build on an emulated ARMv5 CPU, the oldest
// that it supports.
func emulatedARM(t *testing.T) []string {
	t.Helper()
	return []string{"qemu-arm", "-cpu", "arm926", must.Get(buildARM())(t)}
}

// checkLogAtEnd fails the test if the witness panics, and prints its log if the test fails.
func checkLogAtEnd(t *testing.T, p *lab.Process) {
	t.Cleanup(func() {
		checkNoPanic(t, p)
		if t.Failed() {
			t.Logf("log of the witness:\n%s", readLog(t, p))
		}
	})
}
