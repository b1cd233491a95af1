package setup

import (
	"context"
	"crypto/ed25519"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/token/jointoken"
	"github.com/quorate/quorate/internal/token/witnesstoken"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/ports"
)

var here = []config.Link{
	{Name: "lo", Loopback: true, Addresses: []config.LinkAddress{{Prefix: netip.MustParsePrefix("127.0.0.1/8")}}},
	{Name: "eth1", Addresses: []config.LinkAddress{{Prefix: netip.MustParsePrefix("203.0.113.7/24")}}},
	{
		Name: "eth0",
		Addresses: []config.LinkAddress{
			{Prefix: netip.MustParsePrefix("10.0.0.9/16")},
			{Prefix: netip.MustParsePrefix("fd00::9/64")},
		},
	},
}

func TestFirstNodeFiles(t *testing.T) {
	good := func(change func(*Answers)) Answers {
		a := Answers{
			Cluster: "prod",
			Node:    "n1",
			Address: "10.0.0.9",
			Peers:   []string{"10.0.0.10", "10.0.0.8:7000"},
			VIPs:    []string{"10.0.0.200"},
		}
		change(&a)
		return a
	}
	for name, tc := range map[string]struct {
		answers Answers
		want    string // in the file, or in the error
		wrong   bool
	}{
		"sorted, with ports and a length": {
			answers: good(func(*Answers) {}),
			want: "address: 10.0.0.9:7950\npeers: ['10.0.0.8:7000', '10.0.0.9:7950', '10.0.0.10:7950']\nkey_file: /x/cluster.key\n" +
				"# vips, checks and hooks are cluster-wide. After editing them, run `quorate apply FILE`.\nvips:\n  web:\n    addresses: [10.0.0.200/16]\n",
		},
		"itself among the nodes": {
			answers: good(func(a *Answers) { a.Peers = append(a.Peers, "10.0.0.9") }),
			want:    "peers: ['10.0.0.8:7000', '10.0.0.9:7950', '10.0.0.10:7950']",
		},
		"groups": {
			answers: good(func(a *Answers) { a.VIPs = []string{"db=10.0.0.201/16", "10.0.0.200", "db=fd00::201"} }),
			want:    "vips:\n  db:\n    addresses: [10.0.0.201/16, 'fd00::201/64']\n  web:",
		},
		"a device": {answers: good(func(a *Answers) {
			a.VIPs = []string{"192.0.2.200/24"}
			a.Interface = "eth1"
		}), want: "interface: eth1"},
		"alone": {
			answers: good(func(a *Answers) { a.Peers = []string{NoneAnswer} }),
			want:    "peers: ['10.0.0.9:7950']",
		},
		"two nodes": {
			answers: good(func(a *Answers) { a.Peers = a.Peers[:1] }),
			want:    "--peers: two nodes cannot keep quorum",
			wrong:   true,
		},
		"nodes in one text": {
			answers: good(func(a *Answers) { a.Peers = []string{"10.0.0.8; 10.0.0.10 "} }),
			want:    "peers: ['10.0.0.8:7950', '10.0.0.9:7950', '10.0.0.10:7950']",
		},
		"a port behind IPv6": {
			answers: good(func(a *Answers) { a.Peers[0] = "fd00::1:7950" }),
			want:    "--peers: must be ADDRESS:PORT, got fd00::1:7950; use \"[fd00::1]:7950\"",
			wrong:   true,
		},
		"a length behind a node": {
			answers: good(func(a *Answers) { a.Peers[0] = "10.0.0.8/24" }),
			want:    "got 10.0.0.8/24; use 10.0.0.8:7950",
			wrong:   true,
		},
		"a name for a node": {
			answers: good(func(a *Answers) { a.Peers[0] = "n2" }),
			want:    "--peers: must be",
			wrong:   true,
		},
		"an address that is not here": {
			answers: good(func(a *Answers) { a.Address = "10.0.0.7" }),
			want:    "--address: is not an address of this host, got 10.0.0.7;",
			wrong:   true,
		},
		"a virtual address out of them": {
			answers: good(func(a *Answers) { a.VIPs = []string{"192.0.2.200/24"} }),
			want:    "set --interface to the one",
			wrong:   true,
		},
		"no length to be found": {
			answers: good(func(a *Answers) { a.VIPs = []string{"192.0.2.200"} }),
			want:    "--vip: must be an IP address with a prefix length",
			wrong:   true,
		},
		"no such device": {
			answers: good(func(a *Answers) { a.Interface = "eth7" }),
			want:    "--interface: no such interface on this host, got eth7",
			wrong:   true,
		},
		"a node's own address": {
			answers: good(func(a *Answers) { a.VIPs = []string{"10.0.0.9/16"} }),
			want:    "--",
			wrong:   true,
		},
	} {
		t.Run(name, func(t *testing.T) {
			f, err := FirstNodeFiles(tc.answers, "/x/quorate.yaml", here)
			got := fmt.Sprint(err)
			if err == nil {
				got = string(config.Render(*f.Config))
			}
			if (err != nil) != tc.wrong || !strings.Contains(got, tc.want) {
				t.Errorf("want %q, got %s", tc.want, got)
			}
		})
	}
}

// TestLocalAddrsOrder checks that the address by which the others most likely reach this host comes
// first.
func TestLocalAddrsOrder(t *testing.T) {
	for way, want := range map[string]string{"eth0": "10.0.0.9", "eth1": "203.0.113.7", "": "10.0.0.9"} {
		own := rankLocalAddrs(here, way)
		if len(own) != 3 || own[0].Address.String() != want {
			t.Errorf("with the way out by %q: %v, want %s first", way, own, want)
		}
	}
	if own := rankLocalAddrs([]config.Link{here[1], {Name: "eth1", Addresses: here[2].Addresses[1:]}},
		"eth1"); !own[0].Address.Is4() {
		t.Errorf("of a public IPv4 address and a private IPv6 one the latter comes first: %v", own)
	}
}

// TestGuessNodeAddress checks that the proposed address is the one by which the other nodes reach
// this host, even if the default route uses another device.
func TestGuessNodeAddress(t *testing.T) {
	own := rankLocalAddrs(here, "eth1")
	towards := func(a netip.Addr) netip.Addr {
		for _, l := range here[1:] {
			for _, la := range l.Addresses {
				if la.Prefix.Contains(a) {
					return la.Prefix.Addr()
				}
			}
		}
		return netip.Addr{}
	}
	for peers, want := range map[string]string{
		"":                            "203.0.113.7",
		NoneAnswer:                    "203.0.113.7",
		"10.0.0.8 10.0.0.9:7000":      "10.0.0.9:7000", // this host is in the list itself
		"10.0.0.8:7000 10.0.0.10":     "10.0.0.9",
		"[fd00::8]:7950 [fd00::a]:1":  "fd00::9",
		"n2 192.0.2.8 10.0.0.10":      "10.0.0.9", // a name does not help, nor does a host to which there is no route
		"192.0.2.8 192.0.2.10":        "203.0.113.7",
		"203.0.113.8 203.0.113.9:795": "203.0.113.7",
	} {
		if got := GuessNodeAddress(own, strings.Fields(peers), towards); got != want {
			t.Errorf("with the nodes %q: %s, want %s", peers, got, want)
		}
	}
	if got := GuessNodeAddress(nil, nil, towards); got != "" {
		t.Errorf("a host without an address has %q", got)
	}
	if got := RouteSource(netip.MustParseAddr("127.0.0.2")); got.String() != "127.0.0.1" {
		t.Errorf("the kernel sends to loopback from %s", got)
	}
}

// TestPrompt checks that an empty line accepts the proposed answer, that a wrong answer is asked
// for again at once, and that all questions must be answered.
func TestPrompt(t *testing.T) {
	host := HostNetwork{here, rankLocalAddrs(here, "eth1"), func(netip.Addr) netip.Addr {
		return netip.MustParseAddr("10.0.0.9")
	}}
	line := witnesstoken.New(netip.MustParseAddrPort("198.51.100.7:7950"), make(ed25519.PublicKey, 32),
		witnesstoken.Ticket{}).String()
	for name, tc := range map[string]struct{ typed, want, says string }{
		"three": {"\nalpha\n\n10.0.0.8, 10.0.0.10\n\n10.0.0.200\n",
			`{"prod" "alpha" "10.0.0.9" ["10.0.0.8" "10.0.0.10"] ["10.0.0.200"] "" ""}`,
			"Node address (where the other nodes reach this one; or 203.0.113.7 on eth1; or fd00::9 on eth0) [10.0.0.9]: "},
		"mistakes": {"my cluster\nprod\n\nn2\n10.0.0.8 10.0.0.10\n10.0.0.7\n\n10.0.0.300\n10.0.0.200\n",
			`{"prod" "n1" "10.0.0.9" ["10.0.0.8" "10.0.0.10"] ["10.0.0.200"] "" ""}`,
			"is not an address of this host, got 10.0.0.7"},
		"a pair": {"\n\n10.0.0.8\nline\n" + line + "\n\n10.0.0.200\n",
			`{"prod" "n1" "10.0.0.9" ["10.0.0.8"] ["10.0.0.200"] "" "` + line + `"}`,
			"two nodes need a third vote"},
		"a pair for now": {"\n\n10.0.0.8\nnone\n\n10.0.0.200\n",
			`{"prod" "n1" "10.0.0.9" ["10.0.0.8"] ["10.0.0.200"] "" ""}`, "no fault tolerance yet"},
		"a network of its own": {"\n\n" + NoneAnswer + "\n\n192.0.2.200/24\neth7\neth1\n",
			`{"prod" "n1" "203.0.113.7" ["none"] ["192.0.2.200/24"] "eth1" ""}`,
			"no such interface on this host, got eth7"},
		"the end too early": {"\n\n\n", "", ""},
	} {
		t.Run(name, func(t *testing.T) {
			a := Answers{Cluster: "prod", Node: "n1"}
			var out strings.Builder
			err := a.Prompt(strings.NewReader(tc.typed), &out, host)
			if (err != nil) != (tc.want == "") || err == nil && fmt.Sprintf("%q", a) != tc.want ||
				!strings.Contains(out.String(), tc.says) {
				t.Errorf("%v, %q\n%s", err, a, out.String())
			}
		})
	}
}

// TestWrite checks that Write writes both files or none, and never replaces one.
func TestWrite(t *testing.T) {
	path := filepath.Join(t.TempDir(), "new", "quorate.yaml")
	f := must.Get(FirstNodeFiles(Answers{
		Cluster: "prod",
		Node:    "n1",
		Address: "10.0.0.9",
		Peers:   []string{NoneAnswer},
		VIPs:    []string{"10.0.0.200"},
	}, path, here))(t)
	must.Do(t, errors.Join(CheckUninitialized(path, "/nowhere"), f.Write(path)))
	if info, err := os.Stat(f.Config.KeyFile); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("key file: %v, %v", info, err)
	}
	if err := CheckUninitialized(path, "/nowhere"); err == nil || !strings.Contains(err.Error(), "--invite") ||
		!strings.Contains(err.Error(), "--undo") {
		t.Errorf("a second time: %v", err)
	}
	must.Do(t, os.Remove(f.Config.KeyFile))
	if err := f.Write(path); err == nil {
		t.Error("the configuration was replaced")
	}
	if _, err := os.Stat(f.Config.KeyFile); err == nil {
		t.Error("a key file is left without its configuration")
	}
	if err := CheckUninitialized(path+"2", filepath.Dir(path)); err == nil ||
		!strings.Contains(err.Error(), "data of an earlier node") {
		t.Errorf("beside an earlier life: %v", err)
	}
}

// invited serves an invitation to a cluster on loopback until the test ends.
func invited(t *testing.T, valid time.Duration, says ClusterInfo) (v jointoken.Token, served chan error) {
	t.Helper()
	path := filepath.Join(t.TempDir(), "quorate.yaml")
	key := filepath.Join(filepath.Dir(path), "cluster.key")
	cfg, err := config.Parse(path,
		fmt.Appendf(nil, "cluster: prod\nnode: n1\naddress: 127.0.0.1:7950\npeers: [127.0.0.1:7950, 127.0.0.2:7950, 127.0.0.3:7950]\n"+
			"http: 127.0.0.1:9000\nlease: 1s\nkey_file: %s\nvips: {web: {addresses: [10.0.0.200/24], interface: eth0}}\n",
			key))
	if err != nil {
		t.Fatal(err)
	}
	f, err := FirstNodeFiles(Answers{
		Cluster: "x",
		Node:    "n1",
		Address: "10.0.0.9",
		Peers:   []string{NoneAnswer},
		VIPs:    []string{"10.0.0.200"},
	}, path, here)
	if err == nil {
		f.Config = cfg
		err = f.Write(path)
	}
	if err != nil {
		t.Fatal(err)
	}
	l := must.Get(net.Listen("tcp", fmt.Sprint("127.0.0.1:", ports.Reserve(t))))(t)
	v = jointoken.New(l.Addr().(*net.TCPAddr).AddrPort(), time.Now().Add(valid))
	served = make(chan error, 1)
	ask := func(context.Context, *config.Config) ClusterInfo { return says }
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan struct{})
	go func() {
		served <- (&JoinServer{Token: v, ConfigFile: path, Log: slog.New(slog.DiscardHandler),
			QueryCluster: ask}).Serve(ctx, l)
		close(done)
	}()
	t.Cleanup(func() { cancel(); <-done })
	return v, served
}

func joiner(name, address string) JoinRequest {
	return JoinRequest{
		Node:      name,
		Addresses: []netip.Addr{netip.MustParseAddr("192.0.2.1"), netip.MustParseAddr(address)},
	}
}

// TestJoin checks that each node gets the key and its own configuration, and that the join server
// stops after the last node.
func TestJoin(t *testing.T) {
	v, served := invited(t, time.Hour, ClusterInfo{})
	read, err := jointoken.Parse("quorate init --join '" + v.String() + "'\n")
	if err != nil || read != v {
		t.Fatalf("%v, %v; want %v", read, err, v)
	}
	var first Files
	keep := func(f Files) error { first = f; return nil }
	for _, tc := range []struct{ name, address, want string }{
		{"n2", "127.0.0.4", "none of this host's addresses (192.0.2.1, 127.0.0.4) is listed in peers of cluster prod (127.0.0.2:7950, 127.0.0.3:7950)"},
		{"n1", "127.0.0.2", "the name n1 is taken by the node at 127.0.0.1:7950"},
		{"n 2", "127.0.0.2", "a different version"},
	} {
		if err := Join(t.Context(), read, joiner(tc.name, tc.address), keep); err == nil ||
			!strings.Contains(err.Error(), tc.want) {
			t.Errorf("%s at %s: %v, want %q", tc.name, tc.address, err, tc.want)
		}
	}
	full := errors.New("no space left")
	if err := Join(t.Context(), read, joiner("n2", "127.0.0.2"), func(Files) error { return full }); !errors.Is(err,
		full) {
		t.Errorf("a full disk: %v", err)
	}
	must.Do(t, Join(t.Context(), read, joiner("n2", "127.0.0.2"), keep))
	if c := first.Config; c.Node != "n2" || c.Address.String() != "127.0.0.2:7950" || c.HTTP != "127.0.0.2:9000" ||
		c.Lease != time.Second || c.Role != fsm.Member {
		t.Errorf("%+v", c)
	}
	witness := joiner("n3", "127.0.0.3")
	witness.Witness = true
	if err := Join(t.Context(), read, witness, keep); err != nil || first.Config.Role != fsm.Witness ||
		len(first.Key) == 0 {
		t.Fatalf("%v, %+v", err, first.Config)
	}
	if err := <-served; err != nil {
		t.Errorf("all have joined: %v", err)
	}
	if err := Join(t.Context(), read, joiner("n4", "127.0.0.3"), keep); err == nil ||
		!strings.Contains(err.Error(), "no longer served") {
		t.Errorf("afterwards: %v", err)
	}
}

// TestJoinRunningCluster lets a node join a cluster that runs already. The node must get the groups
// in force, and not those of the file. The invitation must not wait for nodes that are members
// already.
func TestJoinRunningCluster(t *testing.T) {
	inForce, err := config.Parse("applied",
		[]byte("cluster: prod\nnode: n1\naddress: 127.0.0.1:7950\npeers: [127.0.0.1:7950]\nkey_file: /x\n"+
			"vips: {db: {addresses: [10.0.0.201/24], interface: eth0}}\n"))
	if err != nil {
		t.Fatal(err)
	}
	v, served := invited(t, time.Hour, ClusterInfo{
		Document: &inForce.Document,
		Reachable: []netip.AddrPort{netip.MustParseAddrPort("127.0.0.1:7950"),
			netip.MustParseAddrPort("127.0.0.2:7950")},
	})
	var got Files
	must.Do(t, Join(t.Context(), v, joiner("n3", "127.0.0.3"), func(f Files) error { got = f; return nil }))
	if g := got.Config.Document.Groups; len(g) != 1 || g[0].Name != "db" || got.Config.Lease != time.Second {
		t.Errorf("groups %+v, lease %s", g, got.Config.Lease)
	}
	if err := <-served; err != nil {
		t.Errorf("the only one that was missing has joined: %v", err)
	}
}

// TestJoinWithWrongSecret checks that callers without the secret learn nothing, and that the
// invitation ends after too many of them.
func TestJoinWithWrongSecret(t *testing.T) {
	v, served := invited(t, time.Hour, ClusterInfo{})
	if conn, err := tls.Dial("tcp", v.Addr.String(), &tls.Config{InsecureSkipVerify: true}); err == nil { // no certificate at all
		if _, err := conn.Read(make([]byte, 1)); err == nil {
			t.Error("a caller without a certificate is answered")
		}
		conn.Close()
	}
	for range maxAuthFailures {
		err := Join(t.Context(), jointoken.New(v.Addr, v.Expires), joiner("n2", "127.0.0.2"),
			func(Files) error { return nil })
		if err == nil || !strings.Contains(err.Error(), "does not recognize") &&
			!strings.Contains(err.Error(), "no longer served") {
			t.Errorf("with another secret: %v", err)
		}
	}
	if err := <-served; err == nil || !strings.Contains(err.Error(), "used a wrong secret") {
		t.Errorf("it ended with %v", err)
	}
}

// TestJoinDespiteIdleConnections has somebody open as many connections as there may be, and say
// nothing. Whoever was invited must be able to join.
func TestJoinDespiteIdleConnections(t *testing.T) {
	v, _ := invited(t, time.Hour, ClusterInfo{})
	for range maxUnauthenticatedConns {
		conn := must.Get(net.Dial("tcp", v.Addr.String()))(t)
		defer conn.Close()
	}
	if err := Join(t.Context(), v, joiner("n2", "127.0.0.2"), func(Files) error { return nil }); err != nil {
		t.Error(err)
	}
}

// TestExpiredJoinToken checks that somebody who uses an invitation too late is told until when it
// was valid.
func TestExpiredJoinToken(t *testing.T) {
	v, served := invited(t, 0, ClusterInfo{})
	if err := <-served; err != nil {
		t.Errorf("it ended with %v", err)
	}
	if err := Join(t.Context(), v, joiner("n2", "127.0.0.2"), nil); err == nil ||
		!strings.Contains(err.Error(), "the join token expired at") {
		t.Error(err)
	}
}
