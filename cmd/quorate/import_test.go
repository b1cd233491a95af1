package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/samples"
)

// importDir returns a directory with the keepalived configurations of two nodes.
func importDir(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	for node, priority := range map[string]string{"n1": "150", "n2": "100"} {
		text := "global_defs { vrrp_version 3 }\ninclude more/*.conf\n" +
			"vrrp_instance web {\n  interface eth0\n  virtual_router_id 51\n  priority " + priority + "\n" +
			"  @n2 nopreempt\n  virtual_ipaddress {\n    10.0.0.200/24\n  }\n}\n"
		must.Do(t, os.MkdirAll(filepath.Join(dir, node, "more"), 0o755))
		must.Do(t, os.WriteFile(filepath.Join(dir, node, "keepalived.conf"), []byte(text), 0o644))
		must.Do(t, os.WriteFile(filepath.Join(dir, node, "more", "balancer.conf"),
			[]byte("virtual_server 10.0.0.200 80 {\n}\n"), 0o644))
	}
	return dir
}

func TestImport(t *testing.T) {
	dir := importDir(t)
	// The line breaks in the report depend on the length of the file names, so those are relative.
	must.Do(t, os.Symlink(must.Get(filepath.Abs("testdata"))(t), filepath.Join(dir, "testdata")))
	t.Chdir(dir)
	const n1, n2 = "n1/keepalived.conf", "n2/keepalived.conf"
	peers := "--peers=10.0.0.1,n2=10.0.0.2:7000,10.0.0.3"
	for name, args := range map[string][]string{
		"import":      {n1, n2, peers, "--cluster", "edge"},
		"import-node": {n1, n2, peers, "--node", "n2"},
		"import-witness": {n1, n2, "--peers=n1=10.0.0.1,n2=10.0.0.2,n3=10.0.0.3", "--node", "n3",
			"--vrrp-priority", "50"},
		"import-priority": {n1, n2, peers, "--election", "vrrp", "--vrrp-priority", "50"},
		"import-vrrp":     {"--election", "vrrp", "a=" + n1, "b=" + n2, "--config-id", "n2"},
		"import-strict":   {n1, n2, peers, "--strict"},
		"import-no-peers": {n1, n2},
		"import-no-file":  {filepath.Join(dir, "n3", "keepalived.conf")},
		"import-usage":    {},
		"import-election": {n1, "--election", "paxos"},
		"import-bad-peer": {n1, "--peers", "n1=somewhere"},
		"import-config":   {n1, n2, peers, "--config-id", "n1=n2,n2=n1"},
		"import-cluster":  {n1, n2, peers, "--cluster", "two words"},
	} {
		t.Run(name, func(t *testing.T) {
			golden(t, name, dir, append([]string{"import"}, args...)...)
		})
	}
}

func TestImportListsWithSpaces(t *testing.T) {
	dir := importDir(t)
	run := func(peers, ids string) (int, string, string) {
		return quorate(t, "import", filepath.Join(dir, "n1", "keepalived.conf"),
			filepath.Join(dir, "n2", "keepalived.conf"), "--peers", peers, "--config-id", ids)
	}
	_, want, _ := run("n2=10.0.0.2,n1=10.0.0.1,10.0.0.3", "n1=n2,n2=n1")
	code, got, stderr := run(" n2 = 10.0.0.2 , n1= 10.0.0.1, 10.0.0.3 ", " n1 = n2, n2 =n1")
	if code != exitOK || got != want {
		t.Errorf("import with spaces in the lists: exit %d, output:\n%s%s\nwant exit 0 and:\n%s", code, got, stderr, want)
	}
}

// TestImportStrict checks that the most common configurations of a keepalived pair are imported
// without loss.
func TestImportStrict(t *testing.T) {
	dir := t.TempDir()
	must.Do(t, os.CopyFS(dir, samples.Read(t, "../../internal/keepalived/testdata")))
	pairs, err := filepath.Glob(filepath.Join(dir, "common-*.n1.conf"))
	if err != nil || len(pairs) < 10 {
		t.Fatalf("found %d pairs of sample files (error %v), want at least 10", len(pairs), err)
	}
	for _, n1 := range pairs {
		n2 := strings.Replace(n1, ".n1.", ".n2.", 1)
		code, stdout, stderr := quorate(t, "import", "--strict", "n1="+n1, "n2="+n2,
			"--peers", "192.0.2.11,192.0.2.12,192.0.2.13")
		endsWithNextStep := strings.Contains(stderr, "next:") &&
			strings.HasSuffix(stderr, "continue with docs/migrate.md#2-read-the-report\n")
		if code != exitOK || !endsWithNextStep || strings.Contains(stdout, "next:") {
			t.Errorf("import --strict %s: exit %d, want exit 0 and the next step on stderr only; output:\n%s%s",
				n1, code, stdout, stderr)
		}
	}
}

// TestImportIsChecked checks that an imported file passes `quorate check` on a host with the node's
// address, interface and key.
func TestImportIsChecked(t *testing.T) {
	enterNetns(t)
	dir := importDir(t)
	code, stdout, stderr := quorate(t, "import", filepath.Join(dir, "n1", "keepalived.conf"),
		filepath.Join(dir, "n2", "keepalived.conf"),
		"--peers", "10.0.0.1,10.0.0.2,10.0.0.3")
	if code != exitOK {
		t.Fatalf("import: exit %d, want 0; stderr: %s", code, stderr)
	}
	key := filepath.Join(dir, "key")
	if code, _, stderr := quorate(t, "keygen", "--out", key); code != exitOK {
		t.Fatalf("keygen: exit %d, want 0; stderr: %s", code, stderr)
	}
	file := filepath.Join(dir, "quorate.yaml")
	must.Do(t, os.WriteFile(file, []byte(strings.Replace(stdout, "/etc/quorate/cluster.key", key, 1)), 0o644))
	if code, stdout, stderr := quorate(t, "check", file); code != exitOK {
		t.Errorf("check of the imported file: exit %d, want 0; output:\n%s%s", code, stdout, stderr)
	}
}

// TestImportChecksClusterLimits checks that a result which exceeds the cluster limits is reported
// as an error but still written, so that the user can split it.
func TestImportChecksClusterLimits(t *testing.T) {
	file := filepath.Join(t.TempDir(), "keepalived.conf")
	text := "vrrp_instance V {\ninterface eth0\nvirtual_router_id 51\nvirtual_ipaddress { 10.0.0.200/24 }\n" +
		"virtual_ipaddress_excluded {\n~SEQ(I, 32) ~SEQ(J, 128) 10.1.${I}.${J}/32\n}\n}\n"
	must.Do(t, os.WriteFile(file, []byte(text), 0o644))
	code, stdout, stderr := quorate(t, "import", "n1="+file, "--peers", "10.0.0.1,10.0.0.2,10.0.0.3")
	if code != 1 || !strings.Contains(stdout, "10.1.32.128/32") || !strings.Contains(stderr, "has 4097 addresses") {
		t.Errorf("import of 4097 VIPs: exit %d, %d bytes on stdout; want exit 1, all VIPs on stdout and the count on stderr:\n%.1000s",
			code, len(stdout), stderr)
	}
}
