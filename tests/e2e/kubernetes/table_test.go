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

// dialFrom opens and closes a TCP connection from a host.
func dialFrom(h *lab.Host, to string) (err error) {
	doErr := h.Do(func() error {
		c, dialErr := net.DialTimeout("tcp", to, time.Second)
		err = dialErr
		if err == nil {
			err = c.Close()
		}
		return nil
	})
	return errors.Join(err, doErr)
}

const metallb = "/apis/metallb.io/v1beta1/namespaces/metallb-system"

// subtest runs do as a subtest, with k.t set to that subtest.
func (k *kubeCluster) subtest(name string, do func(*testing.T)) {
	parent := k.t
	defer func() { k.t = parent }()
	parent.Run(name, func(t *testing.T) { k.t = t; do(t) })
}

// runScenarios runs a subtest for each common use of a cluster.
func (k *kubeCluster) runScenarios(user *lab.Host, web netip.Addr) {
	k.subtest("host ports are closed at the VIP", func(t *testing.T) {
		if err := dialFrom(user, k.owner(web).Host.IPv4.String()+":10256"); err != nil {
			t.Errorf("dial kube-proxy's port 10256 at the owner's node address: %v, want success", err)
		}
		if err := dialFrom(user, web.String()+":10256"); !errors.Is(err, syscall.ECONNREFUSED) {
			t.Errorf("dial the host's port 10256 at the Service's VIP: %v, want connection refused", err)
		}
		if err := dialFrom(k.owner(web).Host, web.String()+":80"); err != nil {
			t.Errorf("dial the Service from its owner: %v, want success", err)
		}
	})
	k.subtest("requested and shared VIPs", func(t *testing.T) {
		want := func(port int) func(object, object) {
			return func(meta, spec object) {
				meta["annotations"] = object{"quorate/address": "10.0.0.240"}
				spec["ports"] = []object{{"name": "http", "port": port, "targetPort": 8080}}
			}
		}
		k.createService("shares", want(80), "n1")
		k.createService("shares-too", want(81), "n2")
		if a, b := k.awaitVIP("shares"), k.awaitVIP("shares-too"); a != b || a.String() != "10.0.0.240" {
			t.Errorf("two Services that request 10.0.0.240 got the VIPs %s and %s, want that one for both", a, b)
		}
		k.until("both Services accept connections at the shared VIP", func() bool {
			return dialFrom(user, "10.0.0.240:80") == nil && dialFrom(user, "10.0.0.240:81") == nil
		})
		k.createService("third", want(80), "n1")
		k.until("an event reports the port conflict of the third Service", func() bool {
			return strings.Contains(k.events("third"), "which also uses port 80")
		})
	})
	k.subtest("a bad request of one Service does not affect the others", func(*testing.T) {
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
		k.createService("gone", nil)
		gone := k.awaitVIP("gone")
		k.createService("typo", with("metallb.io/address-pool", "typo"))
		k.createService("taken", with("quorate/pool", "other")) // another host has the pool's first address
		k.createService("named", with("metallb.universe.tf/loadBalancerIPs", "10.0.0.249"))
		k.send("DELETE", services+"/gone", nil)
		if a, b := k.awaitVIP("taken"), k.awaitVIP("named"); a.String() != "10.0.0.252" || b.String() != "10.0.0.249" {
			k.t.Errorf("Services taken and named have the VIPs %s and %s, want 10.0.0.252 and 10.0.0.249", a, b)
		}
		k.until("no node holds the VIP of the deleted Service", func() bool { return k.owner(gone) == nil })
		k.until("events report the address conflict and the unusable pool", func() bool {
			return strings.Contains(k.events("taken"), "10.0.0.251 is") &&
				strings.Contains(k.events("typo"), "rejected by every node")
		})
		for name, want := range map[string]string{"typo": "False", "named": "True"} { // what kubectl waits for
			k.until("the condition quorate/Address of Service "+name+" is "+want, func() bool {
				got, err := k.request("GET", services+"/"+name, nil)
				return err == nil && strings.Contains(fmt.Sprint(got["status"]), "status:"+want+" type:quorate/Address")
			})
		}
	})
	k.subtest("a cordoned node hands over without failback", func(*testing.T) {
		before := k.owner(web)
		for _, cordoned := range []bool{true, false} {
			k.send("PATCH", "/api/v1/nodes/"+before.Name, object{"spec": object{"unschedulable": cordoned}})
			k.until("a node other than the cordoned owner serves the VIP", func() bool {
				n := k.owner(web)
				return n != nil && n != before && dialFrom(user, web.String()+":80") == nil
			})
		}
		k.until("the ServiceL2Status names the new owner", func() bool {
			all, err := k.request("GET",
				"/apis/metallb.io/v1beta1/namespaces/quorate/servicel2statuses?labelSelector=metallb.io/service-name=web", nil)
			return err == nil && strings.Contains(fmt.Sprint(all["items"]), "node:"+k.owner(web).Name)
		})
	})
	k.subtest("open connections survive a cordon", func(t *testing.T) {
		k.createService("talks", func(meta, spec object) {
			meta["annotations"] = object{"quorate/keep-connections": "1m"}
			spec["ports"] = []object{{"name": "echo", "port": lab.EchoPort}}
		}, "n1", "n2", "n3")
		defer k.send("DELETE", services+"/talks", nil)
		a := k.awaitVIP("talks")
		accepts := func() bool { return dialFrom(user, netip.AddrPortFrom(a, lab.EchoPort).String()) == nil }
		k.until("the echo Service accepts connections", accepts)
		streams, err := user.StartStreams([]netip.Addr{a}, 100, 1000, 50*time.Millisecond)
		must.Do(t, err)
		before := k.owner(a)
		k.send("PATCH", "/api/v1/nodes/"+before.Name, object{"spec": object{"unschedulable": true}})
		defer k.send("PATCH", "/api/v1/nodes/"+before.Name, object{"spec": object{"unschedulable": false}})
		k.until("another node serves the VIP after the cordon", func() bool {
			return k.owner(a) != nil && k.owner(a) != before && accepts()
		})
		passed := streams.BytesEchoed.Load()
		k.until("the open connections transfer more data or fail", func() bool {
			return streams.BytesEchoed.Load() > passed+100*1000*100 || streams.NumFailed() > 0
		})
		if err := streams.Close(); err != nil {
			t.Errorf("%d connections broke when the owner was cordoned, want 0: %.200v", len(streams.Errors), err)
		}
	})
	k.subtest("the VIP follows the pods with externalTrafficPolicy Local", func(t *testing.T) {
		k.createService("local", func(_, spec object) { spec["externalTrafficPolicy"] = "Local" }, "n2")
		a := k.awaitVIP("local")
		for _, node := range []string{"n2", "n3", "n1"} {
			k.send("PUT", endpoints+"/local-1", k.endpointSlice("local", node))
			took := k.until("the VIP has followed its pod to "+node, func() bool {
				n := k.owner(a)
				return n != nil && n.Name == node && dialFrom(user, a.String()+":80") == nil
			})
			t.Logf("the VIP followed its pod to %s after %v", node, took.Round(time.Millisecond))
		}
		k.send("DELETE", services+"/local", nil)
	})
	k.subtest("another quorate-services takes over from a frozen one", func(*testing.T) {
		for _, n := range k.Nodes {
			must.Do(k.t, k.controllers[n].Freeze())
			k.createService("without-"+n.Name, nil, "n1")
			took := k.until("a new Service has a VIP while quorate-services is frozen on "+n.Name, func() bool {
				return k.vipOf("without-" + n.Name).IsValid()
			})
			must.Do(k.t, k.controllers[n].Thaw())
			k.t.Logf("with quorate-services frozen on %s, a new Service got its VIP after %v",
				n.Name, took.Round(time.Millisecond))
		}
	})
	k.subtest("failover while the API server is down", func(t *testing.T) {
		must.Do(t, k.server.Kill())
		owner := k.owner(web)
		must.Do(t, owner.Process().Kill())
		must.Do(t, k.controllers[owner].Kill())
		k.until("another node serves the VIP without the API server", func() bool {
			n := k.owner(web)
			return n != nil && n != owner && dialFrom(user, web.String()+":80") == nil
		})
		must.Do(t, owner.Start())
		k.startController(owner)
		k.runAPIServer()
		k.until("the API server is back", func() bool { return k.vipOf("web") == web })
	})
	k.subtest("many Services and a rolling restart", func(t *testing.T) { k.restartWithManyServices() })
	k.subtest("random events", func(*testing.T) { k.randomEvents() })
}

// restartWithManyServices fills the pool with Services, and restarts each node. No Service's VIP
// may change, and none may fail back.
func (k *kubeCluster) restartWithManyServices() {
	const count = 36
	begun := time.Now()
	vips := map[string]netip.Addr{}
	for i := range count {
		vips[fmt.Sprint("many", i)] = netip.Addr{}
		k.createService(fmt.Sprint("many", i), nil, "n1")
	}
	for name := range vips {
		vips[name] = k.awaitVIP(name)
	}
	k.t.Logf("%d Services have VIPs %v after the first was created", count, time.Since(begun).Round(time.Millisecond))
	for _, n := range k.Nodes {
		held := len(k.heldVIPs(n))
		began := time.Now()
		must.Do(k.t, n.Process().Stop(10*time.Second))
		k.t.Logf("%s held %d VIPs, and stopped within %v", n.Name, held, time.Since(began).Round(time.Millisecond))
		must.Do(k.t, n.Start())
		must.Do(k.t, k.WaitHealthy(k.t.Context(), time.Minute))
	}
	if last := k.Nodes[len(k.Nodes)-1]; len(k.heldVIPs(last)) > 0 {
		k.t.Errorf("%s holds VIPs again after its restart, want none because nothing fails back", last.Name)
	}
	k.checkVIPs(vips)
	for name := range vips {
		k.send("DELETE", services+"/"+name, nil)
	}
}

// heldVIPs returns the addresses from the pool that a node holds.
func (k *kubeCluster) heldVIPs(n *lab.Node) (out []netip.Addr) {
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

func (k *kubeCluster) events(name string) string {
	got, err := k.request("GET", "/api/v1/namespaces/default/events?fieldSelector=involvedObject.name="+name, nil)
	if err != nil {
		return ""
	}
	return fmt.Sprint(got["items"])
}

// randomEvents creates and deletes Services while it kills quorate-services and the daemons. No
// Service's VIP may change, and no VIP may be allocated twice.
func (k *kubeCluster) randomEvents() {
	vips := map[string]netip.Addr{}
	r := rand.New(rand.NewPCG(uint64(time.Now().UnixNano()), 0))
	for i := range 20 * *rounds {
		switch n := k.Nodes[r.IntN(len(k.Nodes))]; r.IntN(6) {
		case 0:
			must.Do(k.t, k.controllers[n].Kill())
			k.startController(n)
		case 1:
			must.Do(k.t, n.Process().Kill())
			must.Do(k.t, n.Start())
		case 2:
			for name := range vips {
				k.send("DELETE", services+"/"+name, nil)
				delete(vips, name)
				break
			}
		default:
			name := fmt.Sprint("random", i)
			k.createService(name, nil, n.Name)
			vips[name] = netip.Addr{}
		}
		k.checkVIPs(vips)
	}
	k.until("all Services have VIPs", func() bool {
		k.checkVIPs(vips)
		for _, a := range vips {
			if !a.IsValid() {
				return false
			}
		}
		return true
	})
}

// checkVIPs checks that the Services have kept the VIPs recorded in vips, and that no two have the
// same one. It then records their current VIPs.
func (k *kubeCluster) checkVIPs(vips map[string]netip.Addr) {
	serviceOf := map[netip.Addr]string{}
	for name, was := range vips {
		now := k.vipOf(name)
		if was.IsValid() && now != was {
			k.t.Errorf("Service %s has the VIP %s, want its earlier VIP %s", name, now, was)
		}
		if other := serviceOf[now]; now.IsValid() && other != "" {
			k.t.Errorf("Services %s and %s both have the VIP %s, want different VIPs", name, other, now)
		}
		serviceOf[now] = name
		vips[name] = now
	}
}
