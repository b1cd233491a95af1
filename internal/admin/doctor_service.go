package admin

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"sync"

	"github.com/quorate/quorate/election/peerlink"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/doctor"
	"github.com/quorate/quorate/internal/doctor/collect"
	"github.com/quorate/quorate/internal/doctor/standby"
	"github.com/quorate/quorate/internal/nodestatus"
)

// compareStandbys compares the standbys with the owners. It runs after the probes, whose measurements it
// would disturb on a host with many connections.
func (d Diagnostics) compareStandbys(ctx context.Context, replies []doctor.Reply, hideClients bool) doctor.ServiceComparison {
	ctx, cancel := context.WithTimeout(ctx, doctor.ComparisonTime)
	defer cancel()
	st, err := d.Status(ctx) // a group may have moved during the probes
	if err != nil {
		return doctor.ServiceComparison{Omissions: []doctor.Omission{{Reason: "no standby was compared: " + err.Error()}}}
	}
	in := standby.Input{Document: d.Document(), Status: st, Replies: replies, HideClients: hideClients}
	return standby.Compare(in, func(queries map[string]doctor.ServiceQuery) map[string]doctor.ServiceAnswer {
		var mu sync.Mutex
		answers := map[string]doctor.ServiceAnswer{}
		forEachParallel(slices.Collect(maps.Keys(queries)), func(instance string) {
			answer, err := d.queryService(ctx, instance, queries[instance], st.Instance)
			if err != nil {
				answer = doctor.ServiceAnswer{Problem: err.Error()}
			}
			mu.Lock()
			defer mu.Unlock()
			answers[instance] = answer
		})
		return answers
	})
}

// queryService returns the answer of the node with the given instance ID. self is the ID of this node.
func (d Diagnostics) queryService(
	ctx context.Context, instance string, q doctor.ServiceQuery, self string,
) (doctor.ServiceAnswer, error) {
	if instance == self {
		return d.answerServiceQuery(ctx, q)
	}
	reply, err := callPeer[doctorReply](ctx, d.Node, instance, (*peerlink.Client).Doctor, doctor.Request{Service: &q})
	return reply.Service, err
}

// answersServiceQueries reports whether this node can be an owner or a standby in a cluster.
func (d Diagnostics) answersServiceQueries() bool {
	return d.Member != nil && d.Config.Role != fsm.Witness && !d.Shadow
}

// answerServiceQuery does this node's part of a comparison.
func (d Diagnostics) answerServiceQuery(ctx context.Context, q doctor.ServiceQuery) (answer doctor.ServiceAnswer, err error) {
	if err := q.Validate(); err != nil {
		return answer, err
	}
	if !d.answersServiceQueries() {
		return answer, errors.New("this node holds no VIPs for a cluster")
	}
	vips := d.Document().Addrs()
	if q.Describe {
		if answer.Service, err = collect.DescribeService(d.Kernel, vips); err != nil {
			return answer, err
		}
	}
	if answer.Unrouted, err = collect.UnroutedClients(d.Kernel, q.Clients); err != nil {
		return answer, err
	}
	if len(q.SYNs) > 0 {
		answer.SYNs, err = d.sendSYNs(ctx, q.SYNs, vips)
	}
	return answer, err
}

// sendSYNs sends the SYNs concurrently. Another node chooses their destinations, so this node sends only to
// members, and to its own subnets.
func (d Diagnostics) sendSYNs(ctx context.Context, syns []doctor.SYN, vips []netip.Addr) ([]doctor.SYNResult, error) {
	st, err := d.Status(ctx)
	if err != nil {
		return nil, err
	}
	subnets, err := collect.OwnSubnets(d.Kernel, vips)
	if err != nil {
		return nil, err
	}
	results := make([]doctor.SYNResult, len(syns))
	var wg sync.WaitGroup
	for i, syn := range syns {
		if !mayTest(syn.To.Addr(), st.Members, subnets) {
			results[i].Error = fmt.Sprintf("%s is neither a member nor in a subnet of %s", syn.To.Addr(), st.Node)
			continue
		}
		wg.Go(func() { results[i] = collect.SendSYN(ctx, d.Kernel, syn) })
	}
	wg.Wait()
	return results, nil
}

// mayTest reports whether addr is the node address of one of the members, or in one of the subnets.
func mayTest(addr netip.Addr, members []nodestatus.MemberStatus, subnets []netip.Prefix) bool {
	isMember := slices.ContainsFunc(members, func(m nodestatus.MemberStatus) bool {
		node, _ := netip.ParseAddrPort(m.Address)
		return node.Addr() == addr
	})
	return isMember || slices.ContainsFunc(subnets, func(p netip.Prefix) bool { return p.Contains(addr) })
}
