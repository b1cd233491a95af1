package oracle

import (
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/tests/e2e/lab"
	"github.com/quorate/quorate/tests/testutil/eventually"
)

// takeoverTime is longer than a backup waits before it takes over, as it does if it rejects the adverts.
const takeoverTime = 4500 * time.Millisecond

var peersLine = regexp.MustCompile(`(?m)^peers: .*`)

// TestMixedSteps follows the steps of docs/migrate-gradual.md in which n1 runs keepalived and n2 runs quorate.
// After each, one server must hold all VIPs and serve the client.
func TestMixedSteps(t *testing.T) {
	forEachPair(t, func(t *testing.T, p pair) {
		s := newSite(t, p)
		n1, n2 := s.servers[0], s.servers[1]
		wantOwner := func(step string, owner *server) {
			t.Helper()
			if problem := s.await(takeoverTime, onlyOn(owner)); problem != "" {
				t.Fatalf("%s: %s", step, problem)
			}
		}
		apply := func(text string) {
			n2.writeConfig(text)
			n2.quorate("apply", n2.node.Config)
		}
		n1.startKeepalived()
		s.importConfs()
		asOwner := peersLine.ReplaceAllString(n2.imported, "peers: [10.0.0.2:7950]")
		asBackup := strings.ReplaceAll(asOwner, "    vrrp:\n", "    vrrp:\n      priority: 50\n")
		afterFailback := n1
		if strings.Contains(p.conf, "nopreempt") {
			afterFailback = n2
		}
		wantOwner("with keepalived alone", n1)

		n2.writeConfig(asBackup)
		n2.startQuorate()
		n2.awaitYielded()
		wantOwner("in step 3", n1)
		n1.stopDaemon()
		wantOwner("in step 3, after keepalived has stopped", n2)
		n1.startKeepalived()
		wantOwner("in step 3, after keepalived has returned", afterFailback)
		apply(asOwner)
		wantOwner("in step 4", n2)
		if !strings.Contains(p.conf, "weight") { // as the guide says, weights move nothing in this step
			n2.stopService()
			wantOwner("in step 4, after the service has failed", n1)
			n2.startService()
			wantOwner("in step 4, after the service has recovered", n2)
		}
		apply(asBackup)
		wantOwner("after the rollback of step 4", afterFailback)
		n2.stopDaemon()
		wantOwner("after quorate has stopped", n1)
		// On a busy machine, keepalived can end a script before that has written its line.
		want, got := s.scriptsRunAtStop(n1), s.scriptsRunAtStop(n2)
		if slices.ContainsFunc(want, func(name string) bool { return !slices.Contains(got, name) }) {
			t.Errorf("the scripts that ran with STOP = %q under quorate, want %q as under keepalived", got, want)
		}
	})
}

// scriptsRunAtStop returns the second argument of each run of a notify script with STOP on a server, sorted.
func (s *site) scriptsRunAtStop(srv *server) (names []string) {
	for script, runs := range s.observe().Scripts {
		words := strings.Fields(script)
		for _, state := range runs {
			if words[0] == srv.Name && state == "STOP" {
				names = append(names, words[2])
			}
		}
	}
	slices.Sort(names)
	return names
}

// awaitYielded waits until the server's daemon reports all groups as yielded.
func (s *server) awaitYielded() {
	s.t.Helper()
	eventually.True(s.t, "all groups are yielded on "+s.Name, 0, func() bool {
		var status nodestatus.Status
		err := lab.GetJSON(s.t.Context(), s.node.Socket, "/v1/status", &status)
		return err == nil && len(status.VIPs) > 0 && !slices.ContainsFunc(status.VIPs, func(v nodestatus.VIPStatus) bool {
			return v.State != nodestatus.GroupYielded
		})
	})
}
