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
	talkers = 50 // connections, each of which is a process on the machine
	// Of a block: its frames are cut up by the card, or by what stands for one.
	talkSize = 1 << 14
	talkFor  = 20 * time.Second // after each step, longer than the unit's TimeoutStopSec
)

// serveEcho starts a TCP echo service on every machine.
func (c *cluster) serveEcho(ctx context.Context) error {
	serve := fmt.Sprintf(`
		printf '[Socket]\nListenStream=%d\nAccept=yes\nMaxConnections=%d\n' >/run/systemd/system/echo.socket
		printf '[Service]\nExecStart=/bin/cat\nStandardInput=socket\n' >/run/systemd/system/echo@.service
		systemctl daemon-reload && systemctl start echo.socket`, lab.EchoPort, 2*talkers)
	_, err := c.everywhere(ctx, serve)
	return err
}

// moveTalking moves the group away from its owner while clients talk to a service there, and goes
// on with then.
func (c *cluster) moveTalking(
	ctx context.Context, owner *machine, then func(context.Context, *machine, *lab.TCPStreams) error,
) error {
	if err := c.serveEcho(ctx); err != nil {
		return err
	}
	if err := c.settle(ctx); err != nil {
		return err
	}
	// The nodes say hello by a new device, and know then who can pass frames on.
	if err := lab.Sleep(ctx, talkFor); err != nil {
		return err
	}
	// The group may have left while the machine's devices changed.
	if now, err := c.owner(); err != nil || now != owner {
		if _, err := owner.do(ctx, "quorate move web "+owner.name); err != nil {
			return err
		}
	}
	talks, err := c.outside.StartStreams([]netip.Addr{lab.VIP4.Addr()}, talkers, talkSize, time.Second)
	if err != nil {
		return err
	}
	defer func() { _ = talks.Close() }() // the reasons are in talks.Broken
	err = c.moveUnderLoad(ctx, owner)
	if err == nil {
		err = goesOn(ctx, talks)
	}
	if err == nil {
		err = then(ctx, owner, talks)
	}
	if n := talks.NumFailed(); n > 0 {
		err = errors.Join(err, fmt.Errorf("%d of %d connections broke, one by %w", n, talkers, talks.Errors[0]))
	}
	return err
}

const (
	loadStreams, loadBlockSize = 4, 1 << 16
	// minKeptShare is the share of its throughput that a transfer must keep after a move. The relay
	// adds a second emulated machine to the path. If large frames are lost, about 1% is left.
	minKeptShare = 0.15
)

// moveUnderLoad moves the group away from its owner, and compares the throughput of a transfer before
// and after the move.
func (c *cluster) moveUnderLoad(ctx context.Context, owner *machine) error {
	load, err := c.outside.StartStreams([]netip.Addr{lab.VIP4.Addr()}, loadStreams, loadBlockSize, 0)
	if err != nil {
		return err
	}
	defer func() { _ = load.Close() }() // a broken stream shows in the throughput
	direct, err := throughput(ctx, load)
	if err != nil {
		return err
	}
	if _, err := owner.do(ctx, "quorate move web "+c.machines[owner.number%len(c.machines)].name); err != nil {
		return err
	}
	kept, err := throughput(ctx, load)
	if err != nil {
		return err
	}
	fmt.Printf("         throughput: %.2f MB/s direct, %.2f MB/s kept\n", direct/1e6, kept/1e6)
	if kept <= minKeptShare*direct {
		return fmt.Errorf("a kept transfer runs at %.2f MB/s, against %.2f MB/s before the move", kept/1e6, direct/1e6)
	}
	return nil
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

// goesOn waits, and fails if nothing passes any more.
func goesOn(ctx context.Context, talks *lab.TCPStreams) error {
	before := talks.BytesEchoed.Load()
	if err := lab.Sleep(ctx, talkFor); err != nil {
		return err
	}
	if talks.BytesEchoed.Load() == before {
		return errors.New("nothing passes since the last step")
	}
	return nil
}

func moveBack(ctx context.Context, to *machine, talks *lab.TCPStreams) error {
	if _, err := to.do(ctx, "quorate move web "+to.name); err != nil {
		return err
	}
	return goesOn(ctx, talks)
}

// stopTalking stops the daemon of the host where the connections go on. systemd must wait until
// they have ended, and then find that all went well.
func stopTalking(ctx context.Context, old *machine, talks *lab.TCPStreams) error {
	var stop errgroup.Group
	stop.Go(func() error {
		_, err := old.do(ctx, "systemctl stop quorate\nsystemctl show -p Result quorate | grep -x Result=success")
		return err
	})
	err := goesOn(ctx, talks)
	if n := talks.NumFailed(); n == 0 {
		_ = talks.Close() // closes them
	}
	return errors.Join(err, stop.Wait())
}
