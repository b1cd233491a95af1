package peerlink

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/tests/testutil/eventually"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/ports"
	"github.com/quorate/quorate/tests/testutil/syncbuf"
)

// waitTimeout bounds every wait for real sockets. It is long because the machine may be busy.
const waitTimeout = eventually.Slack

type node struct {
	*Link
	t    testing.TB
	addr netip.AddrPort
	logs *syncbuf.Buffer
	stop func()
}

func (n *node) peer() Peer { return Peer{Address: n.addr} }

// serve starts a node on a loopback address.
func serve(t testing.TB, ip string, creds Credentials, id Identity, h Handlers) *node {
	t.Helper()
	n := &node{t: t, logs: &syncbuf.Buffer{}}
	l := must.Get(Listen(Config{
		Address:     netip.AddrPortFrom(netip.MustParseAddr(ip), ports.Reserve(t)),
		Credentials: creds,
		Identity:    func() Identity { return id },
		Log:         slog.New(slog.NewTextHandler(n.logs, nil)),
	}))(t)
	n.Link = l
	n.addr = l.Address()
	makePatient(t, l.Client())
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- l.Run(ctx, h) }()
	n.stop = sync.OnceFunc(func() {
		cancel()
		select {
		case err := <-ended:
			if err != nil {
				t.Errorf("Run() = %v, want nil", err)
			}
		case <-time.After(waitTimeout):
			t.Error("Run did not return after its context was cancelled")
		}
	})
	t.Cleanup(n.stop)
	return n
}

func waitFor(t testing.TB, what string, cond func() bool) {
	t.Helper()
	deadline := time.After(waitTimeout)
	tick := time.NewTicker(5 * time.Millisecond)
	defer tick.Stop()
	for !cond() {
		select {
		case <-tick.C:
		case <-deadline:
			t.Fatalf("timed out after %s waiting for %s", waitTimeout, what)
		}
	}
}

// writePEM writes the credentials that are derived from a key to PEM files.
func writePEM(t testing.TB, k Keys) TLSFiles {
	t.Helper()
	c := credentials(t, k, 1)
	ca, _, err := k[0].deriveCA()
	must.Do(t, err)
	private, err := x509.MarshalPKCS8PrivateKey(c.leaf.PrivateKey)
	must.Do(t, err)
	dir := t.TempDir()
	write := func(name, kind string, der []byte) string {
		path := filepath.Join(dir, name)
		must.Do(t, os.WriteFile(path, pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}), 0o600))
		return path
	}
	return TLSFiles{
		CA:   write("ca", "CERTIFICATE", ca.Raw),
		Cert: write("cert", "CERTIFICATE", c.leaf.Leaf.Raw),
		Key:  write("key", "PRIVATE KEY", private),
	}
}

func TestStreams(t *testing.T) {
	for _, ip := range []string{"127.0.0.1", "::1"} {
		t.Run(ip, func(t *testing.T) {
			key := parse(t, GenerateKey())
			a := serve(t, ip, credentials(t, key, 1), identity("prod", 9, 1), &fakeNode{})
			b := serve(t, ip, credentials(t, key, 2), identity("prod", 9, 2), &fakeNode{})
			raft := must.Get(a.DialRaft(t.Context(), b.addr, fsm.InstanceID{15: 2}))(t)
			checkStream(t, raft, b.RaftListener())
			gossip := must.Get(a.DialGossip(t.Context(), b.addr))(t)
			checkStream(t, gossip, b.GossipListener())
			if from := AddrOf(raft); from != b.addr {
				t.Errorf("AddrOf(Raft stream) = %s, want %s", from, b.addr)
			}
			if v := raft.(*tls.Conn).ConnectionState().Version; v != tls.VersionTLS13 {
				t.Errorf("TLS version = %#x, want TLS 1.3", v)
			}
			b.RaftListener().Close()
			if _, err := b.RaftListener().Accept(); !errors.Is(err, net.ErrClosed) {
				t.Errorf("Accept() after Close = %v, want net.ErrClosed", err)
			}
		})
	}
}

// checkStream checks that data written to out arrives on the next connection that l accepts.
func checkStream(t *testing.T, out net.Conn, l net.Listener) {
	t.Helper()
	defer out.Close()
	in := must.Get(l.Accept())(t)
	defer in.Close()
	must.Get(out.Write([]byte("ping")))(t)
	got := make([]byte, 4)
	if _, err := io.ReadFull(in, got); err != nil || string(got) != "ping" {
		t.Fatalf("read %q, %v from the accepted stream; want \"ping\"", got, err)
	}
}

func TestSocketOptions(t *testing.T) {
	key := parse(t, GenerateKey())
	a := serve(t, "127.0.0.1", credentials(t, key, 1), identity("prod", 9, 1), &fakeNode{})
	out := must.Get(a.DialRaft(t.Context(), a.addr, fsm.InstanceID{}))(t)
	defer out.Close()
	in := must.Get(a.RaftListener().Accept())(t)
	defer in.Close()
	for name, conn := range map[string]net.Conn{"dialled": out, "accepted": in} {
		if ms := userTimeout(t, conn); ms != int(deadPeerTimeout.Milliseconds()) {
			t.Errorf("%s connection: TCP_USER_TIMEOUT = %d ms, want %v", name, ms, deadPeerTimeout)
		}
		if most := maxSegment(t, conn); most > maxSegmentSize {
			t.Errorf("%s connection: TCP_MAXSEG = %d, want at most %d", name, most, maxSegmentSize)
		}
	}
}

func TestRefusalsOnBothSides(t *testing.T) {
	key := parse(t, GenerateKey())
	other := parse(t, GenerateKey())
	for _, tt := range []struct {
		name   string
		key    Keys
		id     Identity
		expect fsm.InstanceID
		want   Reason
		text   string
	}{
		{"other key", other, identity("prod", 9, 1), fsm.InstanceID{}, KeyMismatch, "key_file"},
		{"other cluster", key, identity("staging", 9, 1), fsm.InstanceID{}, ClusterNameMismatch, "staging"},
		{"other formation", key, identity("prod", 8, 1), fsm.InstanceID{}, ClusterIDMismatch, "data_dir"},
		{"other instance", key, identity("prod", 9, 1), fsm.InstanceID{15: 3}, InstanceMismatch, "00000000"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			b := serve(t, "127.0.0.1", credentials(t, key, 2), identity("prod", 9, 2), &fakeNode{})
			a := serve(t, "127.0.0.1", credentials(t, tt.key, 1), tt.id, &fakeNode{})
			const attempts = 3
			failedBefore := failedAttempts.Load()
			for range attempts {
				conn, err := a.DialRaft(t.Context(), b.addr, tt.expect)
				if conn != nil || ReasonOf(err) != tt.want || !strings.Contains(err.Error(), tt.text) {
					t.Fatalf("DialRaft() = %v, %v; want a refusal with reason %s that contains %q",
						conn, err, tt.want, tt.text)
				}
			}
			for side, n := range map[string]*node{"dialler": a, "acceptor": b} {
				expectCount(t, "refusals on the "+side, attempts, failedBefore, func() uint64 {
					// The acceptor can time out before it reads that the dialler has refused it.
					return n.Refusals()[tt.want] + n.Refusals()[HandshakeTimedOut]
				})
				waitFor(t, "the "+side+" to log the refusal", func() bool {
					return strings.Contains(n.logs.String(), "reason="+tt.want.String())
				})
				if lines := strings.Count(n.logs.String(), "reason="+tt.want.String()); lines != 1 {
					t.Errorf("the %s logged %d lines for %d refusals, want 1:\n%s", side, lines, attempts, n.logs)
				}
				if !strings.Contains(n.logs.String(), tt.text) {
					t.Errorf("log of the %s lacks %q:\n%s", side, tt.text, n.logs)
				}
			}
		})
	}
}

// With certificates from files, the dialling side may trust a peer that does not trust it.
func TestRefusedAfterOwnHandshake(t *testing.T) {
	key := parse(t, GenerateKey())
	other := parse(t, GenerateKey())
	mine := credentials(t, other, 1)
	theirs := credentials(t, key, 2)
	mine.roots = theirs.roots
	b := serve(t, "127.0.0.1", theirs, identity("prod", 9, 2), &fakeNode{})
	a := serve(t, "127.0.0.1", mine, identity("prod", 9, 1), &fakeNode{})
	_, err := a.DialRaft(t.Context(), b.addr, fsm.InstanceID{})
	var r *RefusedError
	if !errors.As(err, &r) || r.Reason != KeyMismatch || !r.ByPeer {
		t.Errorf("DialRaft() to a peer that does not trust this node = %v, want a refusal by the peer with KeyMismatch",
			err)
	}
	_, err = a.Client().Hello(t.Context(), b.peer())
	if !errors.As(err, &r) || r.Reason != KeyMismatch || !r.ByPeer {
		t.Errorf("Hello() to a peer that does not trust this node = %v, want a refusal by the peer with KeyMismatch",
			err)
	}
}

// A client without a certificate or without a supported protocol gets no further than the TLS
// handshake.
func TestUnauthenticatedPeersAreRejected(t *testing.T) {
	key := parse(t, GenerateKey())
	b := serve(t, "127.0.0.1", credentials(t, key, 2), identity("prod", 9, 2), &fakeNode{})
	trusted := credentials(t, key, 1).tlsConfig(false)
	anonymous := trusted.Clone()
	anonymous.Certificates = nil
	old := trusted.Clone()
	old.MinVersion = tls.VersionTLS12
	old.MaxVersion = tls.VersionTLS12
	for name, cfg := range map[string]*tls.Config{"no certificate": anonymous, "no protocol": trusted, "TLS 1.2": old} {
		for _, protocols := range [][]string{nil, {"h2"}, {ProtocolRaft}} {
			if name == "no protocol" && len(protocols) > 0 && protocols[0] == ProtocolRaft {
				continue
			}
			cfg = cfg.Clone()
			cfg.NextProtos = protocols
			conn, err := tls.Dial("tcp", b.addr.String(), cfg)
			if err != nil {
				continue
			}
			conn.SetDeadline(time.Now().Add(waitTimeout))
			if n, err := conn.Read(make([]byte, 1)); n > 0 || errors.Is(err, os.ErrDeadlineExceeded) {
				t.Errorf("client with %s and ALPN %v: Read() = %d, %v; want the connection closed",
					name, protocols, n, err)
			}
			conn.Close()
		}
	}
	b.stop()
	for _, l := range []net.Listener{b.RaftListener(), b.GossipListener()} {
		if conn, err := l.Accept(); err == nil {
			t.Errorf("Accept() returned the unauthenticated connection from %s, want an error", conn.RemoteAddr())
		}
	}
}

func TestListenRefuses(t *testing.T) {
	key := parse(t, GenerateKey())
	a := serve(t, "127.0.0.1", credentials(t, key, 1), identity("prod", 9, 1), &fakeNode{})
	cfg := a.cfg
	cfg.Address = a.addr
	_, err := Listen(cfg)
	if !errors.Is(err, syscall.EADDRINUSE) || !strings.Contains(err.Error(), a.addr.String()) ||
		!strings.Contains(err.Error(), "peers:") {
		t.Errorf("Listen() on a port in use = %v, want EADDRINUSE with the address and a hint about peers", err)
	}
	cfg.Address = netip.MustParseAddrPort("192.0.2.1:7950")
	if _, err := Listen(cfg); !errors.Is(err, syscall.EADDRNOTAVAIL) ||
		!strings.Contains(err.Error(), "no interface of this host has the address 192.0.2.1") {
		t.Errorf("Listen() on a non-local address = %v, want EADDRNOTAVAIL and an explanation that names the address",
			err)
	}
	cfg.Identity = func() Identity { return identity(strings.Repeat("x", 65), 0, 1) }
	if _, err := Listen(cfg); err == nil || !strings.Contains(err.Error(), "1 to 64") {
		t.Errorf("Listen() with a cluster name of 65 bytes = %v, want an error that states the range 1 to 64", err)
	}
}

// Unauthenticated clients that connect and send nothing do not block other peers, use only their
// address's quota, and are disconnected.
func TestSlowHandshakes(t *testing.T) {
	key := parse(t, GenerateKey())
	b := serve(t, "127.0.0.1", credentials(t, key, 2), identity("prod", 9, 2), &fakeNode{})
	a := serve(t, "127.0.0.1", credentials(t, key, 1), identity("prod", 9, 1), &fakeNode{})
	stranger := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, 9)}}
	var silent []net.Conn
	failedBefore := failedAttempts.Load()
	// The quota is exceeded only if the connections arrive within one handshake timeout.
	eventually.RetryStalled(t, handshakeTimeout, func() bool {
		for range maxHandshakesPerAddr + 10 {
			conn := must.Get(stranger.Dial("tcp", b.addr.String()))(t)
			t.Cleanup(func() { conn.Close() })
			silent = append(silent, conn)
		}
		waitFor(t, "idle clients to be refused or to time out", func() bool {
			return b.Refusals()[TooManyHandshakes] > 0 || int(b.Refusals()[HandshakeTimedOut]) == len(silent)
		})
		return b.Refusals()[TooManyHandshakes] > 0
	})
	waitFor(t, "a client above the quota to be refused", func() bool { return b.Refusals()[TooManyHandshakes] > 0 })
	conn, err := a.DialRaft(t.Context(), b.addr, fsm.InstanceID{15: 2})
	if err != nil {
		t.Fatalf("DialRaft() while idle clients use up their quota = %v, want nil", err)
	}
	conn.Close()
	expectCount(t, "closed connections", uint64(len(silent)), failedBefore, func() uint64 {
		r := b.Refusals()
		return r[HandshakeTimedOut] + r[TooManyHandshakes]
	})
	waitFor(t, "the idle clients to time out", func() bool {
		return b.Refusals()[HandshakeTimedOut] >= maxHandshakesPerAddr
	})
	for _, conn := range silent {
		conn.SetReadDeadline(time.Now().Add(waitTimeout))
		if _, err := conn.Read(make([]byte, 1)); err == nil || errors.Is(err, os.ErrDeadlineExceeded) {
			t.Fatalf("Read on an idle client's connection = %v, want it closed by the server", err)
		}
	}
}

// A node that completes the TLS handshake but sends no hello frame times out like any other slow
// client.
func TestSlowHello(t *testing.T) {
	key := parse(t, GenerateKey())
	b := serve(t, "127.0.0.1", credentials(t, key, 2), identity("prod", 9, 2), &fakeNode{})
	cfg := credentials(t, key, 1).tlsConfig(false, ProtocolRaft)
	attempts := 0
	conn := must.Get(retryStalled(t, func() (*tls.Conn, error) {
		attempts++
		return tls.Dial("tcp", b.addr.String(), cfg)
	}))(t)
	defer conn.Close()
	waitFor(t, "the client without a hello frame to time out", func() bool {
		return int(b.Refusals()[HandshakeTimedOut]) == attempts
	})
}

func TestDialEndsWithContext(t *testing.T) {
	silent := must.Get(net.Listen("tcp", "127.0.0.1:0"))(t)
	defer silent.Close()
	key := parse(t, GenerateKey())
	a := serve(t, "127.0.0.1", credentials(t, key, 1), identity("prod", 9, 1), &fakeNode{})
	ctx, cancel := context.WithCancel(t.Context())
	go func() {
		if conn, err := silent.Accept(); err == nil {
			defer conn.Close()
			io.ReadFull(conn, make([]byte, 5)) // the client is in its handshake now
			cancel()
			io.Copy(io.Discard, conn)
		}
	}()
	to := silent.Addr().(*net.TCPAddr).AddrPort()
	if _, err := a.DialRaft(ctx, to, fsm.InstanceID{}); !errors.Is(err, context.Canceled) {
		t.Errorf("DialRaft() cancelled during the handshake = %v, want context.Canceled", err)
	}
}
