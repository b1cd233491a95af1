package deploy

import (
	"net"
	"net/textproto"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/quorate/quorate/tests/testutil/manual"
	"github.com/quorate/quorate/tests/testutil/must"
)

// receiveMail accepts one SMTP connection and returns the message, or "" if none arrives.
func receiveMail(l net.Listener) (message string) {
	conn, err := l.Accept()
	if err != nil {
		return ""
	}
	defer conn.Close()
	text := textproto.NewConn(conn)
	for reply := "220 ready"; text.PrintfLine("%s", reply) == nil; {
		command, err := text.ReadLine()
		if err != nil {
			break
		}
		if command == "DATA" {
			_ = text.PrintfLine("354 continue")
			data, _ := text.ReadDotBytes()
			message = string(data)
		}
		reply = "250 OK"
	}
	return message
}

// TestMailRecipe runs the manual's email hook, without the privileges of setuid programs.
func TestMailRecipe(t *testing.T) {
	for _, program := range []string{"curl", "setpriv"} {
		if _, err := exec.LookPath(program); err != nil {
			t.Skipf("this test needs %s", program)
		}
	}
	l := must.Get(net.Listen("tcp", "127.0.0.1:0"))(t)
	received := make(chan string, 1)
	go func() { received <- receiveMail(l) }()

	section := manual.Read(t, "../docs/hooks.md")[0].Section(t, "Email notifications")
	_, script, _ := strings.Cut(section, "```sh")
	script, _, _ = strings.Cut(script, "```")
	script = strings.NewReplacer("\n   ", "\n", "smtp://localhost", "smtp://"+l.Addr().String()).Replace(script)
	cmd := exec.Command("setpriv", "--no-new-privs", "sh", "-c", script)
	cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "QUORATE_GROUP=web", "QUORATE_STATE=active", "QUORATE_NODE=n2"}
	out, err := cmd.CombinedOutput()
	must.Do(t, l.Close())

	const want = "\nSubject: quorate: web is active on n2\n"
	if got := <-received; err != nil || !strings.Contains(got, want) {
		t.Errorf("hook sent %q with error %v, want a message containing %q; output:\n%s", got, err, want, out)
	}
}
