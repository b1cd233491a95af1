package kubernetes

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"net/netip"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/quorate/quorate/tests/e2e/lab"
	"github.com/quorate/quorate/tests/testutil/must"
)

// from connects from a host, and says what comes of it.
func from(h *lab.Host, to string) (err error) {
	doErr := h.Do(func() error {
		c, dialErr := net.DialTimeout("tcp", to, time.Second)
		if err = dialErr; err == nil {
			err = c.Close()
		}
		return nil
	})
	return errors.Join(err, doErr)
}

const metallb = "/apis/metallb.io/v1beta1/namespaces/metallb-system"

// try runs a test with a name of its own.
func (k *kube) try(name string, do func(*testing.T)) {
	whole := k.t
	defer func() { k.t = whole }()
	whole.Run(name, func(t *testing.T) { k.t = t; do(t) })
}

// table does what the users of a cluster do.
func (k *kube) table(user *lab.Host, web netip.Addr) {
	k.try("the host's own ports do not answer", func(t *testing.T) {
		if err := from(user, k.owner(web).Host.IPv4.String()+":10256"); err != nil {
			t.Errorf("kube-proxy's own port is to answer at the node's address: %v", err)
		}
		if err := from(user, web.String()+":10256"); !errors.Is(err, syscall.ECONNREFUSED) {
			t.Errorf("a port of the host at a Service's address: %v, want that it is refused", err)
		}
		if err := from(k.owner(web).Host, web.String()+":80"); err != nil {
			t.Errorf("the owner itself does not reach the Service: %v", err)
		}
	})
	k.try("addresses that are wanted and shared", func(t *testing.T) {
		want := func(port int) func(object, object) {
			return func(meta, spec object) {
				meta["annotations"] = object{"quorate/address": "10.0.0.240"}
				spec["ports"] = []object{{"name": "http", "port": port, "targetPort": 8080}}
			}
		}
		k.service("shares", want(80), "n1")
		k.service("shares-too", want(81), "n2")
		if a, b := k.given("shares"), k.given("shares-too"); a != b || a.String() != "10.0.0.240" {
			t.Errorf("%s and %s", a, b)
		}
		k.until("both answer", func() bool {
			return from(user, "10.0.0.240:80") == nil && from(user, "10.0.0.240:81") == nil
		})
		k.service("third", want(80), "n1")
		k.until("an event says why it has none", func() bool {
			return strings.Contains(k.events("third"), "which also uses port 80")
		})
	})
	k.try("what one Service asks for is no matter of the others", func(*testing.T) {
		must.Do(k.t, k.api.Do(func() error {
			return exec.Command("ip", "address", "add", "10.0.0.251/24", "dev", "eth0").Run()
		}))
		k.post(metallb+"/ipaddresspools", object{
			"apiVersion": "metallb.io/v1beta1",
			"kind":       "IPAddressPool",
			"metadata":   object{"name": "typo"},
			"spec":       object{"addresses": []string{"10.88.0.0/24"}},
		})
		k.post(metallb+"/l2advertisements", object{
			"apiVersion": "metallb.io/v1beta1",
			"kind":       "L2Advertisement",
			"metadata":   object{"name": "all"},
		})
		with := func(annotation, value string) func(object, object) {
			return func(meta, _ object) { meta["annotations"] = object{annotation: value} }
		}
		k.service("gone", nil)
		gone := k.given("gone")
		k.service("typo", with("metallb.io/address-pool", "typo"))
		k.service("taken", with("quorate/pool", "other")) // its first address is another host's
		k.service("named", with("metallb.universe.tf/loadBalancerIPs", "10.0.0.249"))
		k.send("DELETE", services+"/gone", nil)
		if a, b := k.given("taken"), k.given("named"); a.String() != "10.0.0.252" || b.String() != "10.0.0.249" {
			k.t.Errorf("%s and %s", a, b)
		}
		k.until("no node has the address of a Service that is deleted", func() bool { return k.owner(gone) == nil })
		k.until("events say what is not to be had", func() bool {
			return strings.Contains(k.events("taken"), "10.0.0.251 is") &&
				strings.Contains(k.events("typo"), "rejected by every node")
		})
		for name, want := range map[string]string{"typo": "False", "named": "True"} { // what kubectl waits for
			k.until("the condition of "+name+" is "+want, func() bool {
				got, err := k.ask("GET", services+"/"+name, nil)
				return err == nil && strings.Contains(fmt.Sprint(got["status"]), "status:"+want+" type:quorate/Address")
			})
		}
	})
	k.try("a node that is cordoned hands over, and nothing moves back", func(*testing.T) {
		before := k.owner(web)
		for _, cordoned := range []bool{true, false} {
			k.send("PATCH", "/api/v1/nodes/"+before.Name, object{"spec": object{"unschedulable": cordoned}})
			k.until("another node answers", func() bool {
				n := k.owner(web)
				return n != nil && n != before && from(user, web.String()+":80") == nil
			})
		}
		k.until("MetalLB's object names it", func() bool {
			all, err := k.ask("GET",
				"/apis/metallb.io/v1beta1/namespaces/quorate/servicel2statuses?labelSelector=metallb.io/service-name=web", nil)
			return err == nil && strings.Contains(fmt.Sprint(all["items"]), "node:"+k.owner(web).Name)
		})
	})
	k.try("open connections go on when a node is cordoned", func(t *testing.T) {
		k.service("talks", func(meta, spec object) {
			meta["annotations"] = object{"quorate/keep-connections": "1m"}
			spec["ports"] = []object{{"name": "echo", "port": lab.EchoPort}}
		}, "n1", "n2", "n3")
		defer k.send("DELETE", services+"/talks", nil)
		a := k.given("talks")
		answers := func() bool { return from(user, netip.AddrPortFrom(a, lab.EchoPort).String()) == nil }
		k.until("it answers", answers)
		talks, err := user.StartStreams([]netip.Addr{a}, 100, 1000, 50*time.Millisecond)
		must.Do(t, err)
		before := k.owner(a)
		k.send("PATCH", "/api/v1/nodes/"+before.Name, object{"spec": object{"unschedulable": true}})
		defer k.send("PATCH", "/api/v1/nodes/"+before.Name, object{"spec": object{"unschedulable": false}})
		k.until("another node answers", func() bool { return k.owner(a) != nil && k.owner(a) != before && answers() })
		passed := talks.BytesEchoed.Load()
		k.until("they go on", func() bool {
			return talks.BytesEchoed.Load() > passed+100*1000*100 || talks.NumFailed() > 0
		})
		if err := talks.Close(); err != nil {
			t.Errorf("%d are broken: %.200v", len(talks.Errors), err)
		}
	})
	k.try("a local policy goes where the pods are", func(t *testing.T) {
		k.service("local", func(_, spec object) { spec["externalTrafficPolicy"] = "Local" }, "n2")
		a := k.given("local")
		for _, node := range []string{"n2", "n3", "n1"} {
			k.send("PUT", endpoints+"/local-1", k.pods("local", node))
			took := k.until("the address is on "+node, func() bool {
				n := k.owner(a)
				return n != nil && n.Name == node && from(user, a.String()+":80") == nil
			})
			t.Logf("it follows its pod to %s after %v", node, took.Round(time.Millisecond))
		}
		k.send("DELETE", services+"/local", nil)
	})
	k.try("whichever program hangs, another one writes", func(*testing.T) {
		for _, n := range k.Nodes {
			must.Do(k.t, k.beside[n].Freeze())
			k.service("without-"+n.Name, nil, "n1")
			took := k.until("a new Service has an address", func() bool {
				return k.addressOf("without-" + n.Name).IsValid()
			})
			must.Do(k.t, k.beside[n].Thaw())
			k.t.Logf("without that of %s after %v", n.Name, took.Round(time.Millisecond))
		}
	})
	k.try("the API server is dead", func(t *testing.T) {
		must.Do(t, k.server.Kill())
		owner := k.owner(web)
		must.Do(t, owner.Process().Kill())
		must.Do(t, k.beside[owner].Kill())
		k.until("another node answers", func() bool {
			n := k.owner(web)
			return n != nil && n != owner && from(user, web.String()+":80") == nil
		})
		must.Do(t, owner.Start())
		k.startBeside(owner)
		k.serve()
		k.until("the API server is back", func() bool { return k.addressOf("web") == web })
	})
	k.try("many at once, and a rolling restart", func(t *testing.T) { k.many() })
	k.try("random events", func(*testing.T) { k.random() })
}

// many makes as many Services as the pool has room for, and stops and starts each node. No address
// changes, and none moves back.
func (k *kube) many() {
	const many = 36
	begun := time.Now()
	has := map[string]netip.Addr{}
	for i := range many {
		has[fmt.Sprint("many", i)] = netip.Addr{}
		k.service(fmt.Sprint("many", i), nil, "n1")
	}
	for name := range has {
		has[name] = k.given(name)
	}
	k.t.Logf("%d Services have addresses %v after the first was made", many, time.Since(begun).Round(time.Millisecond))
	for _, n := range k.Nodes {
		held := len(k.held(n))
		began := time.Now()
		must.Do(k.t, n.Process().Stop(10*time.Second))
		k.t.Logf("%s had %d addresses, and stopped within %v", n.Name, held, time.Since(began).Round(time.Millisecond))
		must.Do(k.t, n.Start())
		must.Do(k.t, k.WaitHealthy(k.t.Context(), time.Minute))
	}
	if last := k.Nodes[len(k.Nodes)-1]; len(k.held(last)) > 0 {
		k.t.Errorf("%s was stopped, and has addresses again that nobody moved", last.Name)
	}
	k.compare(has)
	for name := range has {
		k.send("DELETE", services+"/"+name, nil)
	}
}

// held returns the addresses of the pool that a node has.
func (k *kube) held(n *lab.Node) (out []netip.Addr) {
	all, err := n.Host.Addresses()
	must.Do(k.t, err)
	for _, a := range all {
		if ip := a.Prefix.Addr(); ip.Is4() && ip.Compare(netip.MustParseAddr("10.0.0.201")) >= 0 &&
			ip.Compare(netip.MustParseAddr("10.0.0.249")) <= 0 {
			out = append(out, ip)
		}
	}
	return out
}

func (k *kube) events(name string) string {
	got, err := k.ask("GET", "/api/v1/namespaces/default/events?fieldSelector=involvedObject.name="+name, nil)
	if err != nil {
		return ""
	}
	return fmt.Sprint(got["items"])
}

// random makes and removes Services while programs and daemons are killed. No address may change or
// be given twice.
func (k *kube) random() {
	has := map[string]netip.Addr{}
	r := rand.New(rand.NewPCG(uint64(time.Now().UnixNano()), 0))
	for i := range 20 * *rounds {
		switch n := k.Nodes[r.IntN(len(k.Nodes))]; r.IntN(6) {
		case 0:
			must.Do(k.t, k.beside[n].Kill())
			k.startBeside(n)
		case 1:
			must.Do(k.t, n.Process().Kill())
			must.Do(k.t, n.Start())
		case 2:
			for name := range has {
				k.send("DELETE", services+"/"+name, nil)
				delete(has, name)
				break
			}
		default:
			name := fmt.Sprint("random", i)
			k.service(name, nil, n.Name)
			has[name] = netip.Addr{}
		}
		k.compare(has)
	}
	k.until("all have addresses", func() bool {
		k.compare(has)
		for _, a := range has {
			if !a.IsValid() {
				return false
			}
		}
		return true
	})
}

func (k *kube) compare(has map[string]netip.Addr) {
	of := map[netip.Addr]string{}
	for name, was := range has {
		now := k.addressOf(name)
		if was.IsValid() && now != was {
			k.t.Errorf("%s had %s and has %s", name, was, now)
		}
		if other := of[now]; now.IsValid() && other != "" {
			k.t.Errorf("%s and %s have %s", name, other, now)
		}
		of[now] = name
		has[name] = now
	}
}
