package kubernetes

import (
	"errors"
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/quorate/quorate/tests/e2e/lab"
	"github.com/quorate/quorate/tests/testutil/eventually"
	"github.com/quorate/quorate/tests/testutil/must"
)

// hostPortPod is the address of the pod with hostPort 80 on the node that holds the VIP.
const hostPortPod = "10.244.0.9"

// A hostPortLab has the Service web with port 80. Its only pod is on a node without the VIP.
type hostPortLab struct {
	*kubeCluster
	user            *lab.Host
	vip             netip.Addr
	holder, podNode *lab.Node
}

// TestHostPortWithSameNumber checks a Service whose VIP is on a node with a hostPort of the same
// number, in both modes of kube-proxy and with the rules of both backends of the CNI plugin
// portmap.
func TestHostPortWithSameNumber(t *testing.T) {
	if *programs == "" {
		t.Skip("this test needs the Kubernetes programs; run make kubernetes-test")
	}
	for _, mode := range []string{"nftables", "iptables"} {
		t.Run(mode, func(t *testing.T) {
			l := &hostPortLab{kubeCluster: startKubeClusterInMode(t, *programs, mode)}
			l.user = must.Get(l.Lab.AddHost("user", 111))(t)
			l.createService("web", nil) // a pod on the holder would reply like the hostPort
			l.vip = l.awaitVIP("web")
			l.holder = l.owner(l.vip)
			l.podNode = l.OtherNode(l.holder)
			l.onHolder("ip", "address", "add", hostPortPod, "dev", "lo")
			l.setPod(true)
			l.await("the Service")

			remove := l.addHostPort("iptables")
			if mode == "iptables" {
				l.subtest("the Service wins over iptables rules", func(*testing.T) { l.expectNow("the Service") })
				l.subtest("filter with portmap's iptables rules", func(*testing.T) { l.checkFilter("the Service") })
				remove()
				remove = l.addHostPort("nftables")
			}
			l.subtest("the conflict is reported", func(*testing.T) {
				l.awaitCondition("HostPortConflict", l.holder.Name, "TCP port 80", hostPortPod+":8080")
			})
			l.subtest("filter", func(*testing.T) { l.checkFilter("the hostPort") })
			remove()
			l.subtest("the condition clears", func(*testing.T) { l.awaitCondition("Answered") })
			if mode == "nftables" {
				l.subtest("a Service recovers without the controller", func(*testing.T) { l.checkRecovery() })
				l.subtest("rollback and upgrade", func(*testing.T) { l.checkRollback() })
			}
		})
	}
}

func (l *hostPortLab) onHolder(args ...string) string {
	l.t.Helper()
	var out []byte
	err := l.holder.Host.Do(func() (err error) {
		out, err = exec.Command(args[0], args[1:]...).CombinedOutput()
		return err
	})
	if err != nil {
		l.t.Fatalf("%q on %s: %v\n%s", args, l.holder.Name, err, out)
	}
	return string(out)
}

// addHostPort adds the rule that a backend of portmap writes for a hostPort.
func (l *hostPortLab) addHostPort(backend string) (remove func()) {
	if backend == "nftables" {
		l.onHolder("nft", "table ip cni_hostport { chain prerouting { type nat hook prerouting priority dstnat; "+
			"fib daddr type local tcp dport 80 dnat to "+hostPortPod+":8080; }; }")
		return func() { l.onHolder("nft", "delete table ip cni_hostport") }
	}
	iptables := func(action string) {
		l.onHolder(strings.Fields("iptables -t nat " + action + " PREROUTING -m addrtype --dst-type LOCAL " +
			"-p tcp --dport 80 -j DNAT --to-destination " + hostPortPod + ":8080")...)
	}
	iptables("-A")
	return func() { iptables("-D") }
}

func (l *hostPortLab) setPod(ready bool) {
	slice := l.endpointSlice("web")
	if ready {
		slice = l.endpointSlice("web", l.podNode.Name)
	}
	l.send("PATCH", endpoints+"/web-1", slice)
}

func (l *hostPortLab) setSourceRanges(ranges ...string) {
	l.send("PATCH", services+"/web", object{"spec": object{"loadBalancerSourceRanges": ranges}})
}

// outcome describes what happens to a request to the Service.
func (l *hostPortLab) outcome() string {
	node, err := askPod(l.user, l.vip)
	switch {
	case errors.Is(err, syscall.ECONNREFUSED):
		return "refused"
	case os.IsTimeout(err):
		return "dropped"
	case node == l.podNode.Name:
		return "the Service"
	case node == l.holder.Name:
		return "the hostPort"
	}
	return fmt.Sprintf("reply %q, error %v", node, err)
}

func (l *hostPortLab) await(outcome string) {
	l.t.Helper()
	l.until("the outcome of a request is: "+outcome, func() bool { return l.outcome() == outcome })
}

// expectNow is like await, but tolerates only timeouts, which a busy machine can cause.
func (l *hostPortLab) expectNow(want string) {
	l.t.Helper()
	var got string
	l.until("a request gets a reply", func() bool { got = l.outcome(); return got != "dropped" })
	if got != want {
		l.t.Errorf("outcome of a request = %s, want %s", got, want)
	}
}

// awaitCondition sends requests until the Service's status contains all the texts.
func (l *hostPortLab) awaitCondition(texts ...string) {
	l.t.Helper()
	var status string
	l.until("the Service's condition has the reason "+texts[0], func() bool {
		l.outcome()
		status = fmt.Sprint(l.send("GET", services+"/web", nil)["status"])
		return strings.Contains(status, texts[0])
	})
	for _, text := range texts {
		if !strings.Contains(status, text) {
			l.t.Errorf("status of the Service = %s, want it to contain %q", status, text)
		}
	}
}

// awaitProxy waits until the rules of kube-proxy on the holder contain the text. Before that, they
// still forward to the Service, and would hide a filter that does not work.
func (l *hostPortLab) awaitProxy(iptablesText, nftablesText string) {
	l.t.Helper()
	l.until("kube-proxy has updated its rules", func() bool {
		if rules := l.onHolder("iptables-save"); strings.Contains(rules, "KUBE-SERVICES") {
			return strings.Contains(rules, iptablesText)
		}
		return strings.Contains(l.onHolder("nft", "list table ip kube-proxy"), nftablesText)
	})
}

// checkFilter checks that nothing answers a client outside the source ranges, or while the Service
// has no pod. winner is what answers otherwise.
func (l *hostPortLab) checkFilter(winner string) {
	l.setSourceRanges("192.0.2.0/24")
	l.awaitProxy("192.0.2.0/24", "192.0.2.0/24")
	l.await("dropped")
	l.setSourceRanges("192.0.2.0/24", l.user.IPv4.String()+"/32")
	l.await(winner)
	l.setSourceRanges()
	l.setPod(false)
	l.awaitProxy("default/web:http has no endpoints", `"default/web:http" : goto reject-chain`)
	l.await("refused")
	l.setPod(true)
	l.await(winner)
}

func (l *hostPortLab) filterTable() string {
	return l.onHolder("nft", "list table inet quorate-services")
}

// removePod makes the pod unready, and waits until the filter refuses the port.
func (l *hostPortLab) removePod() {
	l.t.Helper()
	l.setPod(false)
	l.until("the filter refuses the port", func() bool { return strings.Contains(l.filterTable(), "expires") })
}

func (l *hostPortLab) checkRecovery() {
	l.removePod()
	must.Do(l.t, l.controllers[l.holder].Freeze())
	l.setPod(true)
	l.await("the Service")
	must.Do(l.t, l.controllers[l.holder].Thaw())

	l.removePod()
	l.stopController()
	if table := l.filterTable(); strings.Contains(table, "expires") {
		l.t.Errorf("table after the controller has exited:\n%s\nwant no refused port", table)
	}
	l.setPod(true)
	l.await("the Service")
	l.startController(l.holder)
}

func (l *hostPortLab) stopController() {
	l.t.Helper()
	must.Do(l.t, l.controllers[l.holder].Stop(eventually.Slack))
}

// checkRollback replaces the holder's controller by that of the last release, and back.
func (l *hostPortLab) checkRollback() {
	dir := l.t.TempDir()
	earlier := filepath.Join(dir, "quorate-services")
	script := `git -C "$0" archive "$3" | tar -x -C "$1" && go build -C "$1/cmd/quorate-services" -trimpath -o "$2"`
	if out, err := exec.Command("sh", "-c", script, repoRoot, dir, earlier, lastRelease).CombinedOutput(); err != nil {
		l.t.Fatalf("build quorate-services of %s: %v\n%s", lastRelease, err, out)
	}
	hasRanges := func() bool { return strings.Contains(l.filterTable(), "192.0.2.0/24") }
	l.setSourceRanges("192.0.2.0/24")
	l.until("the filter has the source ranges", hasRanges)
	l.removePod()
	must.Do(l.t, l.controllers[l.holder].Kill())
	current := l.program
	l.program = earlier
	l.startController(l.holder)
	l.setSourceRanges()
	l.setPod(true)
	l.await("the Service")
	if err := dialPort(l.user, l.vip, 8080); !errors.Is(err, syscall.ECONNREFUSED) {
		l.t.Errorf("dial port 8080 at the VIP after the rollback: %v, want connection refused", err)
	}

	l.stopController()
	l.program = current
	l.startController(l.holder)
	l.addHostPort("nftables")
	l.checkFilter("the hostPort")
}
