package peerlink

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"reflect"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/tests/testutil/must"
)

// A fakeNode implements Handlers. It records the requests and returns preset replies.
type fakeNode struct {
	step     RekeyStep
	failure  DaemonFailure
	hello    election.Hello
	err      error
	block    chan struct{} // Campaign blocks until this is closed or its context is done
	from     fsm.InstanceID
	promise  election.BootstrapPromise
	command  []byte
	joined   fsm.Node
	entered  chan struct{}
	campaign int
	document fsm.Document
	verdict  Validation
	ended    int // calls of Campaign that returned
}

func (f *fakeNode) Failed(_ context.Context, why DaemonFailure) error { f.failure = why; return f.err }

func (f *fakeNode) Hello(context.Context, fsm.InstanceID) (election.Hello, error) {
	return f.hello, f.err
}

func (f *fakeNode) Pledge(_ context.Context, from fsm.InstanceID, p election.BootstrapPromise) error {
	f.from = from
	f.promise = p
	return f.err
}

func (f *fakeNode) Propose(_ context.Context, from fsm.InstanceID, command []byte) (ProposeResult, error) {
	f.from = from
	f.command = command
	return ProposeResult{Index: 42}, f.err
}

func (f *fakeNode) Campaign(ctx context.Context, from fsm.InstanceID) error {
	defer func() { f.ended++ }()
	f.from = from
	f.campaign++
	if f.block != nil {
		close(f.entered)
		select {
		case <-f.block:
		case <-ctx.Done():
			for range 100_000 { // a handler that takes long to return
				runtime.Gosched()
			}
		}
	}
	return f.err
}

func (f *fakeNode) Join(_ context.Context, from fsm.InstanceID, node fsm.Node) error {
	f.from = from
	f.joined = node
	return f.err
}

func (f *fakeNode) Validate(_ context.Context, from fsm.InstanceID, d fsm.Document) (Validation, error) {
	f.from = from
	f.document = d
	return f.verdict, f.err
}

func (f *fakeNode) Doctor(_ context.Context, from fsm.InstanceID, question json.RawMessage) (json.RawMessage, error) {
	f.from = from
	f.command = question
	return question, f.err
}

func (f *fakeNode) Try(_ context.Context, from fsm.InstanceID, question json.RawMessage) (json.RawMessage, error) {
	f.from = from
	f.command = question
	return question, f.err
}

func (f *fakeNode) Rekey(_ context.Context, from fsm.InstanceID, step RekeyStep) ([]string, error) {
	f.from = from
	f.step = step
	return step.Keys.Fingerprints(), f.err
}

func pair(t *testing.T, h Handlers) (caller, callee *node) {
	t.Helper()
	key := parse(t, GenerateKey())
	callee = serve(t, "127.0.0.1", credentials(t, key, 2), identity("prod", 9, 2), h)
	return serve(t, "127.0.0.1", credentials(t, key, 1), identity("prod", 9, 1), &fakeNode{}), callee
}

func TestRPCRoundTrip(t *testing.T) {
	addr := netip.MustParseAddrPort("[2001:db8::1]:7950")
	node := fsm.Node{ID: fsm.InstanceID{15: 3}, Name: "n3", Address: addr, Role: fsm.Member}
	p := election.BootstrapPromise{
		Cluster: fsm.ClusterID{9},
		Name:    "prod",
		Former:  fsm.InstanceID{15: 1},
		Nodes:   []fsm.Node{node},
		Document: fsm.Document{Revision: 1, MaxHold: time.Second, Groups: []fsm.Group{{Name: "web",
			Addresses: []netip.Prefix{netip.MustParsePrefix("10.0.0.200/24")}, Placement: fsm.PlacementLeader}}},
	}
	// Leader is unset, because an invalid address must survive encoding.
	f := &fakeNode{hello: election.Hello{
		Cluster:   "prod",
		Node:      node,
		Peers:     []netip.AddrPort{addr},
		HasState:  true,
		Pledge:    p,
		ClusterID: fsm.ClusterID{9},
		Members:   []fsm.Node{node},
	}}
	a, b := pair(t, f)
	c := a.Client()
	got, err := c.Hello(t.Context(), b.peer())
	if err != nil || !reflect.DeepEqual(got, f.hello) {
		t.Errorf("Hello() = %+v, %v; want %+v", got, err, f.hello)
	}
	if err := c.RequestBootstrapPromise(t.Context(), b.peer(), p); err != nil || !reflect.DeepEqual(f.promise, p) {
		t.Errorf("Pledge() = %v, and the handler received %+v; want nil and %+v", err, f.promise, p)
	}
	command, err := fsm.Command{Enrol: &fsm.Enrol{Node: node}, At: time.Unix(1, 0).UTC()}.Encode()
	must.Do(t, err)
	proposed, err := c.Propose(t.Context(), b.peer(), command)
	if err != nil || proposed.Index != 42 || !bytes.Equal(f.command, command) {
		t.Errorf("Propose() = %+v, %v, and the handler received %s; want index 42 and %s",
			proposed, err, f.command, command)
	}
	if err := c.Campaign(t.Context(), Peer{b.addr, fsm.InstanceID{15: 2}}); err != nil || f.campaign != 1 {
		t.Errorf("Campaign() = %v after %d handler calls, want nil after 1", err, f.campaign)
	}
	if err := c.Join(t.Context(), b.peer(), node); err != nil || f.joined != node {
		t.Errorf("Join() = %v, and the handler received %+v; want nil and %+v", err, f.joined, node)
	}
	f.verdict = Validation{Errors: []string{"vips.web.interface: no such device"}, Warnings: []string{"b"}}
	if v, err := c.Validate(t.Context(), b.peer(), p.Document); err != nil || !reflect.DeepEqual(v, f.verdict) ||
		!reflect.DeepEqual(f.document, p.Document) {
		t.Errorf("Validate() = %+v, %v, and the handler received %+v; want %+v and %+v",
			v, err, f.document, f.verdict, p.Document)
	}
	if got, err := c.Doctor(t.Context(), b.peer(), json.RawMessage(`{"nonce":7}`)); err != nil ||
		string(bytes.TrimSpace(got)) != `{"nonce":7}` || string(f.command) != `{"nonce":7}` {
		t.Errorf("Doctor() = %s, %v, and the handler received %s; want nonce 7 in both", got, err, f.command)
	}
	if got, err := c.RunDrill(t.Context(), b.peer(), json.RawMessage(`{"nonce":8}`)); err != nil ||
		string(bytes.TrimSpace(got)) != `{"nonce":8}` || string(f.command) != `{"nonce":8}` {
		t.Errorf("Try() = %s, %v, and the handler received %s; want nonce 8 in both", got, err, f.command)
	}
	step := RekeyStep{77, Keys{NewKey(), NewKey()}, true}
	if got, err := c.Rekey(t.Context(), b.peer(), step); err != nil || !reflect.DeepEqual(f.step, step) ||
		!slices.Equal(got, step.Keys.Fingerprints()) {
		t.Errorf("Rekey() = %v, %v, and the handler received %+v; want %v and %+v",
			got, err, f.step, step.Keys.Fingerprints(), step)
	}
	if want := (fsm.InstanceID{15: 1}); f.from != want {
		t.Errorf("caller ID passed to the handler = %s, want %s", f.from, want)
	}
}

func TestErrorsCrossTheNetwork(t *testing.T) {
	f := &fakeNode{}
	a, b := pair(t, f)
	for _, c := range errorCodes {
		f.err = fmt.Errorf("assign %q: %w", "web", c.err)
		err := a.Client().Campaign(t.Context(), b.peer())
		if !errors.Is(err, c.err) || !strings.Contains(err.Error(), `assign "web": `+c.err.Error()) {
			t.Errorf("handler error with code %s reached the caller as %v, want the same sentinel and text",
				c.code, err)
		}
		for _, other := range errorCodes {
			if other.err != c.err && errors.Is(err, other.err) {
				t.Errorf("handler error with code %s also matches the sentinel of %s, want only its own",
					c.code, other.code)
			}
		}
	}
	f.err = errors.New("disk on fire")
	err := a.Client().Campaign(t.Context(), b.peer())
	var remote *RemoteError
	if !errors.As(err, &remote) || remote.Code != codeFailed || !strings.Contains(err.Error(), "disk on fire") ||
		remote.Unwrap() != nil {
		t.Errorf("handler error without a sentinel reached the caller as %v, want a RemoteError with code %q and the same text",
			err, codeFailed)
	}
}

// A process that does not listen and belongs to no cluster yet can report why its daemon is not
// running.
func TestCallerWithoutListener(t *testing.T) {
	f := &fakeNode{}
	key := parse(t, GenerateKey())
	b := serve(t, "127.0.0.1", credentials(t, key, 2), identity("prod", 9, 2), f)
	c := NewClient(Config{Address: netip.MustParseAddrPort("127.0.0.1:0"), Credentials: credentials(t, key, 7),
		Identity: func() Identity { return identity("prod", 0, 7) }, Log: slog.New(slog.DiscardHandler)})
	makePatient(t, c)
	want := DaemonFailure{Node: "n7", Error: "the port is taken"}
	if err := c.ReportFailure(t.Context(), Peer{Address: b.addr}, want); err != nil || f.failure != want {
		t.Errorf("ReportFailure() = %v, and the handler received %+v; want nil and %+v", err, f.failure, want)
	}
}

func TestCallsWithWrongIdentityAreRefused(t *testing.T) {
	key := parse(t, GenerateKey())
	f := &fakeNode{}
	b := serve(t, "127.0.0.1", credentials(t, key, 2), identity("prod", 9, 2), f)
	for _, tt := range []struct {
		name  string
		creds Credentials
		id    Identity
		to    fsm.InstanceID
		want  Reason
	}{
		{"other key", credentials(t, parse(t, GenerateKey()), 1), identity("prod", 9, 1), fsm.InstanceID{},
			KeyMismatch},
		{"other cluster", credentials(t, key, 1), identity("ünï cödé/\n", 9, 1), fsm.InstanceID{}, ClusterNameMismatch},
		{"other formation", credentials(t, key, 1), identity("prod", 8, 1), fsm.InstanceID{}, ClusterIDMismatch},
		{"other instance", credentials(t, key, 1), identity("prod", 9, 1), fsm.InstanceID{15: 7}, InstanceMismatch},
		{"certificate of another instance", credentials(t, key, 5), identity("prod", 9, 1), fsm.InstanceID{}, BadHello},
	} {
		a := serve(t, "127.0.0.1", tt.creds, tt.id, &fakeNode{})
		failedBefore := failedAttempts.Load()
		timeouts := b.Refusals()[HandshakeTimedOut]
		err := a.Client().Campaign(t.Context(), Peer{b.addr, tt.to})
		if ReasonOf(err) != tt.want {
			t.Errorf("%s: Campaign() = %v, want a refusal with reason %s", tt.name, err, tt.want)
		}
		expectCount(t, "refusals for "+tt.name, 1, failedBefore, func() uint64 {
			// The acceptor can time out before it reads that the caller has refused it.
			return b.Refusals()[tt.want] + b.Refusals()[HandshakeTimedOut] - timeouts
		})
	}
	if f.campaign != 0 {
		t.Errorf("refused calls reached the handler %d times, want 0", f.campaign)
	}
}

func TestBadRequests(t *testing.T) {
	f := &fakeNode{}
	a, b := pair(t, f)
	post := func(path, body string) (int, string) {
		r := must.Get(http.NewRequestWithContext(t.Context(), http.MethodPost, "https://"+b.addr.String()+path,
			strings.NewReader(body)))(t)
		id := a.cfg.Identity()
		r.Header.Set(headerCluster, id.Cluster)
		for _, h := range []string{headerClusterID, headerExpect} {
			r.Header.Set(h, fsm.InstanceID{}.String())
		}
		r.Header.Set(headerInstance, id.Instance.String())
		resp := must.Get(a.Client().http.Do(r))(t)
		defer resp.Body.Close()
		var buf bytes.Buffer
		buf.ReadFrom(resp.Body)
		return resp.StatusCode, buf.String()
	}
	for _, tt := range []struct {
		name, path, body string
		status           int
		code             string
	}{
		{"unknown field", pathJoin, `{"ID":"00000000000000000000000000000003","Nmae":"x"}`, 400, codeBadRequest},
		{"two values", pathCampaign, `{} {}`, 400, codeBadRequest},
		{"not JSON", pathHello, `hello`, 400, codeBadRequest},
		{"empty", pathHello, ``, 400, codeBadRequest},
		{"too long", pathPropose, `"` + strings.Repeat("x", maxBodySize) + `"`, 413, codeTooLarge},
		{"no command", pathPropose, `{}`, 400, codeBadRequest},
		{"two commands", pathPropose, `{"Lead":{},"Enrol":{}}`, 400, codeBadRequest},
		{"command with an unknown field", pathPropose, `{"Lead":{"Node":"00000000000000000000000000000003","Why":1}}`,
			400, codeBadRequest},
		{"bad id", pathPledge, `{"Cluster":"zz"}`, 400, codeBadRequest},
	} {
		status, body := post(tt.path, tt.body)
		if status != tt.status || !strings.Contains(body, `"code":"`+tt.code+`"`) ||
			!strings.Contains(body, `"error":"`) {
			t.Errorf("%s: response = %d %s, want status %d and an error with code %q",
				tt.name, status, body, tt.status, tt.code)
		}
	}
	if f.command != nil || f.campaign != 0 {
		t.Errorf("bad requests reached a handler (command %q, %d campaigns), want none to", f.command, f.campaign)
	}
	if err := a.Client().Join(t.Context(), b.peer(), fsm.Node{Name: strings.Repeat("x", maxBodySize)}); err == nil ||
		!strings.Contains(err.Error(), "the maximum is") {
		t.Errorf("Join() with an oversized request = %v, want an error that states the maximum", err)
	}
}

func TestNotFoundIsNoSentinel(t *testing.T) {
	a, b := pair(t, &fakeNode{})
	err := a.Client().call(t.Context(), b.peer(), "/peer/9/hello", time.Second, struct{}{}, &struct{}{})
	var remote *RemoteError
	if !errors.As(err, &remote) || remote.Unwrap() != nil {
		t.Errorf("call to an unknown path = %v, want a RemoteError without a sentinel", err)
	}
}

func TestStopEndsCalls(t *testing.T) {
	f := &fakeNode{block: make(chan struct{}), entered: make(chan struct{})}
	a, b := pair(t, f)
	called := make(chan error, 1)
	go func() { called <- a.Client().Campaign(t.Context(), b.peer()) }()
	<-f.entered
	b.stop()          // returns only after the handler has returned
	if f.ended != 1 { // the race detector also checks this read
		t.Error("Run returned while a handler was still running, want it to wait")
	}
	<-called
	if _, err := net.Dial("tcp", b.addr.String()); err == nil {
		t.Error("Dial() after Run has returned succeeded, want the port closed")
	}
}

func userTimeout(t *testing.T, conn net.Conn) (ms int) {
	t.Helper()
	return tcpOption(t, conn, unix.TCP_USER_TIMEOUT)
}

// maxSegment returns the maximum TCP segment size of conn.
func maxSegment(t *testing.T, conn net.Conn) int {
	t.Helper()
	return tcpOption(t, conn, unix.TCP_MAXSEG)
}

func tcpOption(t *testing.T, conn net.Conn, option int) (value int) {
	t.Helper()
	inner := conn.(interface{ NetConn() net.Conn }).NetConn().(*trackedConn).Conn.(*net.TCPConn)
	raw, err := inner.SyscallConn()
	must.Do(t, err)
	var failed error
	err = raw.Control(func(fd uintptr) {
		value, failed = unix.GetsockoptInt(int(fd), unix.IPPROTO_TCP, option)
	})
	if err = errors.Join(err, failed); err != nil {
		t.Fatal(err)
	}
	return value
}
