package bubble

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/admin"
	"github.com/quorate/quorate/internal/api"
	"github.com/quorate/quorate/internal/cluster"
	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/doctor/drill"
	"github.com/quorate/quorate/internal/forecast"
	"github.com/quorate/quorate/internal/nodestatus"
	linux "github.com/quorate/quorate/vipctl/kernel"
)

// TestDrill runs `quorate try` at the default lease. The drill must pass, which requires an outage
// within the worst case that `quorate check` prints, and must report the outage that really
// occurred.
func TestDrill(t *testing.T) {
	for _, tt := range []struct {
		kill       bool
		ownerLeads bool
		maxOutage  time.Duration
	}{
		{kill: false, ownerLeads: true, maxOutage: 50 * time.Millisecond},
		{kill: false, ownerLeads: false, maxOutage: 50 * time.Millisecond},
		{kill: true, ownerLeads: true, maxOutage: 858 * time.Millisecond},
		{kill: true, ownerLeads: false, maxOutage: 858 * time.Millisecond},
	} {
		t.Run(fmt.Sprintf("kill=%t,ownerLeads=%t", tt.kill, tt.ownerLeads), func(t *testing.T) {
			for s := range seedRange(max(1, numSeeds()/3)) {
				synctest.Test(t, func(t *testing.T) {
					c, drills := formWithDrills(t, s, fsm.Member, config.DefaultLease)
					owner := c.owner()
					asker := c.otherHost(owner)
					if tt.ownerLeads {
						c.prepare(owner)
					} else {
						c.prepare(asker)
					}
					c.checkDrill(drills[asker], tt.kill, tt.maxOutage)
					c.killAll()
				})
			}
		})
	}
}

// TestDrillOnPair is like TestDrill with a witness at another site, so that the standby must measure
// its own takeover.
func TestDrillOnPair(t *testing.T) {
	skipWithRaceDetector(t)
	for name, tt := range map[string]struct {
		kill, onOwner bool
		maxOutage     time.Duration
	}{
		"move on the owner":   {onOwner: true, maxOutage: 50 * time.Millisecond},
		"move on the standby": {maxOutage: 50 * time.Millisecond},
		"kill":                {kill: true, maxOutage: 858 * time.Millisecond},
	} {
		t.Run(name, func(t *testing.T) {
			for s := range seedRange(max(1, numSeeds()/3)) {
				synctest.Test(t, func(t *testing.T) {
					c, drills := formWithDrills(t, s, fsm.Witness, config.DefaultLease)
					asker := c.owner()
					c.prepare(asker)
					if !tt.onOwner {
						asker = c.hosts[1-asker.i]
					}
					c.checkDrill(drills[asker], tt.kill, tt.maxOutage)
					c.killAll()
				})
			}
		})
	}
}

// TestDrillOnSlowDisks runs a drill on a pair whose worst case exceeds the longest probing time. The
// drill must not be refused, because no value of --for would satisfy it.
func TestDrillOnSlowDisks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, drills := formWithDrills(t, *first, fsm.Witness, 3*time.Second)
		standby := c.hosts[1-c.owner().i]
		c.prepare(standby)
		c.setSteadySyncTime(180 * time.Millisecond)
		c.run(2 * time.Minute)
		report := c.checkDrill(drills[standby], true, 5*time.Second)
		if report.WorstFailoverMS <= float64(report.DurationMS) {
			c.fail("the worst case is %g ms, want more than the probing time of %d ms",
				report.WorstFailoverMS, report.DurationMS)
		}
		c.killAll()
	})
}

// formWithDrills forms a cluster of three hosts that take part in drills. third is the role of the
// last one.
func formWithDrills(t *testing.T, seed uint64, third fsm.Role, lease time.Duration) (*testCluster, map[*host]*admin.Drills) {
	c := newCluster(t, 3, seed)
	c.hosts[2].role = third
	c.lease = lease
	drills := map[*host]*admin.Drills{}
	c.editConfig = func(p *process, cfg *cluster.Config) {
		d := admin.NewDrills(&admin.Node{Config: cfg.Config, Log: p.log()})
		d.Host = drillHost{p}
		cfg.Operator = admin.PeerHandler{Drills: d}
		drills[p.host] = d
	}
	c.form()
	for h, d := range drills {
		d.Member = h.proc.member
		d.Agent = h.proc.member.Agent()
		d.Status = func(ctx context.Context) (nodestatus.Status, error) {
			s, inputs, err := d.Agent.StatusWithInputs(ctx)
			if err != nil {
				return s, err
			}
			d.Member.Describe(&s)
			new(forecast.Forecaster).Annotate(&s, inputs)
			return s, nil
		}
	}
	return c, drills
}

// checkDrill runs one drill on the group web, and compares the report with the simulated kernels.
func (c *testCluster) checkDrill(d *admin.Drills, kill bool, maxOutage time.Duration) api.TryReport {
	c.t.Helper()
	old := c.owner()
	var report api.TryReport
	done := make(chan error, 1)
	go func() {
		var err error
		report, err = d.Try(c.t.Context(), api.TryRequest{Group: "web", Kill: kill}, "root")
		done <- err
	}()
	actual := c.gap(maxOutage + 3*time.Second)
	if err := <-done; err != nil || !report.Passed {
		c.fail("Try = %+v, %v; want a drill that passes", report, err)
	}
	if now := c.owner(); now == old || report.Owner != old.name() || report.NewOwner != now.name() {
		c.fail("the drill reports an owner change from %s to %s, want the actual one from %s to another host (now %s)",
			report.Owner, report.NewOwner, old.name(), now.name())
	}
	if want := c.hosts[2].role == fsm.Witness; report.SelfMeasured != want {
		c.fail("the drill reports SelfMeasured = %t, want %t", report.SelfMeasured, want)
	}
	reported := time.Duration(report.OutageMS * float64(time.Millisecond))
	if reported > maxOutage {
		c.fail("the drill reports an outage of %v, want at most %v", reported, maxOutage)
	}
	// The probe notices both ends of the outage up to one interval late, and gap samples every 1
	// ms.
	tolerance := 2*drill.RequestInterval + time.Millisecond
	if report.SelfMeasured {
		tolerance += drill.RequestInterval // between two samples of the standby's state
	}
	if (reported - actual).Abs() > tolerance {
		c.fail("the drill reports an outage of %v, want the actual outage of %v within %v", reported, actual, tolerance)
	}
	return report
}

// A drillHost is the admin.DrillHost of a simulated process.
type drillHost struct{ proc *process }

func (h *host) mac() net.HardwareAddr { return net.HardwareAddr{2, 0, 0, 0, 0, byte(h.i + 1)} }

func (d drillHost) LinkFor(netip.Addr, string) (linux.LinkInfo, error) {
	if d.proc.host.role == fsm.Witness {
		return linux.LinkInfo{}, linux.ErrNoLink
	}
	return linux.LinkInfo{Name: "eth0", MAC: d.proc.host.mac()}, nil
}

// Probe gets a reply from every other host that serves addr when the request is sent.
func (d drillHost) Probe(ctx context.Context, _ string, addr netip.Addr, onRequest func(time.Time),
	onReply func(time.Time, net.HardwareAddr)) error {
	c := d.proc.host.c
	for pause(ctx, drill.RequestInterval) == nil {
		onRequest(time.Now())
		c.checker.mu.Lock()
		for _, h := range c.hosts {
			if h != d.proc.host && h.kernel.serves(addr) {
				onReply(time.Now(), h.mac())
			}
		}
		c.checker.mu.Unlock()
	}
	return nil
}

func (d drillHost) Kill() { d.proc.kill(false) }
