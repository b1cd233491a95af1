package main

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"path/filepath"
	"time"

	"github.com/quorate/quorate/tests/e2e/lab"
	"github.com/quorate/quorate/tests/e2e/readme"
)

const (
	lvsName = "LVS"
	lvsDir  = "lvs" // in the output directory
	lvsPage = "docs/migrate-lvs.md"
)

// selectsLVS reports whether the flags select the migration of a load balancer.
func (o options) selectsLVS() bool { return o.selects(fault{name: lvsName}) }

// An lvsStep is an action on the pair, after which both virtual servers must work.
type lvsStep struct {
	name  string
	do    func(*lvsPair, context.Context) error
	owner string // the machine that must hold the VIPs afterwards
	// keepsConnections requires that open connections survive, for which the sync daemon must work.
	keepsConnections bool
	// vrrpOnly marks a step in which only keepalived runs, which does not rule out two owners.
	vrrpOnly bool
}

var lvsSteps = []lvsStep{
	{name: "keepalived alone", do: (*lvsPair).startKeepalived, owner: "n1", vrrpOnly: true},
	{name: "import", do: (*lvsPair).importConfigs, owner: "n1", vrrpOnly: true},
	{name: "cut-over", do: follow("Edit the sync daemon", "Cut over"), owner: "n1"},
	{name: "checks", do: (*lvsPair).checkMigrated, owner: "n1"},
	{name: "drain", do: onN1(script("quorate drain n1")), owner: "n2", keepsConnections: true},
	{name: "failback", do: onN1(script("quorate undrain n1")), owner: "n1", keepsConnections: true},
	{name: "keepalived stops on the owner", do: onN1(script("systemctl stop keepalived")), owner: "n2"},
	{name: "keepalived starts again", do: onN1(script("systemctl start keepalived")), owner: "n1"},
	{name: "the owner shuts down", do: onN1(shutDown), owner: "n2"},
	{name: "the previous owner boots", do: onN1(boot), owner: "n1"},
	{name: "checks after the reboot", do: (*lvsPair).checkMigrated, owner: "n1"},
	{name: "undo", do: follow("Undo the cut-over"), owner: "n1"},
	{name: "checks after the undo", do: follow(lvsCheckSection), owner: "n1", vrrpOnly: true},
	{name: "keepalived fails over", do: onN1(script("systemctl stop keepalived")), owner: "n2", vrrpOnly: true},
}

const lvsCheckSection = "Check the load balancer"

// runLVS migrates a pair of keepalived load balancers as lvsPage says, and undoes that. It needs
// machines on which quorate has never run, so it has its own lab.
func (r *report) runLVS(ctx context.Context, opt options, img image) error {
	return withLab(filepath.Join(opt.out, lvsDir), func(l *lab.Lab, share string) error {
		r.logf("%s: booting 2 machines with Linux %s", lvsName, r.Linux)
		machines, err := bootMachines(ctx, l, 2, img, func() error {
			return buildPackage(ctx, share, "old.deb", installedVersion)
		})
		if err != nil {
			return err
		}
		p, err := newLVSPair(ctx, l, machines, share, opt)
		if err != nil {
			return err
		}
		defer p.probe.close()
		for _, step := range lvsSteps {
			name := lvsName + ": " + step.name
			r.logf("%s", name)
			v, err := p.runStep(ctx, step)
			if err != nil {
				return fmt.Errorf("%s: %w", name, err)
			}
			r.logf("  %s", v)
			if !step.vrrpOnly {
				r.Faults = append(r.Faults, faultResult{Fault: name, verdict: v})
			}
		}
		return nil
	})
}

// runStep performs a step, checks its result, and evaluates the whole period.
func (p *lvsPair) runStep(ctx context.Context, step lvsStep) (verdict, error) {
	from := lab.Now()
	var streams *lab.TCPStreams
	if step.keepsConnections {
		var err error
		if streams, err = p.outside.StartStreams(lvsVIPs, 5, 64, time.Second); err != nil {
			return verdict{}, err
		}
		defer func() { _ = streams.Close() }() // failures are reported below
		// IPVS synchronizes a connection only after its first few packets.
		if err := checkProgress(ctx, streams); err != nil {
			return verdict{}, err
		}
	}
	if err := step.do(p, ctx); err != nil {
		return verdict{}, err
	}
	if err := p.awaitService(ctx, step.owner); err != nil {
		return verdict{}, err
	}
	if streams != nil {
		if err := errors.Join(checkProgress(ctx, streams), streams.Close()); err != nil {
			return verdict{}, fmt.Errorf("open connections did not survive: %w", err)
		}
	}
	return p.probe.evaluate(from, lab.Now())
}

// onN1 returns an action that performs step on n1, the preferred owner.
func onN1(step func(context.Context, *machine) error) func(*lvsPair, context.Context) error {
	return func(p *lvsPair, ctx context.Context) error { return step(ctx, p.machines[0]) }
}

// follow returns an action that runs the commands in the given sections of lvsPage verbatim, and
// compares their output with the page.
func follow(sections ...string) func(*lvsPair, context.Context) error {
	return func(p *lvsPair, ctx context.Context) error {
		commands, err := readme.ReadCommands(lvsPage, sections...)
		if err != nil {
			return err
		}
		for _, c := range commands {
			if err := p.runCommand(ctx, c); err != nil {
				return fmt.Errorf("%s: %w", lvsPage, err)
			}
		}
		return nil
	}
}

// runCommand runs a command of the manual on the machines that its prompt names.
func (p *lvsPair) runCommand(ctx context.Context, c readme.Command) error {
	ran := false
	for _, m := range p.machines {
		if !c.RunsOn(m.name) {
			continue
		}
		ran = true
		out, err := m.run(ctx, c.Line)
		if err != nil {
			return err
		}
		if err := c.CheckOutput(out); err != nil {
			return fmt.Errorf("%s: %w", m.name, err)
		}
	}
	if !ran {
		return fmt.Errorf("the prompt of %q names %s, want n1, n2 or all", c.Line, c.Host)
	}
	return nil
}

// noKeepalivedAdvice fails if a command mentions keepalived other than in the list of health checks.
// Findings about other things, such as a slow disk, are normal on an emulated machine.
const noKeepalivedAdvice = `set -e
quorate status --wait 10m
quorate check /etc/quorate/quorate.yaml >/run/advice 2>&1 || { cat /run/advice; exit 1; }
quorate status >>/run/advice 2>&1 || [ $? = 1 ]
quorate doctor --time 8s >>/run/advice 2>&1 || [ $? = 1 ]
cat /run/advice
grep -q '^health check keepalived: process keepalived' /run/advice
! grep -v '^ *health check' /run/advice | grep -i keepalived`

// checkMigrated runs the checks of the page, and quorate's own on both machines.
func (p *lvsPair) checkMigrated(ctx context.Context) error {
	if err := follow(lvsCheckSection)(p, ctx); err != nil {
		return err
	}
	// One at a time: two doctors at once overload the machines, and then skip tests.
	for _, m := range p.machines {
		if _, err := m.run(ctx, noKeepalivedAdvice); err != nil {
			return err
		}
	}
	return nil
}

// awaitService waits until owner holds the VIPs, and each virtual server serves a new connection.
func (p *lvsPair) awaitService(ctx context.Context, owner string) error {
	return await(ctx, "the virtual servers", statusInterval, func(ctx context.Context) error {
		if got := p.probe.owner(); got != owner {
			return fmt.Errorf("the VIP's owner is %q, want %s", got, owner)
		}
		return errors.Join(p.echo(ctx, directVIP), p.echo(ctx, natVIP))
	})
}

// echo fails unless a new connection to vip echoes data. Only the real servers have an echo service.
func (p *lvsPair) echo(ctx context.Context, vip netip.Addr) error {
	const timeout = 10 * time.Second
	stream, err := p.outside.StartStreams([]netip.Addr{vip}, 1, 64, time.Second)
	if err != nil {
		return err
	}
	defer func() { _ = stream.Close() }() // only the first echo counts
	for deadline := lab.Now().Add(timeout); stream.BytesEchoed.Load() == 0; {
		if lab.Now() > deadline {
			return fmt.Errorf("a connection to %s echoed no data in %s", vip, timeout)
		}
		if err := lab.Sleep(ctx, pollInterval); err != nil {
			return err
		}
	}
	return nil
}
