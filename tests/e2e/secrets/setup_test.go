package secrets

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/quorate/quorate/tests/e2e/lab"
	"github.com/quorate/quorate/tests/testutil/eventually"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/secretscan"
	"github.com/quorate/quorate/tests/testutil/testbin"
)

// A cluster is two nodes and a shared witness whose files are full of markers.
type cluster struct {
	*scanner
	lab        *lab.Lab
	binary     string
	n1, n2     *lab.Node
	witness    *lab.Witness
	token      string
	revoked    string // the witness's previous token
	file       string // the configuration, with NODE in place of the node's name
	journalctl string // the directory of a stand-in that prints n1's log
}

// failScript is the health check and hook that fails. It prints its arguments, as a usage message does.
const failScript = "#!/bin/sh\necho \"BEGIN-OUTPUT $* END-OUTPUT\"\nexit 1\n"

// programOutput matches what failScript prints, which is allowed in the log.
var programOutput = regexp.MustCompile(`BEGIN-OUTPUT .*? END-OUTPUT`)

func startCluster(t *testing.T) *cluster {
	c := &cluster{scanner: newScanner(), lab: lab.NewForTest(t), binary: must.Get(testbin.Build(t.TempDir()))(t)}
	pair := must.Get(c.lab.NewPair(c.binary))(t)
	c.n1, c.n2, c.witness = pair.Nodes[0], pair.Nodes[1], pair.Witness
	c.startWitness(t)
	c.file = c.newFile(t, c.lab.Dir(), c.token)
	c.writeKey(t, "cluster.key")
	must.Do(t, os.WriteFile(c.path("fail"), []byte(failScript), 0o755))
	for _, n := range pair.Nodes {
		serveEchoes(t, n.Host)
		c.writeFile(t, n, c.file)
		must.Do(t, n.Start())
	}
	c.journalctl = t.TempDir()
	script := "#!/bin/sh\nexec cat " + c.n1.Process().Log + "\n"
	must.Do(t, os.WriteFile(filepath.Join(c.journalctl, "journalctl"), []byte(script), 0o755))
	return c
}

func (c *cluster) path(name string) string { return filepath.Join(c.lab.Dir(), name) }

func (c *cluster) writeFile(t *testing.T, n *lab.Node, text string) {
	must.Do(t, os.WriteFile(n.Config, []byte(strings.ReplaceAll(text, "NODE", n.Name)), 0o600))
}

// writeKey creates a cluster key, adds it to the secrets, and returns its text.
func (c *cluster) writeKey(t *testing.T, name string) string {
	must.Get(lab.RunCLI(t.Context(), c.binary, "keygen", "--out", c.path(name)))(t)
	key := strings.TrimSpace(string(must.Get(os.ReadFile(c.path(name)))(t)))
	c.add(key)
	return key
}

// startWitness starts the witness with all its output in a log, as under Docker, and renews its token.
func (c *cluster) startWitness(t *testing.T) {
	c.witness.Program = []string{"sh", "-c", `exec "$0" "$@" --http 127.0.0.1:7951`, c.binary}
	must.Do(t, c.witness.Start())
	c.witness.Program = []string{c.binary}
	c.revoked = must.Get(c.witness.Token(t.Context()))(t)
	c.addToken(c.revoked)
	c.await(t, "the witness's page", func() []byte { return fetch(c.witness.Host, "/") }, "witness")
	must.Get(lab.RunCLIOn(t.Context(), c.witness.Host, c.binary, "witness", "--dir", c.witness.Dir, "--renew-token"))(t)
	c.token = must.Get(c.witness.Token(t.Context()))(t)
}

// runUnderUnit runs a command as systemd runs ExecReload and ExecStopPost: its output joins the daemon's
// log, which JOURNAL_STREAM identifies. The command may fail.
func (c *cluster) runUnderUnit(t *testing.T, n *lab.Node, args ...string) {
	stat := must.Get(os.Stat(n.Process().Log))(t).Sys().(*syscall.Stat_t)
	p := must.Get(n.Host.Start(lab.Command{
		Name: "quorate",
		Args: append([]string{c.binary}, args...),
		Env:  []string{fmt.Sprintf("JOURNAL_STREAM=%d:%d", stat.Dev, stat.Ino)},
	}))(t)
	awaitExit(t, p)
}

func awaitExit(t *testing.T, p *lab.Process) {
	t.Helper()
	eventually.True(t, p.Name+" exits", 10*time.Second, func() bool { return !p.Running() })
}

// reload does what `systemctl reload quorate` does, and sends the signal even if the check fails.
func (c *cluster) reload(t *testing.T, n *lab.Node) {
	c.runUnderUnit(t, n, "check", n.Config)
	must.Do(t, syscall.Kill(n.Process().Pid(), syscall.SIGHUP))
}

// fetch returns the response to a GET request on the host's HTTP port, or nil if nothing listens. Of a
// stream, it returns the first second.
func fetch(h *lab.Host, path string) []byte {
	transport := &http.Transport{DialContext: (&lab.Node{Host: h}).Dial, DisableKeepAlives: true}
	client := http.Client{Transport: transport, Timeout: eventually.Slack}
	response, err := client.Get("http://127.0.0.1:7951" + path)
	if err != nil {
		return nil
	}
	defer response.Body.Close()
	if response.Header.Get("Content-Type") == "text/event-stream" {
		defer time.AfterFunc(time.Second, func() { _ = response.Body.Close() }).Stop()
	}
	body, _ := io.ReadAll(response.Body) // fails for a stream
	return body
}

// await waits until the text from read contains each of the phrases, which show that a fault has been
// reported. It fails the test if any version of that text has a secret.
func (c *cluster) await(t *testing.T, place string, read func() []byte, phrases ...string) {
	t.Helper()
	var text []byte
	defer func() { c.check(t, place, text) }()
	for _, phrase := range phrases {
		eventually.True(t, fmt.Sprintf("%s contains %q", place, phrase), 30*time.Second, func() bool {
			text = read()
			return strings.Contains(string(text), phrase) || c.find(text) != ""
		})
	}
}

func (c *cluster) awaitStatus(t *testing.T, n *lab.Node, phrases ...string) {
	t.Helper()
	c.await(t, "/v1/status of "+n.Name, func() []byte { return fetch(n.Host, "/v1/status") }, phrases...)
}

func (c *cluster) awaitLog(t *testing.T, p *lab.Process, phrases ...string) {
	t.Helper()
	c.await(t, "the log of "+p.Name, func() []byte {
		return programOutput.ReplaceAll(must.Get(os.ReadFile(p.Log))(t), []byte("OUTPUT"))
	}, phrases...)
}

var publicPaths = []string{
	"/", "/metrics", "/healthz", "/readyz", "/v1/status", "/v1/vrrp", "/v1/events", "/v1/history", "/v1/live",
	"/v1/explain/web", "/v1/explain/database", "/v1/explain/service", "/v1/explain/unstartable",
	"/v1/clusters",                                 // of the witness
	"/v1/history/1", "/v1/snapshot", "/debug/core", // these must be refused
}

// checkEverything searches the HTTP ports and the logs of the three hosts, and a support bundle of n1.
// It returns the files of that bundle.
func (c *cluster) checkEverything(t *testing.T) map[string][]byte {
	t.Helper()
	for _, h := range []*lab.Host{c.n1.Host, c.n2.Host, c.witness.Host} {
		for _, path := range publicPaths {
			c.check(t, path+" of "+h.Name, fetch(h, path))
		}
	}
	for _, p := range []*lab.Process{c.n1.Process(), c.n2.Process(), c.witness.Process()} {
		c.check(t, "the log of "+p.Name, programOutput.ReplaceAll(must.Get(os.ReadFile(p.Log))(t), nil))
	}
	files := c.collectBundle(t)
	files["log.txt"] = programOutput.ReplaceAll(files["log.txt"], nil)
	if len(files["log.txt"]) == 0 {
		t.Errorf("the support bundle has no log:\n%s", files["README.txt"])
	}
	for name, text := range files {
		c.check(t, name+" in the support bundle", text)
	}
	return files
}

func (c *cluster) collectBundle(t *testing.T) map[string][]byte {
	path := c.journalctl + ":" + os.Getenv("PATH")
	archive := must.Get(lab.RunCLIOn(t.Context(), c.n1.Host, "env", "PATH="+path,
		c.binary, "debug", "--config", c.n1.Config, "--socket", c.n1.Socket, "--output", "-"))(t)
	return secretscan.ExtractBundle(t, archive)
}
