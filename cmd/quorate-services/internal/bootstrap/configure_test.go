package bootstrap

import (
	"os"
	"strings"
	"testing"

	"github.com/quorate/quorate/tests/testutil/must"
)

// TestWriteDaemonConfig checks that a founder starts with the configured peers, and that a node
// that joins later starts with the current members.
func TestWriteDaemonConfig(t *testing.T) {
	dir := t.TempDir()
	from := "../../../../deploy/kubernetes/nodes/quorate.yaml"
	known := dir + "/peers"
	to := dir + "/quorate.yaml"
	for _, tt := range []struct{ host, known, want string }{
		{"10.0.0.22", "", `peers: ["10.0.0.21:7960", "10.0.0.22:7960", "10.0.0.23:7960"]`},
		{"10.0.0.30", "", ""},
		{"10.0.0.30", "10.0.0.23:7960,10.0.0.24:7960", `peers: ["10.0.0.30:7960", "10.0.0.23:7960", "10.0.0.24:7960"]`},
		{"10.0.0.23", "10.0.0.23:7960,10.0.0.24:7960", `peers: ["10.0.0.23:7960", "10.0.0.24:7960"]`},
		{"fd00::1", "[fd00::2]:7960", `peers: ["[fd00::1]:7960", "[fd00::2]:7960"]`},
	} {
		t.Setenv("HOST_IP", tt.host)
		if tt.known != "" {
			must.Do(t, os.WriteFile(known, []byte(tt.known), 0o600))
		}
		err := Configure(from, known, to)
		if text, _ := os.ReadFile(to); (err != nil) != (tt.want == "") || !strings.Contains(string(text), tt.want) {
			t.Errorf("Configure(host %s, members %q) = %v and wrote\n%s\nwant %q in it (an error if that is empty)",
				tt.host, tt.known, err, text, tt.want)
		}
	}
}

// TestPeersPattern checks that the list of peers is recognized on one line and on several.
func TestPeersPattern(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("HOST_IP", "fd00::1")
	const want = "cluster: nodes\npeers: [\"[fd00::1]:7960\", \"w2.example:7960\"]\nkey_file: /key\n"
	for _, list := range []string{
		` ["[fd00::1]:7960", w2.example:7960]   # all`,
		" [\n  '[fd00::1]:7960',\n  w2.example:7960,\n]",
		"\n- '[fd00::1]:7960'\n- w2.example:7960",
		"   # all\n  - \"[fd00::1]:7960\"   # w1\n  - w2.example:7960",
	} {
		must.Do(t, os.WriteFile(dir+"/from", []byte("cluster: nodes\npeers:"+list+"\nkey_file: /key\n"), 0o600))
		err := Configure(dir+"/from", dir+"/none", dir+"/to")
		if text, _ := os.ReadFile(dir + "/to"); err != nil || string(text) != want {
			t.Errorf("Configure(peers %q) = %v and wrote %q, want %q", list, err, text, want)
		}
	}
}
