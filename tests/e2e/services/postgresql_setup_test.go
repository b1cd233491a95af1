package services

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"github.com/quorate/quorate/tests/testutil/must"
)

var currentEtcd = flag.String("etcd", "", "the `path` of etcd 3.6 or later, which build-etcd.sh prints")

// An etcdAPI is the section of Patroni's configuration that selects a version of the etcd API.
type etcdAPI string

const (
	etcdV2 etcdAPI = "etcd"  // tested with the distribution's etcd
	etcdV3 etcdAPI = "etcd3" // tested with the etcd of the flag -etcd
)

// setupDir is where the commands of the manual run.
const setupDir = "/run/setup/"

// manualCommands returns the block of shell commands in docs/postgresql.md that contains text, as a
// command line that runs in setupDir.
func manualCommands(t *testing.T, text string) string {
	t.Helper()
	manual := string(must.Get(os.ReadFile("../../../docs/postgresql.md"))(t))
	for _, block := range regexp.MustCompile("(?s)```sh\n(.*?)```").FindAllStringSubmatch(manual, -1) {
		if strings.Contains(block[1], text) {
			return "set -e; cd " + setupDir + "\n" + block[1]
		}
	}
	t.Fatalf("docs/postgresql.md has no block of shell commands that contains %q", text)
	return ""
}

// followManual creates and installs the files of etcd and Patroni with the manual's commands.
func (s *site) followManual(t *testing.T, api etcdAPI) {
	t.Helper()
	n1 := s.hosts[0]
	for _, name := range []string{"postgresql-patroni.yml", "postgresql-etcd.env"} {
		n1.writeFile(t, setupDir+name, string(must.Get(os.ReadFile(examples+name))(t)))
	}
	n1.run(t, manualCommands(t, "openssl req"))
	for _, name := range []string{"etcd.crt", "etcd.key", "config.yml", "postgresql-etcd.env"} {
		text := n1.run(t, "cat "+setupDir+name)
		if api == etcdV3 {
			text = strings.NewReplacer("\netcd:\n", "\netcd3:\n", "ETCD_ENABLE_V2=true\n", "").Replace(text)
		}
		for _, h := range s.hosts {
			h.writeFile(t, setupDir+name, h.localize(text))
		}
	}
	for _, h := range s.hosts {
		h.run(t, manualCommands(t, "/etc/default/etcd"))
		if api == etcdV3 {
			h.installCurrentEtcd(t)
		}
	}
	for _, h := range s.hosts[:2] {
		h.run(t, manualCommands(t, "/etc/patroni"))
	}
}

func (h *host) installCurrentEtcd(t *testing.T) {
	t.Helper()
	if *currentEtcd == "" {
		t.Fatal("this test needs the flag -etcd; run make services-test")
	}
	if out, err := h.Command("install", *currentEtcd, "/usr/bin/etcd").CombinedOutput(); err != nil {
		t.Fatalf("install %s on %s: %v: %s", *currentEtcd, h.Name, err, out)
	}
}

// A user who skips a step of the manual must get an error, not an unprotected server.
func TestPostgreSQLRefusesIncompleteSetup(t *testing.T) {
	h := newDatabaseSite(t, etcdV2).hosts[0]
	wantRefusal := func(what, line, wantText string) {
		t.Helper()
		if out, err := h.Run("timeout 30 " + line); err == nil || !strings.Contains(out, wantText) {
			t.Errorf("%s printed %q (error: %v), want it to exit and name %s", what, out, err, wantText)
		}
	}
	example := string(must.Get(os.ReadFile(examples + "postgresql-patroni.yml"))(t))
	passwords := regexp.MustCompile(`password: (.*)`)
	for _, forgotten := range passwords.FindAllStringSubmatch(example, -1) {
		h.writeFile(t, "/etc/patroni/config.yml", passwords.ReplaceAllStringFunc(example, func(line string) string {
			if line == forgotten[0] {
				return line
			}
			return "password: " + appPassword
		}))
		wantRefusal("Patroni with a placeholder", startPatroni, forgotten[1])
	}
	h.run(t, "rm /etc/etcd/etcd.crt")
	wantRefusal("etcd without its certificate", startEtcd, "/etc/etcd/etcd.crt")
}

// testAccess checks that the ports of the database hosts serve only those with the credentials.
func (d *database) testAccess(t *testing.T) {
	d.awaitReplication(t)
	n1, n2, witness := d.hosts[0], d.hosts[1], d.hosts[2]
	wantStatus := func(from *host, request, want string) {
		t.Helper()
		got, _ := from.Run("curl -s --noproxy '*' -m 10 -o /dev/null -w '%{http_code}' " + request) // 000 is an error
		if got != want {
			t.Errorf("curl %s on %s: status %s, want %s", request, from.Name, got, want)
		}
	}
	const trust = "--http1.1 --cacert /etc/etcd/etcd.crt " // the peer port has HTTP/2 only for gRPC
	for _, port := range []int{2379, 2380} {
		url := fmt.Sprintf("https://%s:%d/version", n1.IPv4, port)
		wantStatus(witness, trust+"--cert /etc/etcd/etcd.crt --key /etc/etcd/etcd.key "+url, "200")
		wantStatus(witness, trust+url, "000")
	}
	reload := fmt.Sprintf("-X POST http://%s:8008/reload", n1.IPv4)
	wantStatus(witness, reload, "403")
	wantStatus(n2, reload, "401")

	settings := n1.run(t, "cat /etc/patroni/config.yml")
	for _, user := range []string{"postgres", "replicator"} {
		password := regexp.MustCompile(`username: ` + user + `\n +password: "(\w+)"`).FindStringSubmatch(settings)
		if password == nil {
			t.Fatalf("the manual's commands set no password for %s", user)
		}
		for _, options := range []string{"dbname=postgres", "replication=true"} {
			login := func(from *host) *exec.Cmd {
				cmd := from.Command("psql", "-Xw", "-c", "SHOW port", fmt.Sprintf("host=%s user=%s %s", n1.IPv4, user, options))
				cmd.Env = append(cmd.Env, "PGPASSWORD="+password[1])
				return cmd
			}
			if out, err := login(n2).CombinedOutput(); err != nil {
				t.Errorf("login as %s with %s from the replica: %v: %s; want it to succeed", user, options, err, out)
			}
			if out, err := login(witness).CombinedOutput(); err == nil || !strings.Contains(string(out), "pg_hba.conf") {
				t.Errorf("login as %s with %s from the LAN = %q, %v; want pg_hba.conf to refuse it", user, options, out, err)
			}
		}
	}
}
