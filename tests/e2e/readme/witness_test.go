package readme

import (
	"errors"
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/tests/testutil/must"
)

const witnessPage = "../../../docs/witness.md"

// TestTwoHostsAndAWitness runs the three commands of the witness guide on three hosts. The VIP must
// be served, and must survive the failure of either host or of the witness.
func TestTwoHostsAndAWitness(t *testing.T) {
	l, dist := packed(t)
	text := must.Get(os.ReadFile(witnessPage))(t)
	commands := regexp.MustCompile(`(?m)^(?:witness|first|second) host +(quorate .*?)(?: {2,}#.*)?$`).FindAllStringSubmatch(string(text), -1)
	if len(commands) != 3 {
		t.Fatalf("%s has %d commands at its beginning, want 3", witnessPage, len(commands))
	}
	var hosts []*host
	for i := range 3 {
		h := newHost(t, l, i+1, dist)
		show(t, h, "dpkg -i quorate_*_amd64.deb", h.run)
		hosts = append(hosts, h)
	}
	begun := time.Now()
	startWitness(t, hosts[2], commands[0][1])
	line := strings.TrimSpace(show(t, hosts[2], "quorate witness --line", hosts[2].run))
	out := show(t, hosts[0], strings.Replace(commands[1][1], "LINE", line, 1), hosts[0].run)
	m := invited.FindStringSubmatch(out)
	if m == nil {
		t.Fatal("it printed no line for the other host")
	}
	show(t, hosts[1], strings.Replace(commands[2][1], "LINE2", m[1], 1), hosts[1].run)
	says := func(h *host, want string) {
		t.Helper()
		until(t, want, func() error {
			out, err := h.run("quorate status")
			if !strings.Contains(out, want) {
				return fmt.Errorf("%w: %s", errors.Join(err, errors.New("status says otherwise")), out)
			}
			return nil
		})
	}
	says(hosts[0], "3 of 3 voters reachable, tolerates 1 failure")
	t.Logf("either host may fail %v after the first command", time.Since(begun).Round(time.Second))

	show(t, hosts[2], "kill -9 $(cat "+witnessPID+")", hosts[2].run)
	says(hosts[0], "2 of 3 voters reachable, no fault tolerance")
	startWitness(t, hosts[2], commands[0][1])
	says(hosts[0], "3 of 3 voters reachable, tolerates 1 failure")

	owner, other := hosts[0], hosts[1]
	if out, err := owner.run("ip -o address show | grep -w 10.0.0.200"); err != nil {
		t.Logf("n2 has the address: %s", out)
		owner, other = other, owner
	}
	show(t, owner, "kill -9 $(cat /run/quorate/quorate.pid)", owner.run)
	until(t, "the other host has the address", func() error {
		_, err := other.run("ip -o address show | grep -w 10.0.0.200")
		return err
	})
}

const witnessPID = "/run/witness.pid"

// startWitness returns when the witness has printed its line.
func startWitness(t *testing.T, h *host, line string) {
	t.Helper()
	show(t, h, fmt.Sprintf(`sh -c "echo \$\$ >%s; exec %s" >/run/witness.log 2>&1 &`, witnessPID, line), h.run)
	until(t, line, func() error {
		_, err := h.run("grep :7950/ /run/witness.log")
		return err
	})
}
