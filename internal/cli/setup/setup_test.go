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
	"github.com/quorate/quorate/internal/token"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/ports"
)

var testLinks = []config.Link{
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
		wantErr bool
	}{
		"sorted, with ports and a prefix length": {
			answers: good(func(*Answers) {}),
			want: "address: 10.0.0.9:7950\npeers: ['10.0.0.8:7000', '10.0.0.9:7950', '10.0.0.10:7950']\n" +
				"key_file: /x/cluster.key\n" +
				"# vips, checks and hooks are cluster-wide. After editing them, run `quorate apply FILE`.\n" +
				"vips:\n  web:\n    addresses: [10.0.0.200/16]\n",
		},
		"own address among the peers": {
			answers: good(func(a *Answers) { a.Peers = append(a.Peers, "10.0.0.9") }),
			want:    "peers: ['10.0.0.8:7000', '10.0.0.9:7950', '10.0.0.10:7950']",
		},
		"groups": {
			answers: good(func(a *Answers) { a.VIPs = []string{"db=10.0.0.201/16", "10.0.0.200", "db=fd00::201"} }),
			want:    "vips:\n  db:\n    addresses: [10.0.0.201/16, 'fd00::201/64']\n  web:",
		},
		"explicit interface": {
			answers: good(func(a *Answers) {
				a.VIPs = []string{"192.0.2.200/24"}
				a.Interface = "eth1"
			}),
			want: "interface: eth1",
		},
		"lease": {
			answers: good(func(a *Answers) { a.Lease = "2 s" }),
			want:    "\nlease: 2s\n",
		},
		"lease out of range": {
			answers: good(func(a *Answers) { a.Lease = "0s" }),
			want:    "--lease: must be 50ms to 30s",
			wantErr: true,
		},
		"lease without a unit": {
			answers: good(func(a *Answers) { a.Lease = "2" }),
			want:    "; use 2s",
			wantErr: true,
		},
		"single node": {
			answers: good(func(a *Answers) { a.Peers = []string{NoneAnswer} }),
			want:    "peers: ['10.0.0.9:7950']",
		},
		"two nodes": {
			answers: good(func(a *Answers) { a.Peers = a.Peers[:1] }),
			want:    "--peers: two nodes cannot keep quorum",
			wantErr: true,
		},
		"several peers in one value": {
			answers: good(func(a *Answers) { a.Peers = []string{"10.0.0.8; 10.0.0.10 "} }),
			want:    "peers: ['10.0.0.8:7950', '10.0.0.9:7950', '10.0.0.10:7950']",
		},
		"IPv6 peer without brackets": {
			answers: good(func(a *Answers) { a.Peers[0] = "fd00::1:7950" }),
			want:    "--peers: must be ADDRESS:PORT, got fd00::1:7950; use \"[fd00::1]:7950\"",
			wantErr: true,
		},
		"peer with a prefix length": {
			answers: good(func(a *Answers) { a.Peers[0] = "10.0.0.8/24" }),
			want:    "got 10.0.0.8/24; use 10.0.0.8:7950",
			wantErr: true,
		},
		"peer given by name": {
			answers: good(func(a *Answers) { a.Peers[0] = "n2" }),
			want:    "--peers: must be",
			wantErr: true,
		},
		"address not on this host": {
			answers: good(func(a *Answers) { a.Address = "10.0.0.7" }),
			want:    "--address: is not an address of this host, got 10.0.0.7;",
			wantErr: true,
		},
		"VIP outside the host's networks": {
			answers: good(func(a *Answers) { a.VIPs = []string{"192.0.2.200/24"} }),
			want:    "set --interface to the one",
			wantErr: true,
		},
		"prefix length cannot be inferred": {
			answers: good(func(a *Answers) { a.VIPs = []string{"192.0.2.200"} }),
			want:    "--vip: must be an IP address with a prefix length",
			wantErr: true,
		},
		"no such interface": {
			answers: good(func(a *Answers) { a.Interface = "eth7" }),
			want:    "--interface: no such interface on this host, got eth7",
			wantErr: true,
		},
		"VIP equals the node address": {
			answers: good(func(a *Answers) { a.VIPs = []string{"10.0.0.9/16"} }),
			want:    "--",
			wantErr: true,
		},
	} {
		t.Run(name, func(t *testing.T) {
			f, err := FirstNodeFiles(tc.answers, "/x/quorate.yaml", testLinks)
			got := fmt.Sprint(err)
			if err == nil {
				got = string(config.Render(*f.Config))
			}
			if (err != nil) != tc.wantErr || !strings.Contains(got, tc.want) {
				t.Errorf("FirstNodeFiles() yields\n%s\nwant it to contain %q, as an error = %t",
					got, tc.want, tc.wantErr)
			}
		})
	}
}

// TestLocalAddrsOrder checks that the address at which the other nodes most likely reach this host
// comes first.
func TestLocalAddrsOrder(t *testing.T) {
	for defaultLink, want := range map[string]string{"eth0": "10.0.0.9", "eth1": "203.0.113.7", "": "10.0.0.9"} {
		own := rankLocalAddrs(testLinks, defaultLink)
		if len(own) != 3 || own[0].Address.String() != want {
			t.Errorf("rankLocalAddrs(default route on %q) = %v, want 3 addresses with %s first", defaultLink, own, want)
		}
	}
	links := []config.Link{testLinks[1], {Name: "eth1", Addresses: testLinks[2].Addresses[1:]}}
	if own := rankLocalAddrs(links, "eth1"); !own[0].Address.Is4() {
		t.Errorf("rankLocalAddrs() = %v, want the public IPv4 address before the private IPv6 address", own)
	}
}

// TestGuessNodeAddress checks that the proposed address is the one at which the other nodes reach
// this host, even if the default route uses another interface.
func TestGuessNodeAddress(t *testing.T) {
	own := rankLocalAddrs(testLinks, "eth1")
	towards := func(a netip.Addr) netip.Addr {
		for _, l := range testLinks[1:] {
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
		"n2 192.0.2.8 10.0.0.10":      "10.0.0.9", // names and unroutable hosts are skipped
		"192.0.2.8 192.0.2.10":        "203.0.113.7",
		"203.0.113.8 203.0.113.9:795": "203.0.113.7",
	} {
		if got := GuessNodeAddress(own, strings.Fields(peers), towards); got != want {
			t.Errorf("GuessNodeAddress(peers %q) = %s, want %s", peers, got, want)
		}
	}
	if got := GuessNodeAddress(nil, nil, towards); got != "" {
		t.Errorf("GuessNodeAddress() on a host without addresses = %q, want none", got)
	}
	if got := RouteSource(netip.MustParseAddr("127.0.0.2")); got.String() != "127.0.0.1" {
		t.Errorf("RouteSource(127.0.0.2) = %s, want 127.0.0.1", got)
	}
}

// TestPrompt checks that an empty line accepts the default, that an invalid answer repeats the
// question immediately, and that all questions must be answered.
func TestPrompt(t *testing.T) {
	host := HostNetwork{testLinks, rankLocalAddrs(testLinks, "eth1"), func(netip.Addr) netip.Addr {
		return netip.MustParseAddr("10.0.0.9")
	}}
	witnessAddr := netip.MustParseAddrPort("198.51.100.7:7950")
	tok := token.NewWitness(witnessAddr, make(ed25519.PublicKey, 32), token.Ticket{}).String()
	for name, tc := range map[string]struct{ typed, want, wantOutput string }{
		"three nodes": {"\nalpha\n\n10.0.0.8, 10.0.0.10\n\n10.0.0.200\n",
			`{"prod" "alpha" "10.0.0.9" ["10.0.0.8" "10.0.0.10"] ["10.0.0.200"] "" "" "" ""}`,
			"Node address (where the other nodes reach this one; or 203.0.113.7 on eth1; or fd00::9 on eth0) [10.0.0.9]: "},
		"invalid answers": {"my cluster\nprod\n\nn2\n10.0.0.8 10.0.0.10\n10.0.0.7\n\n10.0.0.300\n10.0.0.200\n",
			`{"prod" "n1" "10.0.0.9" ["10.0.0.8" "10.0.0.10"] ["10.0.0.200"] "" "" "" ""}`,
			"is not an address of this host, got 10.0.0.7"},
		"two nodes and a witness": {"\n\n10.0.0.8\nline\n" + tok + "\n\n10.0.0.200\n",
			`{"prod" "n1" "10.0.0.9" ["10.0.0.8"] ["10.0.0.200"] "" "` + tok + `" "" ""}`,
			"two nodes need a third vote"},
		"two nodes without a witness": {"\n\n10.0.0.8\nnone\n\n10.0.0.200\n",
			`{"prod" "n1" "10.0.0.9" ["10.0.0.8"] ["10.0.0.200"] "" "" "" ""}`, "no fault tolerance yet"},
		"VIP in a separate network": {"\n\n" + NoneAnswer + "\n\n192.0.2.200/24\neth7\neth1\n",
			`{"prod" "n1" "203.0.113.7" ["none"] ["192.0.2.200/24"] "eth1" "" "" ""}`,
			"no such interface on this host, got eth7"},
		"input ends early": {"\n\n\n", "", ""},
	} {
		t.Run(name, func(t *testing.T) {
			a := Answers{Cluster: "prod", Node: "n1"}
			var out strings.Builder
			err := a.Prompt(strings.NewReader(tc.typed), &out, host)
			got := fmt.Sprintf("{%q %q %q %q %q %q %q %q %q}",
				a.Cluster, a.Node, a.Address, a.Peers, a.VIPs, a.Interface, a.Witness, a.Lease, a.SecondNetwork)
			if (err != nil) != (tc.want == "") || err == nil && got != tc.want ||
				!strings.Contains(out.String(), tc.wantOutput) {
				t.Errorf("Prompt() = %v with the answers %q and the output\n%s\n"+
					"want the answers %q (an error if empty) and output containing %q",
					err, got, out.String(), tc.want, tc.wantOutput)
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
	}, path, testLinks))(t)
	must.Do(t, errors.Join(CheckUninitialized(path, "/nowhere"), f.Write(path)))
	if info, err := os.Stat(f.Config.KeyFile); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("after Write(), Stat(key file) = %v, %v; want mode 0600", info, err)
	}
	if err := CheckUninitialized(path, "/nowhere"); err == nil || !strings.Contains(err.Error(), "--invite") ||
		!strings.Contains(err.Error(), "--undo") {
		t.Errorf("CheckUninitialized() after Write() = %v, want an error that suggests --invite and --undo", err)
	}
	must.Do(t, os.Remove(f.Config.KeyFile))
	if err := f.Write(path); err == nil {
		t.Error("Write() over an existing configuration succeeded, want an error")
	}
	if _, err := os.Stat(f.Config.KeyFile); err == nil {
		t.Error("the key file exists after a failed Write(), want it removed")
	}
	if err := CheckUninitialized(path+"2", filepath.Dir(path)); err == nil ||
		!strings.Contains(err.Error(), "data of an earlier node") {
		t.Errorf("CheckUninitialized() with a non-empty data directory = %v, want an error about data of an earlier node",
			err)
	}
}

// startJoinServer runs a join server on loopback until the test ends. It returns the join token,
// and a channel that receives the result of Serve.
func startJoinServer(t *testing.T, valid time.Duration, info ClusterInfo) (tok token.Join, served chan error) {
	t.Helper()
	path := filepath.Join(t.TempDir(), "quorate.yaml")
	key := filepath.Join(filepath.Dir(path), "cluster.key")
	text := "cluster: prod\nnode: n1\naddress: 127.0.0.1:7950\n" +
		"peers: [127.0.0.1:7950, 127.0.0.2:7950, 127.0.0.3:7950]\n" +
		"http: 127.0.0.1:9000\nlease: 1s\nkey_file: " + key + "\n" +
		"vips: {web: {addresses: [10.0.0.200/24], interface: eth0}}\n"
	cfg := must.Get(config.Parse(path, []byte(text)))(t)
	f, err := FirstNodeFiles(Answers{
		Cluster: "x",
		Node:    "n1",
		Address: "10.0.0.9",
		Peers:   []string{NoneAnswer},
		VIPs:    []string{"10.0.0.200"},
	}, path, testLinks)
	if err == nil {
		f.Config = cfg
		err = f.Write(path)
	}
	if err != nil {
		t.Fatal(err)
	}
	return serveConfig(t, path, valid, info)
}

// serveConfig is like startJoinServer, for the configuration at path.
func serveConfig(t *testing.T, path string, valid time.Duration, info ClusterInfo) (tok token.Join, served chan error) {
	t.Helper()
	l := must.Get(net.Listen("tcp", fmt.Sprint("127.0.0.1:", ports.Reserve(t))))(t)
	tok = token.NewJoin(l.Addr().(*net.TCPAddr).AddrPort(), time.Now().Add(valid))
	served = make(chan error, 1)
	server := &JoinServer{
		Token:        tok,
		ConfigFile:   path,
		Log:          slog.New(slog.DiscardHandler),
		QueryCluster: func(context.Context, *config.Config) ClusterInfo { return info },
	}
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan struct{})
	go func() {
		served <- server.Serve(ctx, l)
		close(done)
	}()
	t.Cleanup(func() { cancel(); <-done })
	return tok, served
}

func joinRequestFor(name, address string) JoinRequest {
	return JoinRequest{
		Node:      name,
		Addresses: []netip.Addr{netip.MustParseAddr("192.0.2.1"), netip.MustParseAddr(address)},
	}
}

// TestJoin checks that each node gets the key and its own configuration, and that the join server
// stops after the last node.
func TestJoin(t *testing.T) {
	v, served := startJoinServer(t, time.Hour, ClusterInfo{})
	read, err := token.ParseJoin("quorate init --join '" + v.String() + "'\n")
	if err != nil || read != v {
		t.Fatalf("Parse(join command) = %v, %v; want %v", read, err, v)
	}
	var first Files
	keep := func(f Files) error { first = f; return nil }
	for _, tc := range []struct{ name, address, want string }{
		{"n2", "127.0.0.4", "none of this host's addresses (192.0.2.1, 127.0.0.4) " +
			"is listed in peers of cluster prod (127.0.0.2:7950, 127.0.0.3:7950)"},
		{"n1", "127.0.0.2", "the name n1 is taken by the node at 127.0.0.1:7950"},
		{"n 2", "127.0.0.2", "a different version"},
	} {
		err := Join(t.Context(), read, joinRequestFor(tc.name, tc.address), keep)
		if err == nil || !strings.Contains(err.Error(), tc.want) {
			t.Errorf("Join(%s at %s) error = %v, want it to contain %q", tc.name, tc.address, err, tc.want)
		}
	}
	full := errors.New("no space left")
	err = Join(t.Context(), read, joinRequestFor("n2", "127.0.0.2"), func(Files) error { return full })
	if !errors.Is(err, full) {
		t.Errorf("Join() with a failing write = %v, want %v", err, full)
	}
	must.Do(t, Join(t.Context(), read, joinRequestFor("n2", "127.0.0.2"), keep))
	if c := first.Config; c.Node != "n2" || c.Address.String() != "127.0.0.2:7950" || c.HTTP != "127.0.0.2:9000" ||
		c.Lease != time.Second || c.Role != fsm.Member {
		t.Errorf("configuration of the joined node = %+v, want the member n2 at 127.0.0.2:7950, http 127.0.0.2:9000 and a lease of 1s",
			c)
	}
	witness := joinRequestFor("n3", "127.0.0.3")
	witness.Witness = true
	if err := Join(t.Context(), read, witness, keep); err != nil || first.Config.Role != fsm.Witness ||
		len(first.Key) == 0 {
		t.Fatalf("Join(witness) = %v with role %v and a key of %d bytes, want nil, the witness role and a key",
			err, first.Config.Role, len(first.Key))
	}
	if err := <-served; err != nil {
		t.Errorf("Serve() after all nodes joined = %v, want nil", err)
	}
	if err := Join(t.Context(), read, joinRequestFor("n4", "127.0.0.3"), keep); err == nil ||
		!strings.Contains(err.Error(), "no longer served") {
		t.Errorf("Join() after all nodes joined = %v, want an error containing \"no longer served\"", err)
	}
}

// TestJoinRunningCluster checks that a node that joins a running cluster gets the active groups,
// not those in the file, and that the join server does not wait for existing members.
func TestJoinRunningCluster(t *testing.T) {
	active, err := config.Parse("applied",
		[]byte("cluster: prod\nnode: n1\naddress: 127.0.0.1:7950\npeers: [127.0.0.1:7950]\nkey_file: /x\n"+
			"vips: {db: {addresses: [10.0.0.201/24], interface: eth0}}\n"))
	if err != nil {
		t.Fatal(err)
	}
	v, served := startJoinServer(t, time.Hour, ClusterInfo{
		Document: &active.Document,
		Reachable: []netip.AddrPort{netip.MustParseAddrPort("127.0.0.1:7950"),
			netip.MustParseAddrPort("127.0.0.2:7950")},
	})
	var got Files
	must.Do(t, Join(t.Context(), v, joinRequestFor("n3", "127.0.0.3"), func(f Files) error { got = f; return nil }))
	if g := got.Config.Document.Groups; len(g) != 1 || g[0].Name != "db" || got.Config.Lease != time.Second {
		t.Errorf("the joined node got the groups %+v and the lease %s, want only the active group db and 1s",
			g, got.Config.Lease)
	}
	if err := <-served; err != nil {
		t.Errorf("Serve() after the last missing node joined = %v, want nil", err)
	}
}

// TestJoinWithWrongSecret checks that clients without the secret learn nothing, and that the join
// server stops after too many of them.
func TestJoinWithWrongSecret(t *testing.T) {
	v, served := startJoinServer(t, time.Hour, ClusterInfo{})
	// First, a client without any certificate.
	if conn, err := tls.Dial("tcp", v.Addr.String(), &tls.Config{InsecureSkipVerify: true}); err == nil {
		if _, err := conn.Read(make([]byte, 1)); err == nil {
			t.Error("a client without a certificate received data, want the connection rejected")
		}
		conn.Close()
	}
	for range maxAuthFailures {
		err := Join(t.Context(), token.NewJoin(v.Addr, v.Expires), joinRequestFor("n2", "127.0.0.2"),
			func(Files) error { return nil })
		if err == nil || !strings.Contains(err.Error(), "does not recognize") &&
			!strings.Contains(err.Error(), "no longer served") {
			t.Errorf("Join() with a wrong secret = %v, want \"does not recognize\" or \"no longer served\"", err)
		}
	}
	if err := <-served; err == nil || !strings.Contains(err.Error(), "used a wrong secret") {
		t.Errorf("Serve() after too many wrong secrets = %v, want an error containing \"used a wrong secret\"", err)
	}
}

// TestJoinDespiteIdleConnections checks that a node with the token can join while the maximum
// number of unauthenticated connections are open and idle.
func TestJoinDespiteIdleConnections(t *testing.T) {
	v, _ := startJoinServer(t, time.Hour, ClusterInfo{})
	for range maxUnauthenticatedConns {
		conn := must.Get(net.Dial("tcp", v.Addr.String()))(t)
		defer conn.Close()
	}
	if err := Join(t.Context(), v, joinRequestFor("n2", "127.0.0.2"), func(Files) error { return nil }); err != nil {
		t.Errorf("Join() while idle connections fill the limit = %v, want nil", err)
	}
}

// TestExpiredJoinToken checks that the error for an expired join token says when it expired.
func TestExpiredJoinToken(t *testing.T) {
	v, served := startJoinServer(t, 0, ClusterInfo{})
	if err := <-served; err != nil {
		t.Errorf("Serve() with an expired token = %v, want nil", err)
	}
	if err := Join(t.Context(), v, joinRequestFor("n2", "127.0.0.2"), nil); err == nil ||
		!strings.Contains(err.Error(), "the join token expired at") {
		t.Errorf("Join() with an expired token = %v, want an error that says when it expired", err)
	}
}

// TestJoinerGetsSettings checks that a joining node gets the first node's second network and lease,
// and the maximum lease with which the nodes form the cluster.
func TestJoinerGetsSettings(t *testing.T) {
	file := filepath.Join(t.TempDir(), "quorate.yaml")
	first := must.Get(FirstNodeFiles(Answers{
		Cluster:       "prod",
		Node:          "n1",
		Address:       "10.0.0.9",
		Peers:         []string{"10.0.0.8", "10.0.0.10"},
		VIPs:          []string{"10.0.0.200"},
		Lease:         "2s",
		SecondNetwork: "10.1.0.0/24",
	}, file, testLinks))(t)
	must.Do(t, first.Write(file))
	got := joinerConfig(t, file)
	if want := first.Config.Document.MaxHold; got.Lease != 2*time.Second || got.Document.MaxHold != want {
		t.Errorf("the joining node has lease %s and MaxHold %s, want 2s and %s", got.Lease, got.Document.MaxHold, want)
	}
	if want := "10.1.0.0/24"; got.SecondNetwork.String() != want {
		t.Errorf("the joining node has the second network %v, want %s", got.SecondNetwork, want)
	}
}
