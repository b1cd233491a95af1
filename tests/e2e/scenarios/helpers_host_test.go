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

// call runs a command inside the host and returns its exit code and all it printed.
func call(t *testing.T, h *lab.Host, args ...string) (code int, out string) {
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
		t.Fatalf("%s: %v", strings.Join(args, " "), err)
	}
	return cmd.ProcessState.ExitCode(), buf.String()
}

func ip(t *testing.T, h *lab.Host, args ...string) string {
	t.Helper()
	code, out := call(t, h, append([]string{"ip"}, args...)...)
	if code != 0 {
		t.Fatalf("%s: ip %s: %s", h.Name, strings.Join(args, " "), out)
	}
	return out
}

// fenced lists the host's devices that have a BPF program in traffic control.
func fenced(t *testing.T, h *lab.Host) (devices []string) {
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

func holds(t *testing.T, n *lab.Node, ip netip.Addr) bool {
	t.Helper()
	_, held, err := n.Host.LookupAddress(ip)
	must.Do(t, err)
	return held
}

// mountTmpfs puts a file system of its own under a path for as long as the test runs.
func mountTmpfs(t *testing.T, path string, flags uintptr, options string) {
	t.Helper()
	must.Do(t, unix.Mount("quorate-lab", path, "tmpfs", flags, options))
	t.Cleanup(func() {
		if err := unix.Unmount(path, unix.MNT_DETACH); err != nil {
			t.Error(err)
		}
	})
}

// filter loads a script into the host's own packet filter.
func filter(t *testing.T, h *lab.Host, script string) {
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

// sender sends frames from a host, with its own hardware address: with another's the switch would
// send that one's traffic here, which is a fault of the network that no program can mend.
func sender(t *testing.T, h *lab.Host) func(frame []byte) error {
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

// servedBy is the host whose echo service answers one datagram; empty: none.
func servedBy(t *testing.T, from *lab.Host, address string) string {
	t.Helper()
	const question = "who?"
	var name string
	must.Do(t, from.Do(func() error {
		conn, err := net.Dial("udp", address)
		if err != nil {
			return nil // no way to it for now
		}
		defer func() { _ = conn.Close() }()
		if _, err := conn.Write([]byte(question)); err != nil {
			return nil
		}
		if err := conn.SetReadDeadline(time.Now().Add(200 * time.Millisecond)); err != nil {
			return err
		}
		b := make([]byte, 256)
		if n, err := conn.Read(b); err == nil {
			name = strings.TrimPrefix(string(b[:n]), question)
		}
		return nil
	}))
	return name
}

func own(h *lab.Host, network string) string {
	return network + h.IPv4.String()[len("10.0.0."):] + "/24"
}
