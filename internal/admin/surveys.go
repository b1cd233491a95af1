package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/election/peerlink"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/api"
	"github.com/quorate/quorate/internal/doctor"
	"github.com/quorate/quorate/internal/doctor/collect"
	"github.com/quorate/quorate/internal/doctor/diagnose"
	"github.com/quorate/quorate/internal/util/clock"
	"github.com/quorate/quorate/internal/util/syncx"
)

const (
	// surveySlack is how long a node may take besides the measuring.
	probeOverhead = 3 * time.Second
	// A node that is measuring for another one is asked again busyTries times, with a pause of about busyPause.
	maxBusyAttempts = 4
	busyRetryDelay  = 500 * time.Millisecond
	// rivalSlack is how late an advert of a router outside may be.
	advertTolerance = 500 * time.Millisecond
)

// errSurvey means that a node is measuring for another one.
var errDoctorBusy = errors.New("another quorate doctor is at work")

// Surveys find out whether a failover would work.
type Diagnostics struct{ *Node }

// Doctor asks every node, and judges the answers.
func (n Diagnostics) Doctor(ctx context.Context, req api.DoctorRequest) (report doctor.Report, err error) {
	start := clock.Now()
	if n.Shadow {
		return report, errShadow
	}
	st, err := n.Status(ctx)
	if err != nil {
		return report, err
	}
	probe := doctor.Request{Nonce: max(rand.Uint64(), 1), Duration: req.Duration(), Nodes: []doctor.Peer{}, IncludeStatus: req.Full}
	for _, m := range st.Members[:min(len(st.Members), doctor.MaxNodes)] {
		if n.Member != nil && n.Member.IsSharedWitness(m.Address) {
			continue
		}
		probe.Nodes = append(probe.Nodes, doctor.Peer{Instance: m.Instance, Name: m.Name, Address: m.Address})
	}
	survey := doctor.ProbeResult{Cluster: cmp.Or(st.Cluster, n.Config.Cluster), Node: st.Node, Daemon: true, Status: &st}
	for tries := 1; ; tries++ {
		survey.Answers, err = n.probeAllNodes(ctx, st, probe)
		if !errors.Is(err, errDoctorBusy) || tries == maxBusyAttempts || !syncx.Sleep(ctx, busyRetryDelay+rand.N(busyRetryDelay)) { // two that hinder each other must not stay in step
			break
		}
		probe.Nonce++
	}
	if err != nil {
		return report, err
	}
	survey.TookMS = election.Millis(clock.Now().Sub(start))
	report = diagnose.Examine(survey)
	if req.Full {
		report.Answers = survey.Answers
	}
	return report, nil
}

// askAll makes all nodes measure at the same time, including this one.
func (n Diagnostics) probeAllNodes(ctx context.Context, st core.Status, req doctor.Request) ([]doctor.Reply, error) {
	ctx, cancel := context.WithTimeout(ctx, req.Duration+probeOverhead)
	defer cancel()
	answers := []doctor.Reply{{Name: st.Node, Instance: st.Instance}} // this node comes first, and is alone without a cluster
	for _, m := range req.Nodes {
		if m.Instance != st.Instance {
			answers = append(answers, doctor.Reply{Name: m.Name, Instance: m.Instance})
		}
	}
	g, ctx := errgroup.WithContext(ctx)
	for i := range answers {
		a := &answers[i]
		g.Go(func() (err error) {
			if i == 0 {
				a.Facts, err = n.probeLocal(ctx, req)
			} else {
				a.Facts, err = n.probePeer(ctx, a.Instance, req)
			}
			if errors.Is(err, errDoctorBusy) { // without that node it makes no sense to measure
				return fmt.Errorf("%s: %w; try again in %s", a.Name, err, doctor.MaxProbeDuration)
			}
			if err != nil {
				a.Problem = err.Error()
			}
			return nil
		})
	}
	return answers, g.Wait()
}

// A surveyReply is a node's answer to another one.
type doctorReply struct {
	Busy  bool          `json:"busy,omitempty"`
	Facts *doctor.Facts `json:"facts,omitempty"`
}

// askFacts asks one other node.
func (n Diagnostics) probePeer(ctx context.Context, instance string, req doctor.Request) (*doctor.Facts, error) {
	reply, err := callPeer[doctorReply](ctx, n.Node, instance, (*peerlink.Client).Doctor, req)
	switch {
	case err != nil:
		return nil, err
	case reply.Busy:
		return nil, errDoctorBusy
	case reply.Facts == nil || reply.Facts.Instance != instance:
		return nil, errors.New("its answer has no facts about it")
	}
	return reply.Facts, nil
}

// answer answers the question of another node.
func (n Diagnostics) handlePeerRequest(ctx context.Context, req doctor.Request) (reply doctorReply, err error) {
	if err := req.Validate(); err != nil {
		return reply, err
	}
	reply.Facts, err = n.probeLocal(ctx, req)
	if errors.Is(err, errDoctorBusy) {
		return doctorReply{Busy: true}, nil
	}
	return reply, err
}

// examine does this node's part in a survey.
func (n Diagnostics) probeLocal(ctx context.Context, req doctor.Request) (*doctor.Facts, error) {
	if n.Shadow {
		return nil, errShadow
	}
	if !n.measureMu.TryLock() {
		return nil, errDoctorBusy
	}
	defer n.measureMu.Unlock()
	st, err := n.Status(ctx)
	if err != nil {
		return nil, err
	}
	f, opts := hostFacts(n.Config, n.Document(), n.Version, n.Kernel)
	f.Instance, f.Problems = st.Instance, diagnose.PrimaryProblems(st)
	if req.IncludeStatus {
		f.Status = &st
	}
	ctx, cancel := context.WithTimeout(ctx, req.Duration)
	defer cancel()
	var wg sync.WaitGroup
	wg.Go(func() { f.Host = collect.Gather(ctx, opts) })
	survey := collect.Probe{Request: req, Interfaces: f.Interfaces}
	if n.Member != nil {
		survey.Self = n.Member.Self().ID
		wg.Go(func() { n.Member.ProbePaths(ctx, req, f) })
	}
	var found collect.Results
	wg.Go(func() { found = survey.Run(ctx) })
	wg.Go(func() { f.Routes = n.probeRoutes(ctx, st) })
	f.Sessions = n.bgpSessions(st)
	wg.Wait()
	if n.Config.Role != fsm.Witness {
		f.ForeignRouters = n.externalRouters()
	}
	f.Received, f.NeighborUpdates, f.Claims, f.Skipped = append(f.Received, found.Received...), found.NeighborUpdates, found.Claims, append(f.Skipped, found.Skipped...)
	if now, err := n.Agent.Status(context.WithoutCancel(ctx)); err == nil {
		f.Claims = append(f.Claims, recentClaims(now, req.Duration)...)
	}
	return f, nil
}

// routes returns whether the routers of a fabric lead from here to the owners of groups. Whether anything listens there does not
// matter. The port is that of the nodes, which firewalls between them let through.
func (n Diagnostics) probeRoutes(ctx context.Context, st core.Status) (out []doctor.Route) {
	for _, v := range st.VIPs {
		if v.Announce == "" || v.Owner == "" || v.Owner == st.Node {
			continue
		}
		for _, a := range v.Addresses {
			address, _, _ := strings.Cut(a, "/")
			out = append(out, doctor.Route{Group: v.Name, Address: address})
		}
	}
	var wg sync.WaitGroup
	wg.Go(func() { n.addPathLengths(ctx, st, out) })
	for i := range out {
		wg.Go(func() {
			c, err := (&net.Dialer{}).DialContext(ctx, "tcp", net.JoinHostPort(out[i].Address, strconv.Itoa(int(n.Config.Address.Port()))))
			switch {
			case err == nil:
				_ = c.Close() // the answer is all that was wanted
			case !errors.Is(err, syscall.ECONNREFUSED):
				out[i].Problem = err.Error()
			}
		})
	}
	wg.Wait()
	return out
}

// lengths adds how long the paths are that the neighbours know. A group is left out that has changed its owner lately: its path is shorter
// then.
func (n Diagnostics) addPathLengths(ctx context.Context, st core.Status, routes []doctor.Route) {
	if n.BGPSpeaker == nil {
		return
	}
	stable, routeLifetime := map[string]bool{}, max(fsm.RouteTime, n.BGPSpeaker.RouteStatus().Retention+time.Second)
	for _, v := range st.VIPs {
		stable[v.Name] = time.Since(v.Since) > 2*routeLifetime
	}
	var addrs []netip.Addr
	for i := range routes { // the other fields are being written
		if a, err := netip.ParseAddr(routes[i].Address); err == nil && stable[routes[i].Group] {
			addrs = append(addrs, a)
		}
	}
	lengths := n.BGPSpeaker.PathLengths(ctx, addrs)
	for i := range routes {
		if a, err := netip.ParseAddr(routes[i].Address); err == nil {
			routes[i].ASPathLen = lengths[a]
		}
	}
}

// sessions returns what was agreed on with the routers, if a group needs them.
func (n Diagnostics) bgpSessions(st core.Status) (out []doctor.BGPSession) {
	if n.BGPSpeaker == nil || !slices.ContainsFunc(st.VIPs, func(v core.VIPStatus) bool { return v.Announce != "" }) {
		return nil
	}
	for _, s := range n.BGPSpeaker.Sessions() {
		if a, err := netip.ParseAddr(s.Neighbor); err == nil && s.Up { // status names those that are not
			out = append(out, doctor.BGPSession{Neighbor: s.Neighbor, Local: a.IsLoopback(), HoldTimeMS: election.Millis(s.HoldTime)})
		}
	}
	return out
}

// claimed returns the claims of other hosts, heard within this time, to addresses that this node holds. Such a host may
// not answer when it is asked.
func recentClaims(st core.Status, within time.Duration) (out []doctor.Claim) {
	for _, v := range st.VIPs {
		for _, c := range v.Claims {
			if c.LastAgoMS < election.Millis(within) {
				out = append(out, doctor.Claim{Address: c.Address, MAC: c.MAC})
			}
		}
	}
	return out
}

// rivals returns the routers outside that use a virtual router id of this node, and those that are silent now and could take the
// group away from the cluster.
func (n Diagnostics) externalRouters() (out []doctor.ForeignRouter) {
	v := n.Speaker.View(clock.Now())
	for _, h := range v.Neighbours {
		if h.InCluster || h.VRID == 0 {
			continue
		}
		silent := h.LastAgoMS > 3*h.IntervalMS+election.Millis(advertTolerance) // it has missed three adverts
		for _, r := range v.Routers {
			if r.Device != h.Device || r.Family != h.Family || r.VRID != h.VRID {
				continue
			}
			rival := doctor.ForeignRouter{Interface: h.Device, Group: r.Group, VRID: int(h.VRID), From: h.Address, MAC: h.MAC, Dialect: h.Dialect, Active: h.Active,
				VMAC: r.MAC != "", Addresses: h.Addresses, GroupVIPs: r.Addresses}
			for _, d := range h.Differences {
				if d.Incompatible && d.Group == r.Group {
					rival.Mismatches = append(rival.Mismatches, d.Field+": "+d.Advice)
				}
			}
			if !silent || rival.IsCompatible() {
				out = append(out, rival)
			}
		}
	}
	return out
}
