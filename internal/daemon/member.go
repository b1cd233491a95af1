package daemon

import (
	"context"

	"github.com/quorate/quorate/internal/agent"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/announce/bgp"
	"github.com/quorate/quorate/internal/cluster"
	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/doctor/diagnose"
	"github.com/quorate/quorate/internal/host"
	"github.com/quorate/quorate/internal/metrics"
	"github.com/quorate/quorate/internal/nodestatus"
)

// A memberNode is a node of a cluster, in the role of a member or a witness.
type memberNode struct {
	*liveNode
	membership *membership
	fence      *bpfFence    // nil with fence: lifetime
	bgp        *bgp.Speaker // nil if the configuration file has no bgp section
}

func newMemberNode(opt Options) *memberNode {
	n := &memberNode{}
	n.liveNode = newLiveNode(opt, n.compareDocument)
	n.membership = newMembership(n.node, n.cfg)
	n.restart.checkMember = n.membership.checkRestart
	n.describe = n.describeStatus
	return n
}

// run runs the node from startup to shutdown.
func (n *memberNode) run(ctx context.Context) error {
	defer n.close()
	if err := n.open(); err != nil {
		// If the very first start failed, no VIPs need to stay blocked.
		if n.fence != nil && !n.fence.wasMember {
			n.fence.tearDown()
		}
		return err
	}
	if err := n.serve(ctx); err != nil {
		return err
	}
	if n.fence == nil {
		return host.RemoveStaleInterfaces(n.kernel, n.tag)
	}
	n.fence.tearDown()
	return nil
}

// open initialises all components and returns the first error.
func (n *memberNode) open() error {
	if err := n.membership.open(); err != nil {
		return err
	}
	a, err := n.openKernel()
	if err != nil {
		return err
	}
	// The fence is opened after lockHost, and never with fence: lifetime.
	helloSeen := func(index int) bool { return n.fence != nil && n.fence.HelloSeen(index) }
	if err := n.lockHost(helloSeen); err != nil {
		return err
	}
	if n.cfg.Fence == config.BPF {
		err = n.openHostWithBPF(&a)
	} else {
		err = n.openHostWithLifetimes(&a)
	}
	if err != nil {
		return err
	}
	a.BGP = n.openBGP()
	if n.cfg.SecondNetwork.IsValid() {
		n.carrier = n.newCarrierMonitor()
		n.membership.onPathFailure = n.onPathFailure
	}
	if err := n.membership.join(a, n.lan.HandlePeerNeighbours); err != nil {
		return err
	}
	n.lan.SetPeerSender(n.member.ShareNeighbours)
	n.admin.BGPSpeaker = n.bgp
	if err := n.listenAPI(); err != nil {
		return err
	}
	n.newWebServer(n.clusterMetricsSource())
	return nil
}

// openHostWithBPF opens the fence, cleans up after the previous run, and then calls openHost.
func (n *memberNode) openHostWithBPF(a *agent.Config) error {
	f, err := n.openFence()
	if err != nil {
		return err
	}
	n.fence = newBPFFence(n.node, f)
	if err := n.fence.resume(&a.Core); err != nil {
		return err
	}
	if err := n.openHost(a, f); err != nil {
		return err
	}
	a.Fence = notifyingFence{a.Fence, n.fence.blocklistChanged}
	n.fence.relay.NodeMAC = n.lan.NodeMAC
	a.Relay = n.fence.relay
	a.Core.CanRelay = f.CanRelay()
	return nil
}

// openHostWithLifetimes is like openHostWithBPF, for the setting fence: lifetime.
func (n *memberNode) openHostWithLifetimes(a *agent.Config) error {
	if err := n.cleanUpWithoutFence(); err != nil {
		return err
	}
	n.log.Warn("using fence: lifetime. The kernel expires addresses in whole seconds, counted from when it " +
		"processes the request, so a process that freezes at the wrong moment can cause two owners. See docs/safety.md")
	return n.openHost(a, nil)
}

// clusterMetricsSource returns metricsSource with the sources of the Raft metrics added.
func (n *memberNode) clusterMetricsSource() metrics.Source {
	raft := n.member.Raft()
	s := n.metricsSource()
	s.Raft = raft.Stats
	s.State = raft.State
	s.Self = n.member.Self().ID
	s.StartIndex = raft.StartupLogPosition().LastCommand
	return s
}

// serve runs all tasks until the agent has released all groups and stopped, or a task fails.
func (n *memberNode) serve(ctx context.Context) error {
	tasks := n.tasks()
	if n.bgp == nil {
		n.post(core.BGPChanged{Reason: "this node's configuration file has no `bgp:` section"})
	}
	if n.fence != nil && n.fence.attachErr != nil {
		n.post(core.FenceAttachResult{Err: n.fence.attachErr})
	}
	stopHooks := n.start(ctx)
	defer stopHooks()
	n.logStartup()
	return n.member.Run(ctx, tasks...)
}

func (n *memberNode) tasks() []cluster.Task {
	queues := n.membership.queues
	tasks := n.commonTasks(queues.linksChanged.Notify, n.onAddressGone)
	if n.fence != nil {
		tasks = append(tasks,
			cluster.Task{Name: "fence", Run: n.fence.keepAttached},
			cluster.Task{Name: "guard list", Run: n.fence.persistBlocklist})
	} else {
		tasks = append(tasks, n.tableRemovalTask())
	}
	tasks = append(tasks,
		cluster.Task{Name: "queues", Run: queues.run},
		cluster.Task{Name: "queue changes", Run: queues.watchQueues})
	tasks = append(tasks, n.liveTasks()...)
	if n.carrier != nil {
		tasks = append(tasks, cluster.Task{Name: "carrier", Run: n.carrier.Run})
	}
	if n.bgp != nil {
		tasks = append(tasks, cluster.Task{Name: "bgp", Run: n.bgp.Run})
	}
	return append(tasks,
		cluster.Task{Name: "findings", Run: n.member.ReportFindings(n.status)},
		cluster.Task{Name: "early listening", Run: n.listenEarly},
		cluster.Task{Name: "drift", Run: n.membership.watchDrift},
		n.membership.reloadSecretsTask())
}

func (n *memberNode) logStartup() {
	self := n.member.Self()
	attached := ""
	if n.fence != nil {
		attached = n.fence.AttachMode().String()
	}
	n.log.Info("quorate started", "version", n.opt.Version, "cluster", n.cfg.Cluster, "node", self.Name,
		"instance", self.ID.Short(), "address", self.Address,
		"fence", diagnose.DescribeFence(n.cfg.Fence.String(), attached), "lease", n.cfg.Lease, "renew", n.cfg.Renew)
}

// close releases the resources that open acquired and serve did not release.
func (n *memberNode) close() {
	if n.fence != nil {
		n.logCloseError("the fence", n.fence.Close())
	}
	n.unlockHost()
	n.closeSockets()
	n.membership.close()
}

func (n *memberNode) describeStatus(s *nodestatus.Status) {
	n.membership.describeCluster(s)
	s.AddProblem(nodestatus.CodeReloadIncomplete, n.reloader.lastProblems()...)
	// This usually avoids a kernel query, because the last reconciliation has seen the address.
	if !n.host.RecentlyHadAddress(n.cfg.Address.Addr().WithZone("")) {
		s.NodeAddressMissing = n.membership.nodeAddressProblem()
	}
	s.AddProblem(nodestatus.CodeHTTPDown, n.web.Problems()...)
	s.Settings = n.membership.blockingSettings()
	s.AddProblem(nodestatus.CodeVIPInTwoClusters, n.otherClusters.Problems()...)
	s.AddProblem(nodestatus.CodeBGPSessionDown, n.bgpProblems()...)
	n.membership.describeSecrets(s)
	n.describeLAN(s)
	n.describeNodeInterface(s)
	n.restart.describe(s)
	n.hookPrograms.describe(s)
	n.services.describe(s)
	n.keepalived.describe(s)
	if n.fence != nil {
		n.fence.describe(s)
	}
}

// compareDocument implements reloader.compareDocument. In a bootstrapped cluster only `quorate
// apply` changes the groups, health checks and hooks, so the file is just stored for the status to
// report differences. Until then, they are read only at startup.
func (n *memberNode) compareDocument(file *config.Config) []string {
	n.membership.drift.setFile(file.Document)
	if n.isClusterFormed() {
		return nil
	}
	return n.reloader.requireRestart(file.Document, "the ones that this node started with",
		"no quorum since startup: to form a new cluster with them, restart the daemon; "+
			"in an existing cluster, restore the quorum and run `quorate apply FILE`")
}
