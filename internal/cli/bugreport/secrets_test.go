package bugreport

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/api"
	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/doctor"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/termui"
	"github.com/quorate/quorate/internal/token"
	"github.com/quorate/quorate/tests/testutil/background"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/secretscan"
	"github.com/quorate/quorate/vrrpcompat"
)

// A planter stores a distinct secret in every field that can hold one, and records the secrets.
type planter struct {
	secrets []string
	planted map[string]bool // the fields that received a secret, as TYPE.FIELD
}

func (p *planter) next() string {
	p.secrets = append(p.secrets, fmt.Sprintf("s3cr%04d", len(p.secrets)))
	return p.secrets[len(p.secrets)-1]
}

// plant stores secrets in the secret fields of v, recursively.
func (p *planter) plant(v reflect.Value) {
	switch v.Kind() {
	case reflect.Pointer:
		if !v.IsNil() {
			p.plant(v.Elem())
		}
	case reflect.Slice:
		for i := range v.Len() {
			p.plant(v.Index(i))
		}
	case reflect.Struct:
		for i := range v.NumField() {
			f := v.Type().Field(i)
			if !f.IsExported() {
				continue
			}
			tag := f.Tag.Get("secret")
			if tag == "" {
				p.plant(v.Field(i))
				continue
			}
			if v.Field(i).IsZero() && tag != "all" {
				continue // the field belongs to another kind of check
			}
			p.planted[v.Type().String()+"."+f.Name] = true
			switch at := v.Field(i).Addr().Interface().(type) {
			case *string:
				*at = p.next()
				if tag == "url" {
					*at = fmt.Sprintf("http://%s:%s@127.0.0.1/%s?token=%s", *at, p.next(), p.next(), p.next())
				}
			case *[]string:
				*at = append(*at, p.next(), "--token="+p.next())
			case *[8]byte:
				copy(at[:], p.next())
			case *token.Witness:
				_, tok, _ := strings.Cut(at.String(), "/")
				p.secrets = append(p.secrets, tok)
			default:
				panic(fmt.Sprintf("cannot plant a secret in %s.%s: unsupported type", v.Type(), f.Name))
			}
		}
	}
}

// A stubAgent is a daemon with a fixed state.
type stubAgent struct {
	api.Agent
	state *fsm.State
}

func (a stubAgent) Status(context.Context) (nodestatus.Status, error) {
	return nodestatus.Status{
		Node:     "n1",
		Cluster:  "prod",
		State:    "running",
		Problems: []string{"check page: " + a.state.Document.Checks[0].HTTP.URL},
	}, nil
}
func (stubAgent) VRRP(context.Context) (api.VRRP, error) { return api.VRRP{Node: "n1"}, nil }
func (a stubAgent) Snapshot(context.Context) (api.Snapshot, error) {
	return api.TakeSnapshot(a.state, "n1", time.Unix(1_800_000_000, 0))
}
func (a stubAgent) Doctor(context.Context, api.DoctorRequest) (doctor.Report, error) {
	st, _ := a.Status(context.Background())
	return doctor.Report{Node: "n1", Daemon: true, Answers: []doctor.Reply{
		{Name: "n1", Facts: &doctor.Facts{Name: "n1", Status: &st}},
		{Name: "n2", Problem: "connection refused"},
	}}, nil
}

// TestNoSecrets plants a secret in every field of the configuration, the state and the events that
// can hold one. It then builds a report and searches all of its files for the secrets.
func TestNoSecrets(t *testing.T) {
	cfg := must.Get(config.Load("testdata/all.yaml"))(t)
	p := &planter{planted: map[string]bool{}}
	p.plant(reflect.ValueOf(cfg).Elem())
	dir := t.TempDir()
	cfg.KeyFile = filepath.Join(dir, "cluster.key")
	cfg.Socket = filepath.Join(dir, "s")
	cfg.TLS = &config.TLSFiles{
		CA:   filepath.Join(dir, "ca.pem"),
		Cert: filepath.Join(dir, "n1.pem"),
		Key:  filepath.Join(dir, "n1.key"),
	}
	for _, file := range []string{cfg.KeyFile, cfg.TLS.CA, cfg.TLS.Cert, cfg.TLS.Key} {
		must.Do(t, os.WriteFile(file, []byte(p.next()), 0o600))
	}
	file := filepath.Join(dir, "quorate.yaml")
	must.Do(t, os.WriteFile(file, append([]byte("# "+p.next()+"\n"), config.Render(*cfg)...), 0o600))
	if _, err := config.Load(file); err != nil {
		t.Fatalf("loading the configuration with planted secrets: %v", err)
	}

	state := &fsm.State{
		Level:     fsm.Level,
		Cluster:   fsm.ClusterID{1},
		Index:     7,
		Document:  clone(t, cfg.Document),
		Revisions: []fsm.Revision{{Revision: 1, Document: clone(t, cfg.Document)}},
	}
	p.plant(reflect.ValueOf(state).Elem()) // these secrets are different from those in the file
	advert := core.AdvertReceived{
		Group:  "web",
		Link:   "eth0",
		From:   netip.MustParseAddr("10.0.0.9"),
		Advert: vrrpcompat.Advert{Auth: vrrpcompat.Auth{Type: vrrpcompat.AuthSimple}},
	}
	p.plant(reflect.ValueOf(&advert).Elem())
	for _, name := range append(secretscan.Fields(reflect.TypeOf(cfg)), secretscan.Fields(reflect.TypeOf(advert))...) {
		if !p.planted[name] {
			t.Errorf("%s can hold a secret, but none was planted in it; set the field in testdata/all.yaml", name)
		}
	}

	node := agent.New(agent.Config{
		Core: core.Config{
			Self:          fsm.Node{ID: fsm.InstanceID{1}, Name: "n1"},
			Lease:         time.Second,
			RenewInterval: time.Second / 3,
		},
		Now:          func() election.Instant { return election.Instant(time.Hour) },
		Fence:        agent.Nop{},
		Host:         agent.Nop{},
		VRRP:         agent.Nop{},
		EventLogSize: 100,
		Log:          slog.New(slog.DiscardHandler),
	})
	for _, ev := range []core.Event{
		core.Applied{State: state},
		advert,
		core.Proposed{Command: fsm.Command{Replace: &fsm.Replace{Document: state.Document}}},
		core.CheckResult{Check: "page", Reason: "GET " + state.Document.Checks[0].HTTP.URL + ": refused"},
	} {
		node.Post(ev)
		node.RunOnce(false)
	}
	s, err := api.Listen(cfg.Socket, stubAgent{state: state}, api.Options{
		Version:   "1",
		Log:       slog.New(slog.DiscardHandler),
		CoreTrace: node.EventLog,
	})
	must.Do(t, err)
	defer background.Run(t, s.Run)()
	client := api.NewClient(cfg.Socket, "1")
	defer client.Close()

	r := Gather(t.Context(), Source{
		Client:       client,
		Socket:       cfg.Socket,
		ConfigFile:   file,
		Version:      "1",
		RenderStatus: func(p *termui.Page, st nodestatus.Status) { fmt.Fprintln(p, st.Problems) },
	})
	files := secretscan.ExtractBundle(t, r.Archive)
	for _, name := range []string{"README.txt", "status.txt", "status.json", "nodes.json", "config.yaml",
		"document.yaml", "state.json", "events.txt", "stacks.txt", "host.txt"} {
		if len(files[name]) == 0 {
			t.Errorf("%s is missing from the archive or empty; the report lists as missing: %v", name, r.Missing)
		}
	}
	if !strings.Contains(string(files["README.txt"]), "n2 did not respond: connection refused") {
		t.Errorf("README.txt does not name the unreachable node n2:\n%s", files["README.txt"])
	}
	for name, text := range files {
		for _, secret := range p.secrets {
			if form := secretscan.Find(text, secret); form != "" {
				t.Errorf("%s in the archive leaks the secret %s, encoded as %s", name, secret, form)
			}
		}
	}
	if text := string(files["events.txt"]); !strings.Contains(text, " AdvertReceived Group=web ") ||
		!strings.Contains(text, " CheckResult Check=page ") {
		t.Errorf("events.txt lacks the AdvertReceived or the CheckResult event:\n%s", text)
	}
}

func clone(t *testing.T, d fsm.Document) fsm.Document {
	b, err := (&fsm.State{Level: fsm.Level, Document: d}).Encode()
	must.Do(t, err)
	s, err := fsm.DecodeState(b)
	must.Do(t, err)
	return s.Document
}

// TestBrokenFile builds a report with an invalid configuration file and no daemon. The file's
// secrets must not leak through the error messages.
func TestBrokenFile(t *testing.T) {
	dir := t.TempDir()
	file := filepath.Join(dir, "quorate.yaml")
	socket := filepath.Join(dir, "s")
	const invalid = "cluster: prod\nchecks:\n  page: {http: \"ftp://me:s3cr0001@127.0.0.1/\"}\n"
	must.Do(t, os.WriteFile(file, []byte(invalid), 0o600))
	client := api.NewClient(socket, "1")
	defer client.Close()
	r := Gather(t.Context(), Source{Client: client, Socket: socket, ConfigFile: file, Version: "1"})
	files := secretscan.ExtractBundle(t, r.Archive)
	for name, text := range files {
		if bytes.Contains(text, []byte("s3cr0001")) {
			t.Errorf("%s in the archive leaks the password of a URL:\n%s", name, text)
		}
	}
	if !strings.Contains(string(files["README.txt"]), "is invalid") {
		t.Errorf("README.txt does not say that the configuration is invalid:\n%s", files["README.txt"])
	}
}
