package main

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/quorate/quorate/tests/e2e/lab"
)

const (
	streamCount = 50 // each connection is served by its own process on the machine
	// streamBlockSize is large enough to exercise the NIC's segmentation offload.
	streamBlockSize = 1 << 14
	observePeriod   = 20 * time.Second // after each step, as long as the daemon's limit for a stop
)

// serveEcho starts a TCP echo service on every machine.
func (c *cluster) serveEcho(ctx context.Context) error {
	serve := fmt.Sprintf(`
		printf '[Socket]\nListenStream=%d\nAccept=yes\nMaxConnections=%d\n' >/run/systemd/system/echo.socket
		printf '[Service]\nExecStart=/bin/cat\nStandardInput=socket\n' >/run/systemd/system/echo@.service
		systemctl daemon-reload && systemctl start echo.socket`, lab.EchoPort, 2*streamCount)
	_, err := c.runOnAll(ctx, serve)
	return err
}

// moveWithStreams moves the group away from its owner while clients use TCP connections to it, and
// then calls afterMove. It fails if any connection breaks.
func (c *cluster) moveWithStreams(
	ctx context.Context, owner *machine, afterMove func(context.Context, *machine, *lab.TCPStreams) error,
) error {
	if err := c.serveEcho(ctx); err != nil {
		return err
	}
	if err := c.settle(ctx); err != nil {
		return err
	}
	// Wait for the nodes to exchange hellos on a new interface, from which they learn which peers
	// can relay.
	if err := lab.Sleep(ctx, observePeriod); err != nil {
		return err
	}
	// The group may have moved while the machine's interfaces were reconfigured.
	if now, err := c.owner(); err != nil || now != owner {
		if _, err := owner.run(ctx, "quorate move web "+owner.name); err != nil {
			return err
		}
	}
	streams, err := c.outside.StartStreams([]netip.Addr{lab.VIP4.Addr()}, streamCount, streamBlockSize, time.Second)
	if err != nil {
		return err
	}
	defer func() { _ = streams.Close() }() // failures are reported below
	err = c.moveUnderLoad(ctx, owner)
	if err == nil {
		err = checkProgress(ctx, streams)
	}
	if err == nil {
		err = afterMove(ctx, owner, streams)
	}
	if n := streams.NumFailed(); n > 0 {
		err = errors.Join(err, fmt.Errorf("%d of %d connections broke, want none; first error: %w",
			n, streamCount, streams.Errors[0]))
	}
	return err
}

const (
	loadStreams, loadBlockSize = 4, 1 << 16
	// minKeptShare is the share of its throughput that a transfer must keep after a move. The relay
	// adds a second emulated machine to the path. If large frames are lost, about 1% is left.
	minKeptShare = 0.15
)

// moveUnderLoad moves the group away from its owner, and compares the throughput of a transfer
// before and after the move.
func (c *cluster) moveUnderLoad(ctx context.Context, owner *machine) error {
	load, err := c.outside.StartStreams([]netip.Addr{lab.VIP4.Addr()}, loadStreams, loadBlockSize, 0)
	if err != nil {
		return err
	}
	defer func() { _ = load.Close() }() // a broken stream shows in the throughput
	// The machine first starts a process for each earlier connection, which can outlast the
	// measurement.
	if err := awaitEcho(ctx, load); err != nil {
		return err
	}
	direct, err := throughput(ctx, load)
	if err != nil {
		return err
	}
	if direct == 0 {
		return errors.New("the transfer stalled before the move, so there is no throughput to compare with")
	}
	if _, err := owner.run(ctx, "quorate move web "+c.machines[owner.number%len(c.machines)].name); err != nil {
		return err
	}
	kept, err := throughput(ctx, load)
	if err != nil {
		return err
	}
	fmt.Printf("         throughput: %.2f MB/s direct, %.2f MB/s kept\n", direct/1e6, kept/1e6)
	if kept <= minKeptShare*direct {
		return fmt.Errorf("throughput of kept connections is too low: %.2f MB/s, down from %.2f MB/s before the move",
			kept/1e6, direct/1e6)
	}
	return nil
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

// throughput returns the bytes per second that the streams echo, once they have settled.
func throughput(ctx context.Context, streams *lab.TCPStreams) (float64, error) {
	const settle, period = 5 * time.Second, 10 * time.Second
	if err := lab.Sleep(ctx, settle); err != nil {
		return 0, err
	}
	before := streams.BytesEchoed.Load()
	err := lab.Sleep(ctx, period)
	return float64(streams.BytesEchoed.Load()-before) / period.Seconds(), err
}

// checkProgress waits for observePeriod, and fails if the streams echoed no data in that time.
func checkProgress(ctx context.Context, streams *lab.TCPStreams) error {
	before := streams.BytesEchoed.Load()
	if err := lab.Sleep(ctx, observePeriod); err != nil {
		return err
	}
	if streams.BytesEchoed.Load() == before {
		return errors.New("the open connections echoed no data after the last step")
	}
	return nil
}

func moveBack(ctx context.Context, to *machine, streams *lab.TCPStreams) error {
	if _, err := to.run(ctx, "quorate move web "+to.name); err != nil {
		return err
	}
	return checkProgress(ctx, streams)
}

// stopWithStreams stops the daemon on the previous owner, which still serves the connections.
// systemd must wait until they are closed, and then report success.
func stopWithStreams(ctx context.Context, old *machine, streams *lab.TCPStreams) error {
	var stop errgroup.Group
	stop.Go(func() error {
		_, err := old.run(ctx, "systemctl stop quorate\nsystemctl show -p Result quorate | grep -x Result=success")
		return err
	})
	err := checkProgress(ctx, streams)
	if n := streams.NumFailed(); n == 0 {
		_ = streams.Close() // lets the daemon exit
	}
	return errors.Join(err, stop.Wait())
}
