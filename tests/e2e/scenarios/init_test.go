package scenarios

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/quorate/quorate/tests/e2e/lab"
	"github.com/quorate/quorate/tests/testutil/eventually"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/tier"
)

// TestInit forms a cluster of three hosts using only `quorate init` and the join token that it
// prints.
func TestInit(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	binary := must.Get(buildQuorate())(t)
	l := lab.NewForTest(t)
	var hosts []*lab.Host
	for n := 1; n <= 3; n++ {
		h := must.Get(l.AddHost(fmt.Sprintf("n%d", n), n))(t)
		hosts = append(hosts, h)
	}
	// Each host has private files at the default paths, and no systemd.
	root := func(h *lab.Host) string { return filepath.Join(l.Dir(), h.Name) }
	on := func(h *lab.Host, args ...string) (string, error) {
		const script = `for d in etc run var/lib var/log; do mkdir -p "$0/$d"; mount --bind "$0/$d" "/$d"; done; ` +
			`cd /etc; exec "$@"`
		cmd := exec.Command("unshare", append([]string{"--mount", "sh", "-ec", script, root(h), binary}, args...)...)
		var out strings.Builder
		cmd.Stdout = &out
		cmd.Stderr = &out
		err := h.Do(cmd.Start)
		if err == nil {
			err = cmd.Wait()
		}
		return out.String(), err
	}
	t.Cleanup(func() {
		for _, h := range hosts {
			text, _ := os.ReadFile(filepath.Join(root(h), "run/quorate/quorate.pid"))
			if pid, err := strconv.Atoi(strings.TrimSpace(string(text))); err == nil {
				must.Do(t, syscall.Kill(pid, syscall.SIGTERM))
				waitUntil(t, "the daemon on "+h.Name+" has exited", eventually.Slack, func() bool {
					return syscall.Kill(pid, 0) != nil
				})
			}
		}
	})
	// As on many virtual machines, the first host's default route is in a network that the other
	// hosts are not in.
	for _, args := range []string{
		"link add nat type veth peer name outside",
		"address add 10.0.2.15/24 dev nat",
		"link set outside up",
		"link set nat up",
		"route add default via 10.0.2.2",
	} {
		must.Do(t, hosts[0].Do(exec.Command("ip", strings.Fields(args)...).Run))
	}
	// After a mistake, --undo must restore the host to its previous state.
	vip := lab.VIP4.Addr().String()
	wrongPeers := hosts[1].IPv4.String() + ",10.9.9.9"
	if out, err := on(hosts[0], "init", "--node", "wrong", "--vip", vip, "--peers", wrongPeers); err != nil {
		t.Fatalf("quorate init with an unreachable peer failed: %v\n%s", err, out)
	}
	if out, err := on(hosts[0], "init", "--undo"); err != nil {
		t.Fatalf("quorate init --undo failed: %v\n%s", err, out)
	}
	for i, args := range [][]string{
		{"--node", "n1", "--vip", vip, "--peers", hosts[1].IPv4.String() + "," + hosts[2].IPv4.String()},
		{"--invite", "--config", "quorate/quorate.yaml"},
	} {
		out, err := on(hosts[0], append([]string{"init"}, args...)...)
		token := regexp.MustCompile(`quorate init --join (\S+)`).FindStringSubmatch(out)
		if err != nil || token == nil {
			t.Fatalf("quorate init %q returned %v, want success and a join token; output:\n%s", args, err, out)
		}
		if out, err := on(hosts[i+1], "init", "--node", hosts[i+1].Name, "--join", token[1]); err != nil {
			t.Fatalf("quorate init --join on %s failed: %v\n%s", hosts[i+1].Name, err, out)
		}
	}
	for _, h := range hosts {
		var st struct {
			Verdict string `json:"verdict"`
			Members []any  `json:"members"`
		}
		waitUntil(t, "the status of "+h.Name+" is ok with three members", eventually.Slack, func() bool {
			out, err := on(h, "status", "--json")
			return err == nil && json.Unmarshal([]byte(out), &st) == nil && st.Verdict == "ok" && len(st.Members) == 3
		})
	}
	const refusal = "is in cluster prod with other nodes"
	if out, err := on(hosts[0], "init", "--undo"); err == nil || !strings.Contains(out, refusal) {
		t.Errorf("quorate init --undo in a formed cluster returned %v, want a failure with %q:\n%s", err, refusal, out)
	}
	// Poll, because a node that has stalled briefly counts as missing.
	waitUntil(t, "quorate init --invite reports that all peers have joined", eventually.Slack, func() bool {
		out, err := on(hosts[0], "init", "--invite")
		return err != nil && strings.Contains(out, "have already joined")
	})
	waitUntil(t, "exactly one host has the VIP", eventually.Slack, func() bool {
		have := slices.DeleteFunc(slices.Clone(hosts), func(h *lab.Host) bool {
			return !hasAddress(t, &lab.Node{Host: h}, lab.VIP4.Addr())
		})
		return len(have) == 1 // a stalled owner keeps its fenced address until it resumes
	})
}
