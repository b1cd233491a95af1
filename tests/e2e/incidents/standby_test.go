package incidents

import (
	"bytes"
	"fmt"
	"io"
	"net"
	"path/filepath"
	"regexp"
	"slices"
	"testing"

	"github.com/quorate/quorate/internal/doctor"
	"github.com/quorate/quorate/internal/finding"
	"github.com/quorate/quorate/internal/util/slicesx"
	"github.com/quorate/quorate/tests/e2e/lab"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/tier"
)

const (
	// remoteClient is behind the gateway.
	remoteClient = "198.51.100.4"
	gateway      = "10.0.0.8"
)

// standbyFaults lists the faults with which a standby would take over the VIP, but serve no client. The health
// check passes, so the status is OK, and only the doctor finds them.
var standbyFaults = []struct {
	fault
	isNoteWithHook bool // a start hook may repair the fault
}{
	{fault{name: "listens-on-loopback", inject: func(h *host) { h.startServiceOn("127.0.0.1") }, repair: (*host).startService,
		cause: "n1 serves 10.0.0.200:8080, but n2 has no listener .* only on 127.0.0.1", fix: "on n2, .* listen on 0.0.0.0:8080"}, true},
	{fault{name: "service-port-closed", inject: closeServicePort, repair: openPort,
		cause: "from n1 to TCP port 8080 of n2 .* get no reply", fix: "allow TCP port 8080 on n2"}, false},
	{fault{name: "route-lost", inject: func(h *host) { h.shell("ip route del default") }, repair: addDefaultRoute,
		cause: "client " + remoteClient + " .* gateway " + gateway + ", but n2 has no route", fix: "add the missing route .* n2"}, true},
}

func closeServicePort(h *host) {
	h.shell("nft 'table inet firewall { chain input { type filter hook input priority 0; iif != lo tcp dport 8080 drop; }; }'")
}

func addDefaultRoute(h *host) { h.shell("ip route replace default via " + gateway) }

func TestStandbyThatWouldNotServe(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	for _, sh := range shapes {
		for _, startHook := range []string{"", "active"} {
			t.Run(fmt.Sprintf("%s/hook=%s", sh.name, startHook), func(t *testing.T) {
				t.Parallel()
				s := newSite(t, sh)
				s.startHook = startHook
				router := s.addRouter()
				s.form()
				standby := s.hosts[1]
				for _, f := range standbyFaults {
					want := finding.Warning
					if f.isNoteWithHook && startHook != "" {
						want = finding.Note
					}
					router.useService()
					f.inject(standby)
					for _, h := range s.hosts {
						s.await("doctor on "+h.Name+" finds "+f.name, func() string { return h.missedStandbyFault(f.fault, want) })
					}
					standby.wantBundleWithoutClient()
					s.awaitOK()
					f.repair(standby)
				}
				router.useService()
				s.await("doctor passes the repaired standby", standby.failedComparison)
			})
		}
	}
}

// addRouter adds the gateway of the nodes, which also has the address of the remote client.
func (s *site) addRouter() *host {
	router := s.addHost("router", 8)
	router.shell("ip address add " + remoteClient + "/32 dev lo")
	for _, h := range s.hosts {
		addDefaultRoute(h)
	}
	return router
}

// useService connects from the remote client to the VIP. The service closes the connection first, so the owner
// remembers the connection for a minute.
func (h *host) useService() {
	h.must(h.Do(func() error {
		dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(remoteClient)}, Timeout: patience}
		conn, err := dialer.Dial("tcp", "10.0.0.200:8080")
		if err != nil {
			return err
		}
		defer conn.Close()
		_, err = io.Copy(io.Discard, conn)
		return err
	}))
}

// compareStandbys runs the doctor on h. It returns the findings standby-service, and whether the doctor says
// that a standby can take over.
func (h *host) compareStandbys() (found []doctor.Finding, canTakeOver bool) {
	r := h.doctor()
	found = slicesx.Filter(r.Findings, func(f doctor.Finding) bool { return f.ID == finding.StandbyService })
	return found, slices.ContainsFunc(r.Findings, func(f doctor.Finding) bool {
		return f.ID == finding.Standby && f.Severity == finding.OK
	})
}

// missedStandbyFault returns what is wrong with the doctor's report on h while n2 has the fault, or "".
func (h *host) missedStandbyFault(f fault, want finding.Severity) string {
	found, canTakeOver := h.compareStandbys()
	switch {
	case len(found) != 1 || found[0].Node != "n2" || found[0].Severity != want:
		return fmt.Sprintf("the findings are %+v, want one %s about n2", found, want)
	case !regexp.MustCompile(f.cause).MatchString(found[0].Message), !regexp.MustCompile(f.fix).MatchString(found[0].Advice):
		return fmt.Sprintf("the finding is %+v, want a message that matches %q, and a fix that matches %q", found[0], f.cause, f.fix)
	case canTakeOver != (want == finding.Note):
		return fmt.Sprintf("doctor says that a standby can take over: %t, want the opposite with a %s", canTakeOver, want)
	}
	return ""
}

// failedComparison returns the doctor's findings on h unless they say that the service port was compared and is fine.
func (h *host) failedComparison() string {
	found, canTakeOver := h.compareStandbys()
	if len(found) == 1 && found[0].Severity == finding.OK && canTakeOver &&
		regexp.MustCompile("compared n2.* on TCP port 8080").MatchString(found[0].Message) {
		return ""
	}
	return fmt.Sprintf("the findings are %+v, and a standby can take over: %t; want a pass that names port 8080", found, canTakeOver)
}

// wantBundleWithoutClient checks that a support bundle has the comparison, but not the client's address.
func (h *host) wantBundleWithoutClient() {
	t := h.site.t
	t.Helper()
	file := filepath.Join(t.TempDir(), "bundle.tar.gz")
	h.mustRun("debug", "--output", file)
	content := must.Get(lab.RunCLI(t.Context(), "tar", "-xzOf", file))(t)
	hasFinding := bytes.Contains(content, []byte(finding.StandbyService))
	if hasClient := bytes.Contains(content, []byte(remoteClient)); hasClient || !hasFinding {
		t.Errorf("the support bundle has the client's address: %t, and the comparison: %t; want only the comparison",
			hasClient, hasFinding)
	}
}

// TestWaitForStandbyWithoutLAN cuts the standby off from the VIP's LAN, which the nodes do not use themselves.
// After the repair, the wait must not last for the hold-down.
func TestWaitForStandbyWithoutLAN(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	s := newSite(t, shapes[2])
	for i, h := range s.hosts {
		h.must(h.AttachToSecondNetwork(i + 1))
	}
	s.form()
	s.moveVIPToServiceLAN()
	standby := s.hosts[1]
	s.hosts[2].stopService() // n3 still answers on the LAN, but cannot take over
	awaitWait := func(what string, wantError bool) {
		for _, h := range s.hosts {
			s.await(what+" on "+h.Name, func() string {
				out, err := h.run("status", "--wait", "1s")
				if (err != nil) == wantError && bytes.Contains(out, []byte("n2, UNHEALTHY")) {
					return ""
				}
				return fmt.Sprintf("%s(error %v), want an unhealthy successor, and an error: %t", out, err, wantError)
			})
		}
	}
	standby.shell("tc qdisc add dev eth1 root pfifo limit 0")
	awaitWait("status --wait fails", true)
	standby.shell("tc qdisc del dev eth1 root")
	awaitWait("status --wait succeeds during the hold-down", false)
}
