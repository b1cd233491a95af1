package sim

import (
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/host/lanwatch/cutoff"
	"github.com/quorate/quorate/vipctl/hello"
)

// A helloEndpoint is the interface on which a process sends and receives hellos.
type helloEndpoint struct {
	core.HelloLink // Gen is 0 while hellos are disabled
	hello.LANMonitor
	startedGen uint64      // the Gen with which the port was last started
	state      hello.State // the state last reported to the agent
	losses     int         // how often the state has become hello.Lost

	detector       cutoff.Detector
	roundScheduled bool // a round of the detector is scheduled
}

// SetHelloLinks starts or stops sending hellos on the interface that carries the VIPs.
func (p hostPort) SetHelloLinks(g core.SetHelloLinks) {
	on := &p.hellos
	on.Gen = 0
	for _, to := range g.Links {
		if to.Link != device {
			continue
		}
		on.HelloLink = to
		on.LANMonitor.Asks = to.HasPeers
		on.Cluster = g.Cluster
		on.Self = g.Self
		on.Nodes = g.Nodes
		on.detector.Self = g.Self
		on.detector.Nodes = g.Nodes
		on.detector.Lease = g.Lease
		if on.startedGen != to.Gen {
			on.startedGen = to.Gen
			on.detector.Stop()
			on.Begin(p.clock())
			p.scheduleHello(0, to.Gen)
		}
	}
}

// scheduleHello runs the hello port after d, and keeps rescheduling it for as long as generation
// gen is current, that is, until the carrier changes.
func (p *process) scheduleHello(d time.Duration, gen uint64) {
	p.w.after(d, func() {
		switch on := &p.hellos; {
		case !p.alive || on.Gen != gen:
		case p.frozen:
			p.scheduleHello(time.Millisecond, gen)
		default:
			next := p.stepHellos()
			p.scheduleHello(max(p.timerDelay(next), time.Millisecond), gen)
		}
	})
}

// stepHellos runs the hello port once, and returns when it is due again.
func (p *process) stepHellos() election.Instant {
	on := &p.hellos
	do := on.Step(p.clock())
	if do.News != nil {
		if do.News.State == hello.Lost && on.state != hello.Lost {
			on.losses++
		}
		on.state = do.News.State
		p.post(core.HelloResult{Link: on.Link, Gen: on.Gen, Status: *do.News})
	}
	if do.Say != nil {
		p.broadcastOnLAN(func(o *process) { o.hellos.Receive(o.clock(), *do.Say) })
	}
	if do.Ask {
		p.pingNeighbor()
	}
	return do.Next
}

// pingNeighbor records the reply of a neighbor, if one arrives in time.
func (p *process) pingNeighbor() {
	p.w.pingNeighbors(device, p.i, func() {
		p.hellos.RecordReply(p.clock())
		p.hellos.detector.RecordReply(p.clock())
	})
}

// broadcastOnLAN calls receive for every process that a frame reaches. Frozen processes receive the
// frame too, because it would wait in their socket.
func (p *process) broadcastOnLAN(receive func(*process)) {
	for _, to := range p.w.hosts {
		if o := to.process; to != p.host && o.alive && o.hellos.Gen != 0 {
			p.w.sendHello(device, p.i, to.i, func() { receive(o) })
		}
	}
}
