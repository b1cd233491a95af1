package daemon

import (
	"context"
	"slices"
	"time"

	"github.com/quorate/quorate/internal/cluster"
	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/doctor/findinglog"
	"github.com/quorate/quorate/internal/host"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/util/syncx"
)

// A standaloneNode is a plain VRRP router (election: vrrp). It has no cluster and no leases, and
// therefore no fence.
type standaloneNode struct{ *liveNode }

func newStandaloneNode(opt Options) *standaloneNode {
	n := &standaloneNode{}
	n.liveNode = newLiveNode(opt, n.compareDocument)
	n.describe = n.describeStatus
	return n
}

// run runs the router from startup to shutdown.
func (n *standaloneNode) run(ctx context.Context) error {
	defer n.close()
	if err := n.open(); err != nil {
		return err
	}
	if err := n.serve(ctx); err != nil {
		return err
	}
	return host.RemoveStaleInterfaces(n.kernel, n.tag)
}

// open initialises all components and returns the first error.
func (n *standaloneNode) open() error {
	a, err := n.openKernel()
	if err != nil {
		return err
	}
	helloSeen := func(int) bool { return false } // only the fence records hellos
	if err := n.lockHost(helloSeen); err != nil {
		return err
	}
	if err := n.cleanUpWithoutFence(); err != nil {
		return err
	}
	if err := n.openHost(&a, nil); err != nil {
		return err
	}
	n.newStandaloneAgent(a)
	if err := n.listenAPI(); err != nil {
		return err
	}
	n.newWebServer(n.metricsSource())
	return nil
}

// serve runs all tasks until the agent has released all groups and stopped, or a task fails.
func (n *standaloneNode) serve(ctx context.Context) error {
	tasks := slices.Concat(n.commonTasks(nil, n.onAddressGone), n.liveTasks())
	tasks = append(tasks, n.tableRemovalTask(), cluster.Task{Name: "findings", Run: n.logFindings})
	stopHooks := n.start(ctx)
	defer stopHooks()
	n.log.Warn("quorate started as a standalone VRRP router: a single owner is not guaranteed",
		"version", n.opt.Version, "node", n.cfg.Node)
	return cluster.RunAgent(ctx, n.agent, tasks...)
}

// findingsInterval is how often a router evaluates its status for the log.
const findingsInterval = 5 * time.Second

// logFindings logs the changes of the router's findings until ctx is done.
func (n *standaloneNode) logFindings(ctx context.Context) error {
	findings := findinglog.New(n.log)
	for syncx.Sleep(ctx, syncx.AlignedDelay(findingsInterval)) {
		if s, err := n.status(ctx); err == nil {
			findings.Update(time.Now(), s)
		}
	}
	return nil
}

// close releases the resources that open acquired and serve did not release.
func (n *standaloneNode) close() {
	n.unlockHost()
	n.closeSockets()
}

func (n *standaloneNode) describeStatus(s *nodestatus.Status) {
	s.AddProblem(nodestatus.CodeReloadIncomplete, n.reloader.lastProblems()...)
	s.AddProblem(nodestatus.CodeHTTPDown, n.web.Problems()...)
	s.AddProblem(nodestatus.CodeVIPInTwoClusters, n.otherClusters.Problems()...)
	n.describeLAN(s)
	n.restart.describe(s)
	n.hookPrograms.describe(s)
	n.services.describe(s)
}

// compareDocument implements reloader.compareDocument. A router reads its groups, health checks and
// hooks only at startup.
func (n *standaloneNode) compareDocument(file *config.Config) []string {
	return n.reloader.requireRestart(file.Document, "the active ones",
		"restart the daemon; another router takes over its groups in the meantime")
}
