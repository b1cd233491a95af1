// Package dumptrace counts the netlink dumps of a thread or process. It uses strace(1), so it also
// sees the dumps that libraries make. strace decodes them only if the kernel has CONFIG_NETLINK_DIAG.
package dumptrace

import (
	"bufio"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/tests/testutil/must"
)

// Counts holds the number of dumps of each kind. A dump counts if its cost in the kernel can grow with
// the host, so those of one interface's addresses or of one kind of interface do not count.
type Counts struct {
	Routes, Rules, Addresses, Links int
	// RouteBytes is the size of all routes that were received.
	RouteBytes int
}

// OfCall calls f and returns the dumps of the calling goroutine, which must be locked to its thread
// and be in the network namespace of the sockets.
func OfCall(t testing.TB, f func()) Counts {
	t.Helper()
	return record(t, exec.Command("strace", "-p", strconv.Itoa(unix.Gettid())), f)
}

// OfProcess calls f and returns the dumps of the process with the given ID during the call.
func OfProcess(t testing.TB, pid int, f func()) Counts {
	t.Helper()
	// strace decodes the messages only of sockets in its own network namespace.
	id := strconv.Itoa(pid)
	return record(t, exec.Command("nsenter", "--net", "--target", id, "strace", "-f", "-p", id), f)
}

func record(t testing.TB, strace *exec.Cmd, f func()) Counts {
	t.Helper()
	file := filepath.Join(t.TempDir(), "trace")
	strace.Args = append(strace.Args, "-o", file, "-s", "4", "-e", "trace=sendto,sendmsg,recvfrom,recvmsg")
	stderr := must.Get(strace.StderrPipe())(t)
	if err := strace.Start(); err != nil {
		t.Fatalf("start strace: %v; `make needs` installs it", err)
	}
	stop := sync.OnceFunc(func() {
		_ = strace.Process.Signal(os.Interrupt)
		_ = strace.Wait() // the error reports the signal
	})
	defer stop()
	if line, _ := bufio.NewReader(stderr).ReadString('\n'); !strings.Contains(line, " attached") {
		t.Fatalf("strace did not attach: %s", line)
	}
	f()
	stop()
	return parse(string(must.Get(os.ReadFile(file))(t)))
}

var (
	dumpRequest = regexp.MustCompile(`type=RTM_GET(\w+), \w*flags=\S*NLM_F_DUMP`)
	routeReply  = regexp.MustCompile(`recv.*type=RTM_NEWROUTE.* = (\d+)`)
)

func parse(trace string) (c Counts) {
	for line := range strings.Lines(trace) {
		if match := routeReply.FindStringSubmatch(line); match != nil {
			size, _ := strconv.Atoi(match[1])
			c.RouteBytes += size
		}
		switch match := dumpRequest.FindStringSubmatch(line); {
		case match == nil:
		case match[1] == "ROUTE":
			c.Routes++
		case match[1] == "RULE":
			c.Rules++
		case match[1] == "ADDR" && !strings.Contains(line, "ifa_index=if_nametoindex"):
			c.Addresses++
		case match[1] == "LINK" && !strings.Contains(line, "IFLA_INFO_KIND"):
			c.Links++
		}
	}
	return c
}
