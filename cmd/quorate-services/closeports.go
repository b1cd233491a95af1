package main

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"log/slog"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/quorate/quorate/cmd/quorate-services/internal/firewall"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/util/slicesx"
)

const (
	// An instance confirms a CloseRequest by writing the request's ID to the ConfigMap with the
	// saved state. The key is this prefix and the name of the instance's member.
	confirmationPrefix = "closed."

	confirmationTimeout      = 2 * time.Second
	confirmationPollInterval = 10 * time.Millisecond // of the informer's cache
)

// A lateMember is a member whose instance has not confirmed the latest CloseRequest in time.
type lateMember struct {
	confirmed string              // the ID that the instance had confirmed by then
	vips      map[netip.Addr]bool // the VIPs whose ports may be open on the member
}

// confirmedBy returns the ID of the last request that a member has confirmed.
func (c *stateCache) confirmedBy(member string) string { return c.data[confirmationPrefix+member] }

// arpInterfaces returns the interfaces to which a member confines ARP for each VIP, or nil if unknown.
func (c *stateCache) arpInterfaces(member string) map[netip.Addr][]string {
	if c.interfaces == nil {
		return nil
	}
	byVIP := make(map[netip.Addr][]string, len(c.interfaces.Interfaces))
	for vip := range c.interfaces.Interfaces {
		byVIP[vip] = c.interfaces.arpOn(vip, member)
	}
	return byVIP
}

// updateFirewall updates this host's firewall, confirms the latest CloseRequest, and publishes the
// port conflicts on this host.
func (c *controller) updateFirewall(ctx context.Context, st nodestatus.Status) error {
	c.watchedState.refresh(c.stateConfigMap)
	maps.DeleteFunc(c.writer.lateMembers, func(member string, _ lateMember) bool {
		return !c.isLeader.Load() || !hasMember(st, member) || c.watchedState.confirmedBy(member) == c.writer.state.Close.ID
	})
	err := c.fulfillRequest(ctx, st, c.watchedState.request)
	c.logLimited("publish the port conflicts on this node", c.publishConflicts(ctx, st))
	return err
}

// fulfillRequest updates the firewall, including the VIPs of request, and then confirms request.
func (c *controller) fulfillRequest(ctx context.Context, st nodestatus.Status, request firewall.CloseRequest) error {
	known := c.cachesSynced() // before listing, so that a partial list never counts as complete
	err := c.syncFirewall(firewall.Input{
		Status:        st,
		Part:          c.part,
		Request:       request,
		Services:      listCached[corev1.Service](c.allServices),
		ServicesKnown: known,
		ARPInterfaces: c.watchedState.arpInterfaces(st.Node),
	})
	if err != nil {
		return err
	}
	if known && st.Quorum && request.ID != "" && request.ID != c.watchedState.confirmedBy(st.Node) {
		c.logLimited("confirm that the ports of new VIPs are closed",
			c.writeMemberKey(ctx, st, confirmationPrefix, &request.ID))
	}
	return nil
}

// writeMemberKey sets this member's key with the given prefix in the ConfigMap, or deletes the key
// if value is nil. It also deletes the keys of former members.
func (c *controller) writeMemberKey(ctx context.Context, st nodestatus.Status, prefix string, value *string) error {
	ctx, cancel := context.WithTimeout(ctx, confirmationTimeout)
	defer cancel()
	data := jsonObject{}
	for key := range c.watchedState.data {
		for _, kind := range []string{confirmationPrefix, conflictsPrefix} {
			if member, ok := strings.CutPrefix(key, kind); ok && !hasMember(st, member) {
				data[key] = nil
			}
		}
	}
	data[prefix+st.Node] = value
	patch, err := json.Marshal(jsonObject{"data": data})
	if err != nil {
		return err
	}
	configMaps := c.kube.CoreV1().ConfigMaps(c.namespace)
	if _, err := configMaps.Patch(ctx, stateName, types.MergePatchType, patch, metav1.PatchOptions{}); err != nil {
		return fmt.Errorf("write ConfigMap %s/%s: %w", c.namespace, stateName, err)
	}
	return nil
}

func hasMember(st nodestatus.Status, name string) bool {
	return slices.ContainsFunc(st.Members, func(m nodestatus.MemberStatus) bool { return m.Name == name })
}

// closeNewVIPs has every instance close the ports of those VIPs in groups that are not configured
// yet. Members that do not confirm in time are added to lateMembers, so that the VIPs avoid them.
func (c *controller) closeNewVIPs(ctx context.Context, st nodestatus.Status, groups []group) error {
	if c.stateConfigMap == nil {
		return nil // the missing permission has been reported
	}
	configured := indexGroups(st)
	all := slicesx.Map(groups, func(g group) netip.Addr { return g.addr })
	added := slicesx.Filter(all, func(a netip.Addr) bool { return configured[a].Name == "" })
	slices.SortFunc(added, netip.Addr.Compare)
	last := c.writer.state.Close
	if len(added) == 0 {
		if last.Revision >= st.Revision {
			// The VIPs were refused, perhaps because they belong to another program. Withdraw them.
			c.writer.state.Close = firewall.CloseRequest{ID: last.ID, Revision: st.Revision}
		}
		return nil
	}
	if last.Revision != st.Revision || !slices.Equal(last.VIPs, added) {
		c.writer.state.Close = firewall.CloseRequest{ID: rand.Text(), VIPs: added, Revision: st.Revision}
	}
	if err := c.writeState(ctx); err != nil {
		return err
	}
	err := c.fulfillRequest(ctx, st, c.writer.state.Close)
	for _, member := range c.awaitConfirmations(ctx, st) {
		previous, wasLate := c.writer.lateMembers[member]
		if !wasLate {
			slog.Warn("the controller on a node has not closed the ports of new VIPs; they avoid that node",
				"node", member)
		}
		earlier := slicesx.Filter(all, func(a netip.Addr) bool { return previous.vips[a] })
		c.writer.lateMembers[member] = lateMember{c.watchedState.confirmedBy(member), slicesx.Set(append(earlier, added...))}
	}
	return err
}

// awaitConfirmations waits for the reachable members to confirm the latest request, and returns
// those that have not. It does not wait for a late member that has confirmed nothing since.
func (c *controller) awaitConfirmations(ctx context.Context, st nodestatus.Status) (missing []string) {
	ctx, cancel := context.WithTimeout(ctx, confirmationTimeout)
	defer cancel()
	for _, m := range st.Members {
		if m.Role == "member" && m.Alive {
			missing = append(missing, m.Name)
		}
	}
	isExpected := func(member string) bool {
		late, wasLate := c.writer.lateMembers[member]
		return !wasLate || late.confirmed != c.watchedState.confirmedBy(member)
	}
	for {
		c.watchedState.refresh(c.stateConfigMap)
		missing = slicesx.Filter(missing, func(m string) bool {
			return c.watchedState.confirmedBy(m) != c.writer.state.Close.ID
		})
		if ctx.Err() != nil || !slices.ContainsFunc(missing, isExpected) {
			return missing
		}
		time.Sleep(confirmationPollInterval)
	}
}
