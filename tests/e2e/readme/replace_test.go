package readme

import (
	"fmt"
	"strings"
	"testing"

	"github.com/quorate/quorate/tests/testutil/must"
)

// TestReplaceHostOfImportedPair replaces n2 by a host with another name and address. The import has written
// both into the configuration, as a priority and as a unicast peer.
func TestReplaceHostOfImportedPair(t *testing.T) {
	const haproxyConf = "/etc/haproxy/haproxy.cfg"
	s := newSite(t, 4)
	s.install(t)
	s.preparePair(t, "true")
	s.writeKeepalivedConfs(t, func(n int) string {
		unicast := fmt.Sprintf("nopreempt\n\tunicast_src_ip 10.0.0.%d\n\tunicast_peer {\n\t\t10.0.0.%d\n\t}", n, 3-n)
		return strings.Replace(pairKeepalivedConf(n), "nopreempt", unicast, 1)
	})
	s.migratePair(t)
	s.hosts["n4"].writeFile(t, haproxyConf, must.Get(s.hosts["n1"].run("cat "+haproxyConf))(t))
	s.run(t, "n4", "systemctl restart haproxy")
	s.makeOwner(t, "n1")
	s.destroy(t, "n2")

	// The manual calls both the old host and the new one n3.
	names := strings.NewReplacer("n3", "n2", "10.0.0.3", "10.0.0.2")
	for _, st := range readSteps(t, "nodes.md", "Replace a node") {
		if st.host == "n3" {
			st.host = "n4"
		}
		st.command = names.Replace(st.command)
		st.output = names.Replace(st.output)
		if st.command == "quorate init --invite" { // step 4 comes before it
			s.run(t, "n1", `sed -i 's/\bn2\b/n4/g; s/10\.0\.0\.2\b/10.0.0.4/g' `+configFile)
			s.run(t, "n1", "systemctl reload quorate && quorate apply "+configFile)
			// n4 is the only name in the priorities that no node has.
			st.output = strings.Replace(st.output, "--join -", "--join - --node n4", 1)
		}
		must.Do(t, s.perform(t, st, patientLimits, promise{}))
	}
	s.run(t, "n1", "quorate status --wait 2m")
	s.makeOwner(t, "n4")
}
