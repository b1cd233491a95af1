package main

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"os"
	"os/exec"
	"strings"

	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/tests/e2e/lab"
	"github.com/quorate/quorate/vipctl/rtnetlink"
)

// runScript runs a program on h with script as its standard input.
func runScript(h *lab.Host, script, program string, args ...string) error {
	return h.Do(func() error {
		cmd := exec.Command(program, args...)
		cmd.Stdin = strings.NewReader(script)
		if out, err := cmd.CombinedOutput(); err != nil {
			return fmt.Errorf("run %s on %s: %w: %s", program, h.Name, err, out)
		}
		return nil
	})
}

// runIP runs commands of the program ip on h.
func runIP(h *lab.Host, commands ...string) error {
	return runScript(h, strings.Join(commands, "\n")+"\n", "ip", "-batch", "-")
}

// setSysctl writes a file below /proc/sys on h.
func setSysctl(h *lab.Host, path, value string) error {
	return h.Do(func() error { return os.WriteFile("/proc/sys/"+path, []byte(value), 0) })
}

// addContainerInterfaces gives h a bridge with n veth ports, as Docker would for n containers.
func addContainerInterfaces(h *lab.Host, n int) error {
	peers, err := h.Lab().AddDetachedHost("containers")
	if err != nil {
		return err
	}
	commands := []string{"link add docker0 up type bridge"}
	for i := range n {
		commands = append(commands,
			fmt.Sprintf("link add c%d up master docker0 type veth peer name p%[1]d netns %s", i, peers.Namespace()))
	}
	return runIP(h, commands...)
}

// addForeignRoutes adds n routes to the main table of h, as a BGP daemon would. It sends them in
// batches, whereas ip would wait for the reply to each one.
func addForeignRoutes(h *lab.Host, n int) error {
	var batch rtnetlink.Batch
	for i := range n {
		appendForeignRoute(&batch, i)
	}
	err := h.Do(func() error {
		return rtnetlink.With(func(c *rtnetlink.Conn) error { return cmp.Or(c.Run(&batch, true)...) })
	})
	if err != nil {
		return fmt.Errorf("add routes to %s: %w", h.Name, err)
	}
	return nil
}

// appendForeignRoute appends the request for a route to the i-th /24 after 16.0.0.0, via 10.0.0.254.
func appendForeignRoute(b *rtnetlink.Batch, i int) {
	header := nl.RtMsg{RtMsg: unix.RtMsg{
		Family: unix.AF_INET, Dst_len: 24, Table: unix.RT_TABLE_MAIN, Protocol: unix.RTPROT_BGP, Type: unix.RTN_UNICAST,
	}}
	b.Add(unix.RTM_NEWROUTE, unix.NLM_F_CREATE, header.Serialize())
	b.Attr(unix.RTA_DST, binary.BigEndian.AppendUint32(nil, uint32(16<<24+i<<8)))
	b.Attr(unix.RTA_GATEWAY, []byte{10, 0, 0, 254})
}
