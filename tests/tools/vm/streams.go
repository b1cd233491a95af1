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
