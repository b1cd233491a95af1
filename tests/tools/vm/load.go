package main

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os/exec"
	"time"

	"github.com/quorate/quorate/tests/e2e/lab"
)

const (
	loadStreams, loadBlockSize = 4, 1 << 16
	// maxRetransmitted is the share of its segments that each end of a transfer may retransmit after a
	// move. The delays of emulation cause up to 0.4%, and a relay that loses large frames about 20%.
	// Throughput cannot tell the two apart, because it depends on the CPU time that the machines get.
	maxRetransmitted = 0.03
)

// moveUnderLoad moves the group away from its owner during a transfer. It fails if the transfer then
// stalls or loses segments.
func (c *cluster) moveUnderLoad(ctx context.Context, owner *machine) error {
	load, err := c.outside.StartStreams([]netip.Addr{lab.VIP4.Addr()}, loadStreams, loadBlockSize, 0)
	if err != nil {
		return err
	}
	defer func() { _ = load.Close() }() // checked below
	// The machine first starts a process for each earlier connection, which can outlast the
	// measurement.
	if err := awaitEcho(ctx, load); err != nil {
		return err
	}
	if _, err := owner.run(ctx, "quorate move web "+c.machines[owner.number%len(c.machines)].name); err != nil {
		return err
	}
	const settle = 5 * time.Second // the move itself may lose segments
	if err := lab.Sleep(ctx, settle); err != nil {
		return err
	}
	before, err := c.countSegments(ctx, owner)
	if err != nil {
		return err
	}
	if err := checkProgress(ctx, load); err != nil {
		return err
	}
	after, err := c.countSegments(ctx, owner)
	if err != nil {
		return err
	}
	return errors.Join(
		checkRetransmissions("the client", before.client, after.client),
		checkRetransmissions(owner.name, before.server, after.server),
		load.Close())
}

// awaitEcho waits until the streams have echoed data.
func awaitEcho(ctx context.Context, streams *lab.TCPStreams) error {
	return await(ctx, "the echo service", pollInterval, func(context.Context) error {
		if streams.BytesEchoed.Load() == 0 {
			return fmt.Errorf("no data was echoed, and %d connections broke", streams.NumFailed())
		}
		return nil
	})
}

// segmentCounts holds the TCP counters of one host.
type segmentCounts struct{ sent, retransmitted int }

// transferCounts holds the TCP counters of both ends of a transfer.
type transferCounts struct{ client, server segmentCounts }

// countSegments reads the TCP counters of the client and of server.
func (c *cluster) countSegments(ctx context.Context, server *machine) (counts transferCounts, err error) {
	const nstat = "nstat -asz TcpOutSegs TcpRetransSegs"
	client, err := exec.CommandContext(ctx, "ip", "netns", "exec", c.outside.Namespace(), "sh", "-c", nstat).Output()
	if err != nil {
		return counts, fmt.Errorf("run nstat on the client: %w", err)
	}
	if counts.client, err = parseSegmentCounts(string(client)); err != nil {
		return counts, err
	}
	out, err := server.run(ctx, nstat)
	if err != nil {
		return counts, err
	}
	counts.server, err = parseSegmentCounts(out)
	return counts, err
}

func parseSegmentCounts(nstat string) (c segmentCounts, err error) {
	var rate float64
	const format = "#kernel\nTcpOutSegs %d %f\nTcpRetransSegs %d"
	if _, err := fmt.Sscanf(nstat, format, &c.sent, &rate, &c.retransmitted); err != nil {
		return c, fmt.Errorf("parse the output of nstat, %q: %w", nstat, err)
	}
	return c, nil
}

// checkRetransmissions fails if the host retransmitted too many segments between two readings.
func checkRetransmissions(host string, before, after segmentCounts) error {
	sent := after.sent - before.sent
	retransmitted := after.retransmitted - before.retransmitted
	summary := fmt.Sprintf("%s retransmitted %d of %d segments after the move", host, retransmitted, sent)
	if float64(retransmitted) >= maxRetransmitted*float64(sent) {
		return fmt.Errorf("%s, want less than %.0f%%", summary, 100*maxRetransmitted)
	}
	fmt.Printf("         %s\n", summary)
	return nil
}
