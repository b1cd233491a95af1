package readme

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/tests/testutil/must"
)

// TestTwoHostsAndAWitness follows the witness guide. The VIP must be served, and must survive the
// failure of the witness and that of its owner. The remaining host is then recovered.
func TestTwoHostsAndAWitness(t *testing.T) {
	s := newSite(t, 3)
	s.install(t)
	s.ban("n3", "it was chosen as the witness host")
	s.follow(t, "witness.md", "Set up a shared witness", promise{step: waitOnN1, owners: notN3})
	s.waitHealthy(t, 3)
	// The whole output is printed, because runStep needs it to recognize a stalled node.
	s.run(t, "n1", `out=$(quorate try --move web --yes 2>&1); echo "$out"; echo "$out" | grep -q 'measured its own takeover'`)

	s.hosts["n3"].crash(t, "quorate-witness")
	s.waitStatus(t, "the VIP is served without the witness", func(st nodestatus.Status) bool {
		unreachable := func(m nodestatus.MemberStatus) bool { return !m.Alive }
		return st.Quorum && slices.ContainsFunc(st.Members, unreachable) && st.VIPs[0].Open
	})
	must.Do(t, s.checkOwner(t, "the crash of the witness", notN3...))
	s.run(t, "n3", "systemctl start quorate-witness")
	s.waitHealthy(t, 3)

	s.makeOwner(t, "n2")
	s.run(t, "n2", "quorate status --wait 2m")
	s.hosts["n2"].crash(t, "quorate")
	time.Sleep(longLease) // the kernel serves the VIP until the lease expires
	s.ban("n2", "the end of its lease")
	must.Do(t, s.checkOwner(t, "the crash of n2", onlyN1...))

	s.destroy(t, "n2")
	before, _ := s.hosts["n1"].status()
	s.followSteps(t, "the recovery with a shared witness", witnessRecoverySteps(t),
		promise{step: "n1# systemctl stop quorate", bans: "n1"},
		promise{step: "n1# systemctl start quorate", unbans: "n1", owners: onlyN1},
		promise{step: "n2# quorate init --join -", unbans: "n2"},
		promise{step: waitOnN1, owners: notN3})
	s.waitHealthy(t, 3)
	after, _ := s.hosts["n1"].status()
	list := must.Get(s.hosts["n3"].run("quorate witness list --json"))(t)
	if strings.Contains(list, before.ClusterID) || !strings.Contains(list, after.ClusterID) {
		t.Errorf("the witness lists %s, want the recovered cluster %s and not the old cluster %s",
			list, after.ClusterID, before.ClusterID)
	}
}

// TestReplaceWitness follows the guide on an imported pair, first to a new address of the witness and then
// to a new host. The client must not notice either change, and the new witness must then decide a failover.
func TestReplaceWitness(t *testing.T) {
	s := newSite(t, 4)
	s.install(t)
	s.importPair(t, "logger $3")
	s.run(t, "n4", "dpkg -i quorate_*_amd64.deb")
	client := s.startClient(t)
	owner := s.waitOwner(t)

	for _, section := range []string{"Change the address of the witness", "Replace the witness"} {
		s.follow(t, "witness.md", section)
		client.check(t, section)
		s.waitHealthy(t, 3)
	}
	if st, text := s.hosts["n1"].status(); st.Witness != "10.0.0.4:7950" || len(st.Members) != 3 {
		t.Errorf("the status after the replacement is %s, want two hosts and the witness at 10.0.0.4:7950", text)
	}
	s.hosts[owner].crash(t, "quorate")
	time.Sleep(longLease) // the kernel serves the VIP until the lease expires
	s.ban(owner, "the end of its lease")
	must.Do(t, s.checkOwner(t, "the crash of "+owner, notN3...))
}

// TestWitnessReportsReadiness runs the witness's commands straight after its first start. A wrapper
// delays the start, as a slow host would.
func TestWitnessReportsReadiness(t *testing.T) {
	h := newSite(t, 1).hosts["n1"]
	h.writeFile(t, "/etc/systemd/system/quorate-witness.service.d/slow.conf",
		"[Service]\nExecStart=\nExecStart=/bin/sh -c 'sleep 1; quorate witness; exit'\n")
	h.mustRun(t, "dpkg -i quorate_*_amd64.deb")
	h.mustRun(t, "systemctl enable --now quorate-witness && quorate witness list && quorate witness --token")
}
