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

// role, in its environment, makes this program a pod or a client in a lab's host.
const role = "QUORATE_KUBERNETES_ROLE"

var buildDir string

func TestMain(m *testing.M) {
	switch what, name, _ := strings.Cut(os.Getenv(role), " "); what {
	case "pod":
		fmt.Println(http.ListenAndServe(":8080",
			http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, name) })))
		os.Exit(1)
	case "client":
		connect(name)
	}
	os.Exit(lab.RunTests(m, 1, &buildDir))
}

// connect asks an address on a new connection every 10 ms, and prints when and by whom it was
// answered.
func connect(address string) {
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

func (k *kube) play(h *lab.Host, what, name string) *lab.Process {
	k.t.Helper()
	self, err := os.Executable()
	must.Do(k.t, err)
	p, err := h.Start(lab.Command{
		Name: what,
		Args: []string{self},
		Env:  []string{role + "=" + what + " " + name},
		Nice: -5,
	})
	must.Do(k.t, err)
	return p
}

// answers reads what a client has printed so far.
func answers(t *testing.T, p *lab.Process) (out []lab.Reply) {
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
