package scenarios

import (
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/tests/e2e/lab"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/syncbuf"
	"github.com/quorate/quorate/tests/testutil/tier"
)

// TestStopWaitsForSlowHook stops the owner's daemon. Its stop hook takes longer than the 8 s that
// hooks get in an abrupt shutdown. The daemon must wait for the hook and keep systemd waiting, and
// the next owner's before_active hook must begin only afterwards.
func TestStopWaitsForSlowHook(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	log := filepath.Join(t.TempDir(), "hooks")
	c := newCluster(t, lab.ClusterOptions{
		ProbeInterval: slowProbes,
		ExtraGroupKeys: fmt.Sprintf(`hooks:
  before_active: [/bin/sh, -c, 'echo started >>%s']
  backup: [/bin/sh, -c, 'if [ "$QUORATE_PREVIOUS" = active ]; then sleep 10; echo stopped >>%[1]s; fi']
  timeout: 1m
`, log),
	})
	notifications := map[*lab.Node]*syncbuf.Buffer{}
	for _, n := range c.Nodes {
		socket := n.Socket + ".notify"
		notifications[n] = recordNotifications(t, socket)
		n.Env = []string{"NOTIFY_SOCKET=" + socket}
		must.Do(t, n.Start())
	}
	waitUntilFaultTolerant(t, c)

	owner := ownerOf(t, c)
	must.Do(t, os.Remove(log))
	must.Do(t, owner.Process().Stop(20*time.Second))
	waitHealthy(t, c.Without(owner))
	if got, want := string(must.Get(os.ReadFile(log))(t)), "stopped\nstarted\n"; got != want {
		t.Errorf("the hooks logged %q, want %q", got, want)
	}
	// One extension comes from detaching the fence.
	if got := notifications[owner].String(); strings.Count(got, "EXTEND_TIMEOUT_USEC=") < 3 {
		t.Errorf("notifications to systemd = %q, want repeated extensions of the stop timeout", got)
	}
}

// recordNotifications plays systemd's part on a notification socket until the test ends.
func recordNotifications(t *testing.T, socket string) *syncbuf.Buffer {
	t.Helper()
	conn := must.Get(net.ListenUnixgram("unixgram", &net.UnixAddr{Name: socket}))(t)
	t.Cleanup(func() { _ = conn.Close() })
	var messages syncbuf.Buffer
	go func() { _, _ = io.Copy(&messages, conn) }() // returns when the socket is closed
	return &messages
}
