package checkreport

import (
	"net/netip"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/quorate/quorate/internal/cli/timing"
	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/preflight"
)

// TestPlan compares the text of a plan with the expected output. Unused settings must not appear in
// it.
func TestPlan(t *testing.T) {
	links := []config.Link{
		{
			Name:      "eth0",
			Addresses: []config.LinkAddress{{Prefix: netip.MustParsePrefix("10.0.0.1/24"), Permanent: true}},
		},
	}
	cfg, err := config.Parse("a file", []byte(`cluster: prod
node: n1
address: 10.0.0.1:7950
peers: [10.0.0.1:7950, 10.0.0.2:7950, 10.0.0.3:7950]
key_file: /k
vips:
  web:
    addresses: [10.0.0.200/24, {address: 10.0.0.201/24, label: "eth0:x", noprefixroute: true, permanent: true}]
    routes: [{to: default, via: 10.0.0.254, table: 100}, {to: 192.0.2.0/24, interface: eth0}]
    rules: [{from: 10.0.0.200/32, table: 100, priority: 7}]
    placement: priority
    priority: {n1: 150, n2: 100}
    preempt: 5s
    checks: [page, proxy]
checks:
  page: {http: "http://me:secret@127.0.0.1/x?token=secret", weight: -20}
  proxy: {command: [/bin/test, secret], fall: 1}
`))
	if err != nil {
		t.Fatal(err)
	}
	_, got, _ := strings.Cut(newPlan(preflight.Result{Config: cfg, Links: links}, timing.Disks{}).Text(), "group ")
	want := `web: 10.0.0.200/24 on eth0, 10.0.0.201/24 on eth0 (label eth0:x, no prefix route, permanent); placement priority; no VRRP adverts
  health checks: page, proxy; priorities: n1 150, n2 100; fails back to a preferred node after 5 s
  route to 0.0.0.0/0 via 10.0.0.254 on eth0, table 100
  route to 192.0.2.0/24 on eth0
  rule for traffic from 10.0.0.200/32: table 100, priority 7
  announced 5 times after a takeover, then every 1 min; TCP connections are reset on a planned move
health check page: http http://me:xxxxx@127.0.0.1/x, every 1 s; fails after 3 failures in a row, passes after 2; detects a failure within 3.5 s; changes the node's priority by -20
health check proxy: command /bin/test, every 1 s; fails after 1 failure in a row, passes after 2; detects a failure within 1.5 s
`
	if d := cmp.Diff(want, got); d != "" {
		t.Errorf("the text of the plan differs (-want +got):\n%s", d)
	}
}
