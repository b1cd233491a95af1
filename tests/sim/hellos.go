package sim

import (
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/lan"
	"github.com/quorate/quorate/vipctl/hello"
)

// Like a real hello socket, a simulated one holds helloSocketCapacity frames, and reports an overflow
// from helloSocketOverflow frames on.
const (
	helloSocketCapacity = 80
	helloSocketOverflow = 64
)

// A lanWatcher is the simulator's counterpart of package lanwatch: it provides the sockets and the
// timer for the lan.Node of one process.
type lanWatcher struct {
	node    lan.Node
	links   map[string]*watchedLink // by interface name
	timerAt time.Duration           // true time of the active timer; 0 if none
}

// A watchedLink holds the hello socket of one interface, and what the agent was told about its LAN.
type watchedLink struct {
	queue  []queuedFrame
	state  hello.State
	losses int
}

type queuedFrame struct {
	at      election.Instant
	payload []byte
}

// lanState returns the state of an interface's LAN that was last reported to the agent, or zero.
func (p *process) lanState(link string) hello.State {
	if l := p.hellos.links[link]; l != nil {
		return l.state
	}
	return 0
}

// lanLosses returns how often the state of an interface's LAN has become hello.Lost.
func (p *process) lanLosses(link string) int {
	if l := p.hellos.links[link]; l != nil {
		return l.losses
	}
	return 0
}

// lanGen returns the core.HelloLink.Gen of an interface, or 0 if the process sends no hellos on it.
func (p *process) lanGen(link string) uint64 {
	if port := p.hellos.node.Port(link); port != nil {
		return port.Config().Gen
	}
	return 0
}

// SetHelloLinks replaces the set of interfaces on which the process sends hellos.
func (p hostPort) SetHelloLinks(config core.SetHelloLinks) {
	if p.hellos.links == nil {
		p.hellos.links = map[string]*watchedLink{}
	}
	for _, on := range config.Links {
		if p.hellos.links[on.Link] == nil {
			p.hellos.links[on.Link] = &watchedLink{}
		}
	}
	p.hellos.node.Configure(p.clock(), config)
	p.armLANTimer()
}

// suspectLAN starts the burst test on every client LAN, because a path to another node has failed.
func (p *process) suspectLAN() {
	for _, port := range p.hellos.node.Ports() {
		port.Suspect(p.clock(), lan.PathFailure{}, nil)
	}
	p.armLANTimer()
}

// armLANTimer makes sure that stepLAN runs when the lan.Node is due.
func (p *process) armLANTimer() {
	due := p.hellos.node.DueAt()
	if due == 0 {
		return
	}
	at := p.w.now + p.timerDelay(due)
	if p.hellos.timerAt != 0 && p.hellos.timerAt <= at {
		return // the earlier timer rearms itself when it fires
	}
	p.hellos.timerAt = at
	p.w.after(at-p.w.now, func() {
		if p.hellos.timerAt == at {
			p.whenThawed(p.stepLAN)
		}
	})
}

// stepLAN runs the ports that are due.
func (p *process) stepLAN() {
	p.hellos.timerAt = 0
	now := p.clock()
	for _, port := range p.hellos.node.Ports() {
		if port.NeedsSocket(now) {
			p.hellos.links[port.Config().Link].queue = nil
			port.SocketOpened()
		}
		if port.NeedsFrames(now) {
			p.readFrames(port, now)
		}
	}
	actions, messages := p.hellos.node.Step(now)
	for _, do := range actions {
		p.performLANActions(do)
	}
	for _, m := range messages {
		p.sendBurstReports(m)
	}
	p.armLANTimer()
}

func (p *process) readFrames(port *lan.Port, now election.Instant) {
	l := p.hellos.links[port.Config().Link]
	for _, f := range l.queue {
		frame, err := hello.Parse(f.payload)
		if err != nil {
			p.w.violatef("%s received the hello frame %x: %v", p.node.Name, f.payload, err)
		}
		port.Receive(f.at, frame)
	}
	if len(l.queue) >= helloSocketOverflow {
		port.RecordOverflow(now)
	}
	l.queue = l.queue[:0]
}

func (p *process) performLANActions(do lan.Actions) {
	on := do.Port.Config()
	if do.BurstFrame != nil {
		p.broadcastFrame(on.Link, *do.BurstFrame)
	}
	if do.Frame != nil {
		p.broadcastFrame(on.Link, *do.Frame)
	}
	for _, ev := range do.Events {
		if result, ok := ev.(core.HelloResult); ok {
			p.recordLANState(on.Link, result.State)
		}
		p.post(ev)
	}
	if do.Ping {
		p.w.pingNeighbors(on.Link, p.i, func() { do.Port.RecordReply(p.clock(), on.Gen) })
	}
}

func (p *process) recordLANState(link string, state hello.State) {
	l := p.hellos.links[link]
	if state == hello.Lost && l.state != hello.Lost {
		p.w.tracef("n%d has lost the LAN on %s", p.i+1, link)
		l.losses++
	}
	l.state = state
}

// broadcastFrame queues a frame in the socket of every process that it reaches, even a frozen one.
func (p *process) broadcastFrame(link string, frame hello.Hello) {
	payload := frame.Append(nil)
	for _, to := range p.w.hosts {
		o := to.process
		if to == p.host || !o.alive || o.lanGen(link) == 0 {
			continue
		}
		p.w.sendHello(link, p.i, to.i, func() {
			if l := o.hellos.links[link]; len(l.queue) < helloSocketCapacity {
				l.queue = append(l.queue, queuedFrame{o.clock(), payload})
			}
		})
	}
}

// sendBurstReports sends a message to all other hosts, on every cluster network.
func (p *process) sendBurstReports(m lan.BurstReports) {
	for _, to := range p.w.hosts {
		if to == p.host {
			continue
		}
		receive := func() {
			to.hellos.node.ReceiveReports(to.clock(), m)
			to.armLANTimer()
		}
		for _, path := range p.pathsTo(to) {
			p.w.transmit(p.host, to, path, func() { to.whenThawed(receive) })
		}
	}
}
