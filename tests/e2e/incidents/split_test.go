package incidents

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/tier"
)

// uplinkGroup belongs together with web, and has a health check of its own.
const uplinkGroup = `  uplink: {tcp: "127.0.0.1:8081", interval: 2s, timeout: 1500ms, fall: 2}
vips:
  wan:
    addresses: [10.0.0.201/24]
    placement: priority
    priority: {n1: 150, n2: 120}
    checks: [uplink]
    together: [web]
`

// TestSplitGroups lets the health check of one group fail on n2, and then that of the other on n1.
func TestSplitGroups(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	s := newSite(t, shapes[0])
	s.form()
	n1, n2 := s.hosts[0], s.hosts[1]
	onN1 := must.Get(n1.AcceptTCP("127.0.0.1:8081"))(t)
	t.Cleanup(func() { n1.must(onN1.Close()) })
	for _, h := range s.hosts {
		text := string(must.Get(os.ReadFile(h.path("quorate.yaml")))(t))
		h.must(os.WriteFile(h.path("quorate.yaml"), []byte(strings.Replace(text, "vips:\n", uplinkGroup, 1)), 0o644))
	}
	onN2 := must.Get(n2.AcceptTCP("127.0.0.1:8081"))(t)
	n1.mustRun("apply", n1.path("quorate.yaml"))
	s.awaitOK()

	n2.must(onN2.Close())
	s.await("n2 is known to be ineligible for wan", func() string {
		if r := n1.status(); r.Verdict == "ok" {
			return "the verdict on n1 is ok"
		}
		return ""
	})
	n1.stopService()
	if *update {
		time.Sleep(settleTime)
	}
	s.wantTranscript(filepath.Join("testdata", s.name, "split-groups.txt"))
	s.await("doctor reports the split", func() string {
		out, _ := n2.run("doctor") // the exit code reflects the verdict
		if strings.Contains(string(out), "groups that belong together are split") {
			return ""
		}
		return "the output is:\n" + string(out)
	})

	n1.startService()
	s.await("the repair of one node reunites the groups", func() string {
		for _, v := range n2.status().VIPs {
			if v.Owner != n1.Name || v.SplitSet != "" {
				return fmt.Sprintf("n2 reports the group %+v", v)
			}
		}
		return ""
	})
}
