package agent

import (
	"context"
	"net"
	"net/netip"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/vipctl"
)

// A Fence is the agent's interface to the fence, which blocks the traffic of a VIP once its lease
// deadline has passed, without help from the daemon. Only the event loop calls it. With the setting
// "fence: lifetime", its methods do nothing.
//
// Set writes the deadline of each address; a zero deadline blocks the address at once. Set and
// Delete update as many addresses as they can, and the error names those that failed.
type Fence interface {
	Set(addrs []netip.Addr, until election.Instant) error
	// Delete removes the lease deadlines of addrs from the fence. The fence then keeps this host
	// from sending from these addresses, as if they had been passed to SetBlocklist.
	Delete(addrs []netip.Addr) error
	// SetBlocklist replaces the list of addresses that this host must not send from unless they
	// have an unexpired deadline. For realServerAddrs the host is a real server behind a load
	// balancer: it may send from these addresses, but may not claim them in ARP or NDP.
	SetBlocklist(addrs, realServerAddrs []netip.Addr) error
}

// A Host manages the addresses, routes and rules of this machine and sends announcements on its
// interfaces. Unless noted otherwise, its methods may block and are called outside the event loop.
type Host interface {
	// Install adds the addresses, then the routes, then the rules of r, each in order. Addresses
	// that already exist get the new lifetime. Each of the three kinds is added completely or not
	// at all. After an error the earlier kinds may remain installed, and the core either removes
	// them or retries.
	Install(r core.Resources, lifetime time.Duration) error
	// Remove deletes the resources of r in the reverse order of Install. An address without an
	// interface is removed from wherever this or a previous run of the daemon installed it. A nil
	// result means that every address was verified to be absent and that the routes and rules are
	// removed too.
	Remove(r core.Resources) error
	// Reconcile reads the host's state once, reinstalls any missing part of req.Want, and refreshes
	// the address lifetimes that are due. It calls lifetime immediately before each write to get the
	// lifetime to use. The result also lists the addresses in req.VIPs that are marked as installed by
	// this daemon but are not wanted, and the addresses that other software has configured.
	Reconcile(req core.Reconcile, lifetime func(until election.Instant) time.Duration) core.ReconcileResult
	// ResetConnections terminates this host's TCP connections with the given local addresses. The
	// remote end receives an RST unless the fence drops it. If some connections remain after limit,
	// the error wraps ErrResetIncomplete.
	ResetConnections(addrs []netip.Addr, limit time.Duration) error
	// RerouteLocalClients directs the programs and containers on this host to the new location of
	// VIPs that have left. It can take a second on a host with very many connections.
	RerouteLocalClients(addrs []netip.Addr) error
	// EndStaleConnections performs the requests of several groups at once. It can take as long as
	// RerouteLocalClients.
	EndStaleConnections(requests []core.EndStaleConnections) error
	// LinkFor returns the interface whose subnet contains addr. It prefers current, the interface
	// in use, as long as one of its subnets matches. current is empty if the address has no
	// interface yet.
	LinkFor(addr netip.Addr, current string) (string, error)
	// LinkByName looks up an interface by its name or an alternative name and returns its primary
	// name. It fails if the interface cannot carry addr. An invalid addr stands for any address.
	LinkByName(name string, addr netip.Addr) (string, error)
	// Announce sends gratuitous ARP or unsolicited NA for each of up to a few dozen addresses.
	Announce(link string, addrs []netip.Addr) error
	// AnnounceOnce sends a single gratuitous ARP or unsolicited NA frame for each of up to a
	// thousand addresses.
	AnnounceOnce(link string, addrs []netip.Addr) error
	// SetHelloLinks replaces the set of interfaces on which this node sends hellos. The results
	// reach the agent as core.HelloResult events. The event loop calls SetHelloLinks, so it must
	// not block.
	SetHelloLinks(core.SetHelloLinks)
	// AnnounceUnicast prepares unicast announcements of addrs to the neighbours that are known to
	// have exchanged traffic with one of them. Each call of next sends a few dozen frames and
	// reports whether more remain. next may be nil if there is nothing to send.
	AnnounceUnicast(link string, addrs []netip.Addr) (next func() (more bool, err error))
	// DrainQueues waits until the transmit queues of the interfaces have sent every frame that is
	// queued now. It returns an error if ctx ends first.
	DrainQueues(ctx context.Context, links []string) error
	// Probe checks whether another host on the LAN uses one of the addresses, and returns the first
	// conflict found.
	Probe(ctx context.Context, link string,
		addrs []netip.Addr) (addr netip.Addr, mac net.HardwareAddr, found bool, err error)
}

// A ConnRelay keeps established connections alive on the previous owner of a group after a planned
// move (keep_connections). The new owner relays their packets. See package host.
type ConnRelay interface {
	// RelayToPrevious makes this host, the new owner, forward to the previous owner the packets of
	// the connections that are still established there. Only the event loop calls it, before it
	// opens the fence for the VIPs. See core.RelayToPrevious for previous and wait.
	RelayToPrevious(addrs []vipctl.Address, previous fsm.InstanceID, wait time.Duration) error
	// ResetUnrelayable resets the connections of addrs that could not continue through the node
	// next. It is called before a planned move, while this host still serves the addresses, and
	// examines only as many connections as it can within limit.
	ResetUnrelayable(addrs []vipctl.Address, next fsm.InstanceID, limit time.Duration) error
	// RetainConns keeps the connections of addrs alive on this host for at most limit. It is called
	// just before the addresses are removed.
	RetainConns(addrs []vipctl.Address, limit time.Duration) error
	// PollRelay tells the new owner of addrs that this host, the previous owner, still has open
	// connections on them (see RetainConns), and returns their number. If the number cannot be
	// determined, the result is at least one.
	PollRelay(addrs []vipctl.Address) (remaining int, err error)
	// StopRelay terminates the connections that RetainConns kept alive. A nil error means that all
	// kernel state that supported them was verified to be removed. Cancelling ctx is not an
	// error, but leaves the remaining connections to Host.EndStaleConnections.
	StopRelay(ctx context.Context, addrs []vipctl.Address) (reset int, err error)
	// Reclaim undoes RetainConns, which kept the connections of addrs alive here after they moved
	// away. It is called once the addresses are installed on this host again.
	Reclaim(addrs []vipctl.Address) error
	// Prepare performs the one-time setup that would otherwise slow down RetainConns. It can take a
	// second while the kernel is busy with container interfaces.
	Prepare() error
}

// A VRRPSpeaker sends VRRP adverts and receives those of other routers.
type VRRPSpeaker interface {
	// WatchAdverts starts receiving adverts for the group's virtual routers (core.VirtualRouters),
	// replacing the group's previous set. When the group is deleted from the cluster configuration,
	// the agent calls it with no addresses. The error describes the adverts that cannot be received
	// at present; the speaker retries on its own.
	WatchAdverts(g fsm.Group, addrs []vipctl.Address) error
	// SetClusterSources replaces the list of addresses from which the other nodes of the cluster
	// send adverts, on any interface.
	SetClusterSources(sources []netip.Addr)
	// Advertise sends one advert of the virtual router for each VRRP version in use. v.Priority is
	// sent unchanged; priority 0 means that no node holds the group.
	Advertise(r core.VirtualRouter, v fsm.VRRP) error
}

// A BGPSpeaker announces VIPs to the routers of a fabric. Announce replaces the group's previous
// routes with addrs, and puts this node's AS into the path pathLength times. It must not block.
type BGPSpeaker interface {
	Announce(group string, addrs []netip.Addr, pathLength int)
}

// Raft is the agent's interface to the local Raft node. AddNonvoter replicates the log to a node
// without giving it a vote.
type Raft interface {
	// Propose sends cmd to the current leader and waits until it is committed.
	Propose(ctx context.Context, cmd fsm.Command) error
	// ReplaceLeader starts an election on this node, unless a leader of a later term is known.
	ReplaceLeader(ctx context.Context, term uint64) error
	// RequestCampaign asks another node to start an election.
	RequestCampaign(ctx context.Context, node fsm.Node) error
	// RecordRenewal tells Raft about a lease renewal that substitutes for a Raft heartbeat or for
	// the response to one. See core.RaftContact for the arguments. It must not block.
	RecordRenewal(from fsm.InstanceID, view election.RaftView, receivedAgo time.Duration)
	AddNonvoter(ctx context.Context, node fsm.Node) error
	// AddVoter gives a node a vote. Like RemoveServer, it fails if base is no longer the latest
	// voter set.
	AddVoter(ctx context.Context, node fsm.Node, base election.VoterSet) error
	// DemoteVoter turns a voter into a nonvoter, under the same condition.
	DemoteVoter(ctx context.Context, node fsm.Node, base election.VoterSet) error
	// RemoveServer removes a voter or nonvoter from the Raft configuration. It returns nil if the
	// node is not a member.
	RemoveServer(ctx context.Context, id fsm.InstanceID, base election.VoterSet) error
}

// A TransitionListener receives the state transitions of each group on this node. Transition is
// called from the event loop and must not block.
type TransitionListener interface{ Transition(core.Transition) }

// Services runs the programs that start, stop and test the services behind the groups. Its methods
// are called from the event loop and must not block.
type Services interface {
	// RunHook runs a hook program, and delivers its result to the agent as a core.HookFinished.
	RunHook(core.RunHook)
	// SetOwnerChecks starts or stops the owner-only health checks of a group.
	SetOwnerChecks(group string, run bool)
}
