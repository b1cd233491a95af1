package sim

import (
	"time"

	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/vipctl/hello"
)

// A clientLAN is the one that the addresses are on, beside the nodes' own network. Hellos are never drawn for, so that the
// other faults of a seed stay what they are.
type clientLAN struct {
	blocked     [maxHosts + 1][maxHosts + 1]bool // what is kept back, [from][to]
	hasNeighbor bool                             // a stranger is known there, who answers whoever reaches it
}

// stranger is that one's number.
const neighborIndex = maxHosts

// passes reports whether a frame on the clients' LAN gets from one to another.
func (w *World) lanDelivers(from, to int) bool {
	dead := func(i int) bool { return i != neighborIndex && w.hosts[i].noCarrier }
	return !w.lan.blocked[from][to] && !dead(from) && !dead(to)
}

// off keeps a host from everybody on the clients' LAN, or lets it be heard and hear again.
func (l *clientLAN) setIsolated(i int, isolated bool) {
	for o := range l.blocked {
		l.blocked[i][o], l.blocked[o][i] = isolated, isolated
	}
}

// A greeted is the device on which a process says hello.
type helloEndpoint struct {
	core.HelloLink // Gen 0: it is not said now
	hello.Port
	startedGen uint64      // the Gen with which the port began last
	state      hello.State // as the agent was told last
}

// Greet has the process say hello on the device that the addresses are on.
func (p hostPort) SetHelloLinks(g core.SetHelloLinks) {
	on := &p.hellos
	on.Gen = 0
	for _, to := range g.Links {
		if to.Link != device {
			continue
		}
		on.HelloLink, on.Port.Asks = to, to.HasPeers
		on.Cluster, on.Self, on.Nodes = g.Cluster, g.Self, g.Nodes
		if on.startedGen != to.Gen {
			on.startedGen = to.Gen
			on.Begin(p.clock())
			p.scheduleHello(0, to.Gen)
		}
	}
}

// greetIn takes the port's next turn after a while, and then the others, for as long as it has this carrier.
func (p *process) scheduleHello(d time.Duration, gen uint64) {
	p.w.after(d, func() {
		switch on := &p.hellos; {
		case !p.alive || on.Gen != gen:
		case p.frozen:
			p.scheduleHello(time.Millisecond, gen)
		default:
			do := on.Turn(p.clock())
			if do.News != nil {
				on.state = do.News.State
				p.post(core.HelloResult{Link: on.Link, Gen: gen, News: *do.News})
			}
			if do.Say != nil {
				p.broadcastHello(*do.Say)
			}
			if do.Ask && p.w.lan.hasNeighbor && p.w.lanDelivers(p.i, neighborIndex) && p.w.lanDelivers(neighborIndex, p.i) {
				on.Answered(p.clock())
			}
			p.scheduleHello(max(p.timerDelay(do.Next), time.Millisecond), gen)
		}
	})
}

// say has a hello heard by whom it reaches. What a frozen process gets waits in its socket.
func (p *process) broadcastHello(h hello.Hello) {
	for _, to := range p.w.hosts {
		if o := to.process; to != p.host && o.alive && o.hellos.Gen != 0 && p.w.lanDelivers(p.i, to.i) {
			o.hellos.Hear(o.clock(), h)
		}
	}
}
