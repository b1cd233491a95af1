package secrets

import (
	"crypto/ed25519"
	"crypto/x509"
	"encoding/base64"
	"encoding/pem"
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/tests/e2e/lab"
	"github.com/quorate/quorate/tests/testutil/must"
)

// testCluster runs real daemons. Each step waits until its fault has been reported, so that a message which
// is never produced cannot pass for one without secrets.
func testCluster(t *testing.T) {
	c := startCluster(t)
	steps := []struct {
		name string
		run  func(*testing.T)
	}{
		{"failing checks and hooks", c.failChecksAndHooks},
		{"refused peers", c.refusePeers},
		{"damaged key files", c.damageKeyFiles},
		{"invalid lines", c.makeTypos},
		{"failed start", c.failToStart},
	}
	for _, step := range steps {
		if !t.Run(step.name, func(t *testing.T) { step.run(t); c.checkEverything(t) }) {
			break
		}
	}
}

func (c *cluster) failChecksAndHooks(t *testing.T) {
	c.awaitStatus(t, c.n1, `"quorum":true`, "malformed HTTP response", "malformed HTTP status code",
		"redirect to https://example.org", "redirect to another path", "check header: malformed",
		"check folded: malformed", "bad Content-Length", "check trailer: after 0 bytes", "the body does not match",
		"check plaintext: tls", "connection refused", "check program: exit status 1", "a separate list item",
		"install it", "was killed", "percent-encode")
	c.awaitLog(t, c.n1.Process(), "retype or remove", "hook failed", "role check fails", "OUTPUT")
	c.await(t, "/v1/events of n1", func() []byte { return fetch(c.n1.Host, "/v1/events") }, "before_active")
	c.reload(t, c.n1)
	c.awaitLog(t, c.n1.Process(), "reloaded the configuration file")
	if report := string(c.checkEverything(t)["doctor.txt"]); !strings.Contains(report, "check slow: ") {
		t.Errorf("doctor.txt lacks the last failing health check, want only the output of programs removed:\n%s", report)
	}
}

// refusePeers starts a node with another cluster key, a node with a revoked witness token, and a VRRP
// router with another password.
func (c *cluster) refusePeers(t *testing.T) {
	c.writeKey(t, "other.key")
	const vips = "vips: {other: {addresses: [10.0.0.210/24]}}\n"
	files := []string{
		"cluster: lab\npeers: [10.0.0.1, 10.0.0.2, 10.0.0.4]\nkey_file: DIR/other.key\ndata_dir: DIR/NODE\n" + vips,
		"cluster: other\npeers: [10.0.0.5]\nkey_file: DIR/other.key\ndata_dir: DIR/NODE\nwitness: " + c.revoked + "\n" + vips,
		"election: vrrp\nvips: {web: {addresses: [10.0.0.211/24], vrrp: {id: 51, version: 2, password: " +
			c.newMarker() + "}}}\n",
	}
	var nodes []*lab.Node
	for i, file := range files {
		name := fmt.Sprint("n", 4+i)
		n := &lab.Node{
			Name: name, Host: must.Get(c.lab.AddHost(name, 4+i))(t), Binary: c.binary, Config: c.path(name + ".yaml"),
		}
		file += "node: NODE\nsocket: DIR/NODE.sock\nhttp: 127.0.0.1:7951\nlog: {level: debug}\n"
		c.writeFile(t, n, strings.ReplaceAll(file, "DIR", c.lab.Dir()))
		must.Do(t, n.Start())
		nodes = append(nodes, n)
	}
	for i, phrase := range []string{"other-key", "token is wrong", "password does not match"} {
		c.awaitLog(t, nodes[i].Process(), phrase)
		c.awaitStatus(t, nodes[i], `"node"`)
	}
	c.awaitLog(t, c.n1.Process(), "10.0.0.4", "10.0.0.6")
	for _, n := range nodes {
		must.Do(t, n.Process().Kill())
	}
}

// damageKeyFiles puts stray text into the key file, and names a private key in place of the certificates.
func (c *cluster) damageKeyFiles(t *testing.T) {
	key := c.writeKey(t, "damaged.key")
	must.Do(t, os.WriteFile(c.path("damaged.key"), []byte("key: "+key+"\n"), 0o600))
	c.writeFile(t, c.n2, strings.Replace(c.file, "cluster.key", "damaged.key", 1))
	c.reload(t, c.n2)
	c.awaitStatus(t, c.n2, "cannot be used with this cluster")

	_, private, err := ed25519.GenerateKey(nil)
	must.Do(t, err)
	der := must.Get(x509.MarshalPKCS8PrivateKey(private))(t)
	c.add(base64.StdEncoding.EncodeToString(der))
	must.Do(t, os.WriteFile(c.path("tls.key"), pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der}), 0o600))
	c.writeFile(t, c.n1, c.file+fmt.Sprintf("tls: {ca: %s, cert: %[1]s, key: %[1]s}\n", c.path("tls.key")))
	c.reload(t, c.n1)
	c.awaitStatus(t, c.n1, "cannot be used with this cluster")
}

// invalidLines has a mistake for each kind of secret, as a regular expression and its replacement.
var invalidLines = [][2]string{
	{`witness: 10.0.0.3:`, "witness: 10.0.0.30:"},
	{`, password: (\w+)}\n`, ", password:$1}\n"},
	{`key_file: \S+`, "key_file: /" + markerPrefix + strings.Repeat("A", 36) + "="},
	{`http: http://`, "http: htp://"},
	{`(url: 'http://\w+:\w+)@`, "$1"},
	{`(\[\S+, --password=\w+), (\w+)\]`, "$1, @$2]"},
	{`      password: (\w+)`, "      pass: $1"},
	{`  active: \[(\S+), (\w+)\]`, "  active: $1 $2 | logger"},
}

// mistype returns the configuration with one of the invalidLines, and the number of that line.
func (c *cluster) mistype(t *testing.T, mistake [2]string) (file string, line int) {
	pattern := regexp.MustCompile(mistake[0])
	m := pattern.FindStringSubmatchIndex(c.file)
	if m == nil {
		t.Fatalf("the configuration has no match for %s", pattern)
	}
	before := c.file[:m[0]]
	return before + string(pattern.ExpandString(nil, mistake[1], c.file, m)) + c.file[m[1]:], strings.Count(before, "\n") + 1
}

// makeTypos edits the file of a running daemon, and then reloads and applies it.
func (c *cluster) makeTypos(t *testing.T) {
	for _, mistake := range invalidLines {
		file, line := c.mistype(t, mistake)
		c.writeFile(t, c.n1, file)
		position := fmt.Sprintf("%s:%d:", c.n1.Config, line)
		c.awaitStatus(t, c.n1, position)
		c.reload(t, c.n1)
		c.awaitStatus(t, c.n1, "the last reload of the configuration file failed: "+position)
		// The daemon parses the text. The command fails unless the mistake is in a node-local key.
		_, _ = lab.RunCLIOn(t.Context(), c.n1.Host, c.binary, "apply", c.n1.Config, "--socket", c.n1.Socket)

		_, err := lab.RunCLIOn(t.Context(), c.n1.Host, c.binary, "check", c.n1.Config)
		if excerpt := fmt.Sprintf("%d | ", line); !strings.Contains(fmt.Sprint(err), excerpt) {
			t.Errorf("quorate check returned %v, want an error that shows line %d", err, line)
		}
	}
}

// failToStart stops both daemons. One then cannot start because of a typo, and the other because its
// address is missing, with a password on the same line.
func (c *cluster) failToStart(t *testing.T) {
	must.Do(t, c.n2.Process().Stop(time.Minute))
	oneLine := fmt.Sprintf("{cluster: lab, node: n2, address: 10.0.0.9, bgp: {password: %s, as: 1, neighbors: [10.0.0.3]}, "+
		"peers: [10.0.0.1, 10.0.0.9, 10.0.0.10], key_file: %s, data_dir: %s, socket: %s, vips: {}}\n",
		c.newMarker(), c.path("cluster.key"), c.n2.Data, c.n2.Socket)
	c.writeFile(t, c.n2, oneLine)
	must.Do(t, c.n2.Start())
	c.awaitLog(t, c.n2.Process(), "is not an address of this host")
	c.checkEverything(t)

	must.Do(t, c.n1.Process().Stop(time.Minute))
	file, _ := c.mistype(t, invalidLines[0])
	c.writeFile(t, c.n1, file)
	must.Do(t, c.n1.Start())
	awaitExit(t, c.n1.Process())
	c.runUnderUnit(t, c.n1, "release", "--config", c.n1.Config)
	c.runUnderUnit(t, c.n1, "release", "--config", c.n1.Config) // now without a saved blocklist
	c.awaitLog(t, c.n1.Process(), "quorate: "+c.n1.Config)
}
