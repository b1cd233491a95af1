package kubernetes

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os/exec"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/quorate/quorate/tests/e2e/lab"
	"github.com/quorate/quorate/tests/testutil/must"
)

// Ports that every node forwards to a pod at all of its addresses.
const (
	nodePort = 30080
	hostPort = 9090
)

// TestOnlyServicePortsAreOpen checks that NodePorts and hostPorts are closed at a Service's VIP.
func TestOnlyServicePortsAreOpen(t *testing.T) {
	if *programs == "" {
		t.Skip("this test needs the Kubernetes programs; run make kubernetes-test")
	}
	k := startKubeCluster(t, *programs)
	user := must.Get(k.Lab.AddHost("user", 111))(t)
	k.openNodeAndHostPorts(user)
	web := netip.MustParseAddr("10.0.0.210")
	k.createService("web", requestVIP(web, 80), "n1", "n2", "n3")
	k.expectOnlyPorts(user, web, 80)

	k.subtest("shared VIP and externalIPs", func(*testing.T) {
		k.createService("sharer", requestVIP(web, 81), "n1")
		k.createService("external", func(_, spec object) {
			spec["type"] = "ClusterIP"
			delete(spec, "loadBalancerClass")
			spec["externalIPs"] = []string{web.String()}
			spec["ports"] = []object{{"name": "http", "port": 82}}
		}, "n2")
		k.expectOnlyPorts(user, web, 80, 81, 82)
	})
	k.subtest("ICMP and outgoing connections", func(t *testing.T) {
		if err := user.Do(exec.Command("ping", "-c1", "-w5", web.String()).Run); err != nil {
			t.Errorf("ping %s: %v, want a reply", web, err)
		}
		err := k.owner(web).Host.Do(func() error {
			dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: web.AsSlice()}, Timeout: 5 * time.Second}
			conn, err := dialer.Dial("tcp", k.api.IPv4.String()+":6443")
			if err != nil {
				return err
			}
			return conn.Close()
		})
		if err != nil {
			t.Errorf("dial the API server from the VIP %s: %v, want success", web, err)
		}
	})
	k.subtest("a new VIP is closed from the start", func(*testing.T) {
		for i := range byte(3) {
			k.watchNewVIP(user, 220+i)
		}
	})
	k.subtest("a new VIP avoids a node whose controller is frozen", func(t *testing.T) {
		for i, n := range k.Nodes {
			must.Do(t, k.controllers[n].Freeze())
			if a := k.watchNewVIP(user, 230+byte(i)); k.owner(a) == n {
				t.Errorf("VIP %s is on %s, whose controller is frozen, want another node", a, n.Name)
			}
			must.Do(t, k.controllers[n].Thaw())
		}
	})
	k.subtest("restarts and a failover without the API server", func(t *testing.T) {
		must.Do(t, k.server.Kill())
		for _, n := range k.Nodes {
			must.Do(t, k.controllers[n].Kill())
			k.startController(n)
		}
		time.Sleep(2 * time.Second) // lets the controllers rewrite their tables
		k.expectOnlyPorts(user, web, 80, 81, 82)
		must.Do(t, k.owner(web).Process().Kill())
		k.until("another node holds the VIP", func() bool { return k.owner(web) != nil })
		k.expectOnlyPorts(user, web, 80, 81, 82)
	})
}

func requestVIP(a netip.Addr, port int) func(meta, spec object) {
	return func(meta, spec object) {
		meta["annotations"] = object{"quorate/address": a.String()}
		spec["ports"] = []object{{"name": "http", "port": port}}
	}
}

func dialPort(h *lab.Host, a netip.Addr, port uint16) error {
	return dialFrom(h, netip.AddrPortFrom(a, port).String())
}

// askPod sends a request to port 80 of an address, and returns the node of the pod that responds.
func askPod(h *lab.Host, a netip.Addr) (node string, err error) {
	var conn net.Conn
	doErr := h.Do(func() error {
		conn, err = net.DialTimeout("tcp", netip.AddrPortFrom(a, 80).String(), time.Second)
		return nil
	})
	if err != nil || doErr != nil {
		return "", cmp.Or(err, doErr)
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(time.Second))
	fmt.Fprint(conn, "GET / HTTP/1.0\r\n\r\n")
	response, err := io.ReadAll(conn)
	_, node, _ = strings.Cut(string(response), "\r\n\r\n")
	return node, err
}

// openNodeAndHostPorts creates a NodePort Service, and a NAT rule that stands for a hostPort.
func (k *kubeCluster) openNodeAndHostPorts(user *lab.Host) {
	k.createService("admin", func(_, spec object) {
		spec["type"] = "NodePort"
		delete(spec, "loadBalancerClass")
		spec["ports"] = []object{{"name": "http", "port": 80, "nodePort": nodePort}}
	}, "n1")
	for _, n := range k.Nodes {
		table := fmt.Sprintf("table ip hostports { chain nat { type nat hook prerouting priority dstnat; "+
			"fib daddr type local tcp dport %d dnat to %s:8080; }; }", hostPort, n.Host.IPv4)
		must.Do(k.t, n.Host.Do(exec.Command("nft", table).Run))
		k.until("the NodePort and the hostPort are open at the address of "+n.Name, func() bool {
			return dialPort(user, n.Host.IPv4, nodePort) == nil && dialPort(user, n.Host.IPv4, hostPort) == nil
		})
	}
}

// expectOnlyPorts waits until the given ports of a VIP are open, and checks that others are closed.
func (k *kubeCluster) expectOnlyPorts(user *lab.Host, a netip.Addr, open ...uint16) {
	k.t.Helper()
	for _, port := range open {
		k.until(fmt.Sprintf("port %d is open at %s", port, a), func() bool { return dialPort(user, a, port) == nil })
	}
	for _, port := range []uint16{nodePort, hostPort, 8080} {
		if err := dialPort(user, a, port); !errors.Is(err, syscall.ECONNREFUSED) {
			k.t.Errorf("dial port %d at VIP %s: %v, want connection refused", port, a, err)
		}
	}
}

// watchNewVIP creates a Service with the VIP 10.0.0.host while a client keeps dialing the hostPort
// there. The client's SYN waits for ARP, and so arrives as soon as the VIP is announced.
func (k *kubeCluster) watchNewVIP(user *lab.Host, host byte) netip.Addr {
	a := netip.AddrFrom4([4]byte{10, 0, 0, host})
	var client sync.WaitGroup
	defer client.Wait()
	ctx, stop := context.WithCancel(k.t.Context())
	defer stop()
	client.Go(func() {
		for ctx.Err() == nil {
			if dialPort(user, a, hostPort) == nil {
				k.t.Errorf("the hostPort was open at the new VIP %s, want it closed at all times", a)
				return
			}
			time.Sleep(5 * time.Millisecond)
		}
	})
	k.createService(fmt.Sprint("new", host), requestVIP(a, 80), "n1")
	k.expectOnlyPorts(user, a, 80)
	return a
}
