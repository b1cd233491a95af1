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
	l := must.Get(lab.New(lab.Options{Dir: t.TempDir()}))(t)
	t.Cleanup(func() { must.Do(t, l.Close()) })
	var hosts []*lab.Host
	for n := 1; n <= 3; n++ {
		h := must.Get(l.AddHost(fmt.Sprintf("n%d", n), n))(t)
		hosts = append(hosts, h)
	}
	// Each host has its own files where the defaults are, and no systemd.
	root := func(h *lab.Host) string { return filepath.Join(l.Dir(), h.Name) }
	on := func(h *lab.Host, args ...string) (string, error) {
		cmd := exec.Command("unshare", append([]string{"--mount", "sh", "-ec",
			`for d in etc run var/lib var/log; do mkdir -p "$0/$d"; mount --bind "$0/$d" "/$d"; done; cd /etc; exec "$@"`,
			root(h), binary},
			args...)...)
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
				until(t, h.Name+" ends", eventually.Slack, func() bool { return syscall.Kill(pid, 0) != nil })
			}
		}
	})
	// Its default route is in a network that the others are not in, as with many virtual machines.
	for _, args := range []string{"link add nat type veth peer name outside", "address add 10.0.2.15/24 dev nat",
		"link set outside up", "link set nat up",
		"route add default via 10.0.2.2"} {
		must.Do(t, hosts[0].Do(exec.Command("ip", strings.Fields(args)...).Run))
	}
	// A wrong answer is taken back: after that the host is as it was.
	if out, err := on(hosts[0], "init", "--node", "wrong", "--vip", lab.VIP4.Addr().String(), "--peers",
		hosts[1].IPv4.String()+",10.9.9.9"); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	if out, err := on(hosts[0], "init", "--undo"); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	for i, args := range [][]string{
		{"--node", "n1", "--vip", lab.VIP4.Addr().String(), "--peers",
			hosts[1].IPv4.String() + "," + hosts[2].IPv4.String()},
		{"--invite", "--config", "quorate/quorate.yaml"},
	} {
		out, err := on(hosts[0], append([]string{"init"}, args...)...)
		line := regexp.MustCompile(`quorate init --join (\S+)`).FindStringSubmatch(out)
		if err != nil || line == nil {
			t.Fatalf("%v\n%s", err, out)
		}
		if out, err := on(hosts[i+1], "init", "--node", hosts[i+1].Name, "--join", line[1]); err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
	}
	for _, h := range hosts {
		var st struct {
			Verdict string `json:"verdict"`
			Members []any  `json:"members"`
		}
		until(t, h.Name+" says that all is well", eventually.Slack, func() bool {
			out, err := on(h, "status", "--json")
			return err == nil && json.Unmarshal([]byte(out), &st) == nil && st.Verdict == "ok" && len(st.Members) == 3
		})
	}
	if out, err := on(hosts[0], "init", "--undo"); err == nil ||
		!strings.Contains(out, "is in cluster prod with other nodes") {
		t.Errorf("--undo in a cluster that serves: %v\n%s", err, out)
	}
	until(t, "--invite says that there is nobody to join", eventually.Slack, func() bool { // a node that stood still is missed for a moment
		out, err := on(hosts[0], "init", "--invite")
		return err != nil && strings.Contains(out, "have already joined")
	})
	until(t, "one host has the address", eventually.Slack, func() bool {
		have := slices.DeleteFunc(slices.Clone(hosts), func(h *lab.Host) bool {
			return !holds(t, &lab.Node{Host: h}, lab.VIP4.Addr())
		})
		return len(have) == 1 // a stalled owner keeps its fenced address until it resumes
	})
}
