package secrets

import (
	"bufio"
	"fmt"
	"net"
	"net/http"
	"strings"
	"testing"

	"github.com/quorate/quorate/tests/e2e/lab"
	"github.com/quorate/quorate/tests/testutil/must"
)

// echoes has the responses of the servers on the ports from firstEchoPort, in the order of the health
// checks in testdata/quorate.yaml. REQUEST stands for the request's path, query and credentials.
var echoes = []string{
	"REQUEST\r\n\r\n",
	"HTTP/1.1 REQUEST\r\n\r\n",
	"HTTP/1.1 301 REQUEST\r\nLocation: https://example.org/REQUEST\r\n\r\n",
	"HTTP/1.1 302 Found\r\nLocation: /login?next=REQUEST\r\n\r\n",
	"HTTP/1.1 200 OK\r\nEcho: \x01REQUEST\r\n\r\n",
	"HTTP/1.1 200 OK\r\n REQUEST\r\n\r\n",
	"HTTP/1.1 200 OK\r\nContent-Length: REQUEST\r\n\r\n",
	"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n0\r\nREQUEST\r\n\r\n",
	"HTTP/1.1 200 OK\r\n\r\nREQUEST",
}

const firstEchoPort = 8000

// serveEchoes starts the servers on the host's loopback interface, until the test ends.
func serveEchoes(t *testing.T, h *lab.Host) {
	for i, response := range echoes {
		var l net.Listener
		must.Do(t, h.Do(func() (err error) {
			l, err = net.Listen("tcp4", fmt.Sprint("127.0.0.1:", firstEchoPort+i))
			return err
		}))
		t.Cleanup(func() { _ = l.Close() })
		go func() {
			for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
				go echo(conn, response)
			}
		}()
	}
}

func echo(conn net.Conn, response string) {
	defer conn.Close()
	in := bufio.NewReader(conn)
	if first, _ := in.Peek(3); string(first) == "GET" {
		if r, err := http.ReadRequest(in); err == nil {
			credentials := strings.TrimPrefix(r.Header.Get("Authorization"), "Basic ")
			response = strings.ReplaceAll(response, "REQUEST", r.RequestURI+"&"+credentials)
		}
	}
	_, _ = conn.Write([]byte(response)) // the health check may have timed out
}
