package kubernetes

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/tests/e2e/lab"
	"github.com/quorate/quorate/tests/testutil/must"
)

// roleEnv is the environment variable that makes the test binary act as a pod or a client on a lab
// host.
const roleEnv = "QUORATE_KUBERNETES_ROLE"

var buildDir string

func TestMain(m *testing.M) {
	switch kind, name, _ := strings.Cut(os.Getenv(roleEnv), " "); kind {
	case "pod":
		fmt.Println(http.ListenAndServe(":8080",
			http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, name) })))
		os.Exit(1)
	case "client":
		runClient(name)
	}
	os.Exit(lab.RunTests(m, 1, &buildDir))
}

// runClient sends an HTTP request on a new connection every 10 ms, and prints the time of each
// response and the node that sent it.
func runClient(address string) {
	for range time.Tick(10 * time.Millisecond) {
		go func() {
			c, err := net.DialTimeout("tcp", address, 250*time.Millisecond)
			if err != nil {
				return
			}
			defer c.Close()
			_ = c.SetDeadline(time.Now().Add(500 * time.Millisecond))
			fmt.Fprint(c, "GET / HTTP/1.0\r\n\r\n")
			if text, err := io.ReadAll(c); err == nil && strings.Contains(string(text), " 200 ") {
				fmt.Printf("%d %s\n", lab.Now(), text[len(text)-2:])
			}
		}()
	}
}

// startRole runs the test binary on a host as a "pod" or a "client". name is the pod's node, or the
// address to which the client connects.
func (k *kubeCluster) startRole(h *lab.Host, kind, name string) *lab.Process {
	k.t.Helper()
	self, err := os.Executable()
	must.Do(k.t, err)
	p, err := h.Start(lab.Command{
		Name: kind,
		Args: []string{self},
		Env:  []string{roleEnv + "=" + kind + " " + name},
		Nice: -5,
	})
	must.Do(k.t, err)
	return p
}

// clientReplies returns the responses that a client has printed so far.
func clientReplies(t *testing.T, p *lab.Process) (out []lab.Reply) {
	t.Helper()
	f, err := os.Open(p.Log)
	must.Do(t, err)
	defer f.Close()
	for s := bufio.NewScanner(f); s.Scan(); {
		var a lab.Reply
		if _, err := fmt.Sscan(s.Text(), &a.At, &a.Host); err == nil {
			out = append(out, a)
		}
	}
	return out
}
