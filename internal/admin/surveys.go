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
	surveySlack = 3 * time.Second
	// A node that is measuring for another one is asked again busyTries times, with a pause of about busyPause.
	busyTries = 4
	busyPause = 500 * time.Millisecond
	// rivalSlack is how late an advert of a router outside may be.
	rivalSlack = 500 * time.Millisecond
)

// errSurvey means that a node is measuring for another one.
var errSurvey = errors.New("another quorate doctor is at work")

// Surveys find out whether a failover would work.
type Surveys struct{ *Node }

// Doctor asks every node, and judges the answers.
func (n Surveys) Doctor(ctx context.Context, req api.DoctorRequest) (report doctor.Report, err error) {
	begun := clock.Now()
	if n.Shadow {
		return report, errShadow
	}
	st, err := n.Status(ctx)
	if err != nil {
		return report, err
	}
	question := doctor.Request{Nonce: max(rand.Uint64(), 1), Measure: req.Measure(), Nodes: []doctor.Peer{}, Full: req.Full}
	for _, m := range st.Members[:min(len(st.Members), doctor.MaxNodes)] {
		if n.Member != nil && n.Member.HasNoHost(m.Address) {
			continue
		}
		question.Nodes = append(question.Nodes, doctor.Peer{Instance: m.Instance, Name: m.Name, Address: m.Address})
	}
	survey := doctor.Survey{Cluster: cmp.Or(st.Cluster, n.Config.Cluster), Node: st.Node, Daemon: true, Status: &st}
	for tries := 1; ; tries++ {
		survey.Answers, err = n.askAll(ctx, st, question)
		if !errors.Is(err, errSurvey) || tries == busyTries || !syncx.After(ctx, busyPause+rand.N(busyPause)) { // two that hinder each other must not stay in step
			break
		}
		question.Nonce++
	}
	if err != nil {
		return report, err
	}
	survey.TookMS = election.Millis(clock.Now().Sub(begun))
	report = diagnose.Examine(survey)
	if req.Full {
		report.Answers = survey.Answers
	}
	return report, nil
}

// askAll makes all nodes measure at the same time, including this one.
func (n Surveys) askAll(ctx context.Context, st core.Status, question doctor.Request) ([]doctor.Answer, error) {
	ctx, cancel := context.WithTimeout(ctx, question.Measure+surveySlack)
	defer cancel()
	answers := []doctor.Answer{{Name: st.Node, Instance: st.Instance}} // this node comes first, and is alone without a cluster
	for _, m := range question.Nodes {
		if m.Instance != st.Instance {
			answers = append(answers, doctor.Answer{Name: m.Name, Instance: m.Instance})
		}
	}
	g, ctx := errgroup.WithContext(ctx)
	for i := range answers {
		a := &answers[i]
		g.Go(func() (err error) {
			if i == 0 {
				a.Facts, err = n.examine(ctx, question)
			} else {
				a.Facts, err = n.askFacts(ctx, a.Instance, question)
			}
			if errors.Is(err, errSurvey) { // without that node it makes no sense to measure
				return fmt.Errorf("%s: %w; try again in %s", a.Name, err, doctor.MaxMeasure)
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
type surveyReply struct {
	Busy  bool          `json:"busy,omitempty"`
	Facts *doctor.Facts `json:"facts,omitempty"`
}

// askFacts asks one other node.
func (n Surveys) askFacts(ctx context.Context, instance string, question doctor.Request) (*doctor.Facts, error) {
	reply, err := ask[surveyReply](ctx, n.Node, instance, (*peerlink.Client).Doctor, question)
	switch {
	case err != nil:
		return nil, err
	case reply.Busy:
		return nil, errSurvey
	case reply.Facts == nil || reply.Facts.Instance != instance:
		return nil, errors.New("its answer has no facts about it")
	}
	return reply.Facts, nil
}

// answer answers the question of another node.
func (n Surveys) answer(ctx context.Context, req doctor.Request) (reply surveyReply, err error) {
	if err := req.Check(); err != nil {
		return reply, err
	}
	reply.Facts, err = n.examine(ctx, req)
	if errors.Is(err, errSurvey) {
		return surveyReply{Busy: true}, nil
	}
	return reply, err
}

// examine does this node's part in a survey.
func (n Surveys) examine(ctx context.Context, req doctor.Request) (*doctor.Facts, error) {
	if n.Shadow {
		return nil, errShadow
	}
	if !n.measuring.TryLock() {
		return nil, errSurvey
	}
	defer n.measuring.Unlock()
	st, err := n.Status(ctx)
	if err != nil {
		return nil, err
	}
	f, gathering := hostFacts(n.Config, n.Document(), n.Version, n.Kernel)
	f.Instance, f.Problems = st.Instance, diagnose.PrimaryProblems(st)
	if req.Full {
		f.Status = &st
	}
	ctx, cancel := context.WithTimeout(ctx, req.Measure)
	defer cancel()
	var work sync.WaitGroup
	work.Go(func() { f.Host = collect.Gather(ctx, gathering) })
	survey := collect.Survey{Request: req, Devices: f.Devices}
	if n.Member != nil {
		survey.Self = n.Member.Self().ID
		work.Go(func() { n.Member.Measure(ctx, req, f) })
	}
	var found collect.Results
	work.Go(func() { found = survey.Run(ctx) })
	work.Go(func() { f.Routes = n.routes(ctx, st) })
	f.Sessions = n.sessions(st)
	work.Wait()
	if n.Config.Role != fsm.Witness {
		f.Rivals = n.rivals()
	}
	f.Heard, f.Learnt, f.Claims, f.Unknown = append(f.Heard, found.Heard...), found.Learnt, found.Claims, append(f.Unknown, found.Unknown...)
	if now, err := n.Agent.Status(context.WithoutCancel(ctx)); err == nil {
		f.Claims = append(f.Claims, claimed(now, req.Measure)...)
	}
	return f, nil
}

// routes returns whether the routers of a fabric lead from here to the owners of groups. Whether anything listens there does not
// matter. The port is that of the nodes, which firewalls between them let through.
func (n Surveys) routes(ctx context.Context, st core.Status) (out []doctor.Route) {
	for _, v := range st.VIPs {
		if v.Announce == "" || v.Owner == "" || v.Owner == st.Node {
			continue
		}
		for _, a := range v.Addresses {
			address, _, _ := strings.Cut(a, "/")
			out = append(out, doctor.Route{Group: v.Name, Address: address})
		}
	}
	var asking sync.WaitGroup
	asking.Go(func() { n.lengths(ctx, st, out) })
	for i := range out {
		asking.Go(func() {
			c, err := (&net.Dialer{}).DialContext(ctx, "tcp", net.JoinHostPort(out[i].Address, strconv.Itoa(int(n.Config.Address.Port()))))
			switch {
			case err == nil:
				_ = c.Close() // the answer is all that was wanted
			case !errors.Is(err, syscall.ECONNREFUSED):
				out[i].Problem = err.Error()
			}
		})
	}
	asking.Wait()
	return out
}

// lengths adds how long the paths are that the neighbours know. A group is left out that has changed its owner lately: its path is shorter
// then.
func (n Surveys) lengths(ctx context.Context, st core.Status, of []doctor.Route) {
	if n.Routers == nil {
		return
	}
	resting, short := map[string]bool{}, max(fsm.RouteTime, n.Routers.Reach().Keep+time.Second)
	for _, v := range st.VIPs {
		resting[v.Name] = time.Since(v.Since) > 2*short
	}
	var ask []netip.Addr
	for i := range of { // the other fields are being written
		if a, err := netip.ParseAddr(of[i].Address); err == nil && resting[of[i].Group] {
			ask = append(ask, a)
		}
	}
	lengths := n.Routers.PathLengths(ctx, ask)
	for i := range of {
		if a, err := netip.ParseAddr(of[i].Address); err == nil {
			of[i].Path = lengths[a]
		}
	}
}

// sessions returns what was agreed on with the routers, if a group needs them.
func (n Surveys) sessions(st core.Status) (out []doctor.Session) {
	if n.Routers == nil || !slices.ContainsFunc(st.VIPs, func(v core.VIPStatus) bool { return v.Announce != "" }) {
		return nil
	}
	for _, s := range n.Routers.Sessions() {
		if a, err := netip.ParseAddr(s.Neighbor); err == nil && s.Up { // status names those that are not
			out = append(out, doctor.Session{Neighbor: s.Neighbor, Here: a.IsLoopback(), HoldMS: election.Millis(s.HoldTime)})
		}
	}
	return out
}

// claimed returns the claims of other hosts, heard within this time, to addresses that this node holds. Such a host may
// not answer when it is asked.
func claimed(st core.Status, within time.Duration) (out []doctor.Claim) {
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
func (n Surveys) rivals() (out []doctor.Rival) {
	v := n.Speaker.View(clock.Now())
	for _, h := range v.Neighbours {
		if h.Insider || h.VRID == 0 {
			continue
		}
		silent := h.LastAgoMS > 3*h.IntervalMS+election.Millis(rivalSlack) // it has missed three adverts
		for _, r := range v.Routers {
			if r.Device != h.Device || r.Family != h.Family || r.VRID != h.VRID {
				continue
			}
			rival := doctor.Rival{Device: h.Device, Group: r.Group, VRID: int(h.VRID), From: h.Address, MAC: h.MAC, Dialect: h.Dialect, Speaking: h.Speaking,
				VMAC: r.MAC != "", Addresses: h.Addresses, Ours: r.Addresses}
			for _, d := range h.Differences {
				if d.Breaks && d.Group == r.Group {
					rival.Differs = append(rival.Differs, d.Field+": "+d.Advice)
				}
			}
			if !silent || rival.StandsIn() {
				out = append(out, rival)
			}
		}
	}
	return out
}
