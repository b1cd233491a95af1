package scenarios

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/link"
	"github.com/mdlayher/packet"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/tests/e2e/lab"
	"github.com/quorate/quorate/tests/testutil/must"
)

// Sizes and protocol numbers for tests that build or parse frames.
const (
	etherHeader = 14
	ipv6Header  = 40
	protoICMP6  = 58
	protoVRRP   = 112
)

// commandTimeout limits one command or HTTP request.
const commandTimeout = time.Minute

// run runs a command outside the lab's namespaces. If the command fails, the error includes its
// output.
func run(name string, args ...string) error {
	out, err := exec.Command(name, args...).CombinedOutput()
	if err != nil {
		return fmt.Errorf("%s %s: %w: %s", name, strings.Join(args, " "), err, strings.TrimSpace(string(out)))
	}
	return nil
}

func addHost(t *testing.T, l *lab.Lab, name string, n int) *lab.Host {
	t.Helper()
	return must.Get(l.AddHost(name, n))(t)
}

// runOn runs a command on the host, and returns its exit code and combined output.
func runOn(t *testing.T, h *lab.Host, args ...string) (code int, out string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), commandTimeout)
	defer cancel()
	var buf bytes.Buffer
	cmd := exec.CommandContext(ctx, args[0], args[1:]...)
	cmd.Stdout = &buf
	cmd.Stderr = &buf
	must.Do(t, h.Do(cmd.Start))
	err := cmd.Wait()
	var exit *exec.ExitError
	if err != nil && !errors.As(err, &exit) {
		t.Fatalf("run %q on %s: %v", args, h.Name, err)
	}
	return cmd.ProcessState.ExitCode(), buf.String()
}

// runIP runs ip(8) on the host and returns its output. It fails the test if the command fails.
func runIP(t *testing.T, h *lab.Host, args ...string) string {
	t.Helper()
	code, out := runOn(t, h, append([]string{"ip"}, args...)...)
	if code != 0 {
		t.Fatalf("ip %s on %s exited with %d: %s", strings.Join(args, " "), h.Name, code, out)
	}
	return out
}

// fencedInterfaces returns the host's interfaces that have a tc BPF program attached.
func fencedInterfaces(t *testing.T, h *lab.Host) (devices []string) {
	t.Helper()
	must.Do(t, h.Do(func() error {
		list, err := net.Interfaces()
		if err != nil {
			return err
		}
		for _, ifi := range list {
			has, err := hasPrograms(ifi.Index)
			if err != nil {
				return err
			}
			if has {
				devices = append(devices, ifi.Name)
			}
		}
		return nil
	}))
	return devices
}

func hasPrograms(index int) (bool, error) {
	for _, side := range []ebpf.AttachType{ebpf.AttachTCXIngress, ebpf.AttachTCXEgress} {
		r, err := link.QueryPrograms(link.QueryOptions{Target: index, Attach: side})
		if err != nil && !errors.Is(err, ebpf.ErrNotSupported) && !errors.Is(err, unix.EINVAL) {
			return false, err
		}
		if err == nil && len(r.Programs) > 0 {
			return true, nil
		}
	}
	qdiscs, err := netlink.QdiscList(&netlink.Device{LinkAttrs: netlink.LinkAttrs{Index: index}})
	if err != nil {
		return false, err
	}
	for _, q := range qdiscs {
		if q.Type() == "clsact" && q.Attrs().LinkIndex == index {
			return true, nil
		}
	}
	return false, nil
}

func hasAddress(t *testing.T, n *lab.Node, ip netip.Addr) bool {
	t.Helper()
	_, held, err := n.Host.LookupAddress(ip)
	must.Do(t, err)
	return held
}

// mountTmpfs mounts a tmpfs at path until the test ends.
func mountTmpfs(t *testing.T, path string, flags uintptr, options string) {
	t.Helper()
	must.Do(t, unix.Mount("quorate-lab", path, "tmpfs", flags, options))
	t.Cleanup(func() {
		if err := unix.Unmount(path, unix.MNT_DETACH); err != nil {
			t.Error(err)
		}
	})
}

// loadNFTables applies an nftables script on the host.
func loadNFTables(t *testing.T, h *lab.Host, script string) {
	t.Helper()
	cmd := exec.Command("nft", "-f", "-")
	cmd.Stdin = strings.NewReader(script)
	var out strings.Builder
	cmd.Stdout = &out
	cmd.Stderr = &out
	must.Do(t, h.Do(cmd.Start))
	if err := cmd.Wait(); err != nil {
		t.Fatalf("nft on %s: %v: %s", h.Name, err, &out)
	}
}

// newFrameSender returns a function that sends raw frames from a host. It overwrites the source MAC
// address with the host's own. Otherwise the switch would redirect another host's traffic, which is
// a network fault that quorate cannot repair.
func newFrameSender(t *testing.T, h *lab.Host) func(frame []byte) error {
	t.Helper()
	var conn *packet.Conn
	must.Do(t, h.Do(func() (err error) {
		conn, err = packet.Listen(h.Interface(), packet.Raw, unix.ETH_P_LOOPBACK, nil) // it only sends
		return err
	}))
	t.Cleanup(func() { _ = conn.Close() })
	return func(frame []byte) error {
		copy(frame[6:12], h.MAC[:])
		_, err := conn.WriteTo(frame, &packet.Addr{HardwareAddr: frame[:6]})
		return err
	}
}

// servedBy sends one datagram to the echo service at address. It returns the name of the host that
// replies, or "" if none does.
func servedBy(t *testing.T, from *lab.Host, address string) string {
	t.Helper()
	const request = "who?"
	var name string
	must.Do(t, from.Do(func() error {
		conn, err := net.Dial("udp", address)
		if err != nil {
			return nil // there is no route at the moment
		}
		defer func() { _ = conn.Close() }()
		if _, err := conn.Write([]byte(request)); err != nil {
			return nil
		}
		if err := conn.SetReadDeadline(time.Now().Add(200 * time.Millisecond)); err != nil {
			return err
		}
		b := make([]byte, 256)
		if n, err := conn.Read(b); err == nil {
			name = strings.TrimPrefix(string(b[:n]), request)
		}
		return nil
	}))
	return name
}

// hostPrefix returns the /24 address that consists of network followed by the host's number.
func hostPrefix(h *lab.Host, network string) string {
	return network + h.IPv4.String()[len("10.0.0."):] + "/24"
}

// addBridge adds another LAN to the lab's switch.
func addBridge(t *testing.T, l *lab.Lab, name string) {
	t.Helper()
	ns := l.SwitchNamespace()
	must.Do(t, run("ip", "-n", ns, "link", "add", name, "type", "bridge",
		"stp_state", "0", "forward_delay", "0", "mcast_snooping", "0"))
	must.Do(t, run("ip", "-n", ns, "link", "set", name, "up"))
}
