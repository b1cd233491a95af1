package diagnose

import (
	"slices"
	"strings"

	"github.com/quorate/quorate/internal/finding"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/util/mapsx"
)

// Caveats are conditions that affect a failover although lease renewals do not carry them. A node knows
// its own from its status, and those of its peers from their reported findings.
type Caveats struct {
	Lossy    bool // the node measures packet loss to or from another node
	Settings []HostSetting
	// TakenAddress means that another host uses a VIP of a group that the node owns.
	TakenAddress bool
	// HasLANFault means that the status has a finding about a LAN that the node does not reach. Without one,
	// a node that reports a lack of LAN is only waiting for proof.
	HasLANFault bool
	// HasLostLAN means that the node has evidence that it is cut off from a LAN now. HasLANFault is also true
	// during the hold-down after a repair, and for a peer that has lacked proof for long.
	HasLostLAN bool
	// Unstartable lists the groups whose before_active hook the node cannot run, sorted by name.
	Unstartable []string
	// MoreUnstartable means that Unstartable is incomplete.
	MoreUnstartable bool
	// Causes holds a peer's own description of each reason for which it is ineligible, by the reason's name.
	Causes map[string]string
}

// A HostSetting is a setting that would keep clients from reaching some VIPs on a node.
type HostSetting struct {
	ID finding.ID
	// Addresses lists the affected VIPs. It is empty if they are unknown.
	Addresses []string
	// IsTruncated means that Addresses is incomplete, so that any VIP may be affected.
	IsTruncated bool
}

// settingIDs lists the IDs that a nodestatus.SettingStatus can have.
var settingIDs = []finding.ID{
	finding.ARPIgnore, finding.InfiniBand, finding.IPv6Disabled, finding.ReturnPath, finding.RPFilter,
	finding.SourceNAT, finding.WrongInterface,
}

// hasClearLoss reports whether the path to m loses enough packets for the forecast to take it into
// account. Renewals in flight count as lost for a moment, which can just reach the threshold of the
// warning, so this takes twice that threshold. A peer's own report needs no such margin, because a
// peer reports only a warning that lasts.
func hasClearLoss(m nodestatus.MemberStatus) bool {
	return m.Alive && m.Link != nil && max(m.Link.LossIn, m.Link.LossOut) >= 2*lossWarningThreshold
}

// CaveatsOf returns the caveats of the member m.
func CaveatsOf(s *nodestatus.Status, m nodestatus.MemberStatus) (c Caveats) {
	if m.Name == s.Node {
		c.HasLANFault = slices.ContainsFunc(s.VIPs, func(v nodestatus.VIPStatus) bool { return v.FailingCode == codeLacksLAN })
		c.HasLostLAN = slices.ContainsFunc(s.VIPs, func(v nodestatus.VIPStatus) bool { return v.LostLAN })
		c.Lossy = slices.ContainsFunc(s.Members, hasClearLoss)
		c.TakenAddress = slices.ContainsFunc(s.VIPs, func(v nodestatus.VIPStatus) bool { return v.Conflict != nil })
		for _, setting := range s.Settings {
			c.Settings = append(c.Settings, HostSetting{ID: setting.ID, Addresses: setting.Addresses})
		}
		if s.UnusableHooks != nil {
			c.Unstartable = s.UnusableHooks.Unstartable
		}
		return c
	}
	c.HasLANFault = len(m.Ineligible[string(codeLacksLAN)]) > 0
	for _, r := range m.Findings {
		switch {
		case r.ID == finding.Unfit && r.IsNote():
			mapsx.Set(&c.Causes, strings.TrimPrefix(string(r.Code), unfitCodePrefix), r.Message)
			c.HasLostLAN = c.HasLostLAN || r.LostLAN
		case r.ID == finding.PacketLoss:
			c.Lossy = true
		case r.ID == finding.Program:
			c.Unstartable = r.Unstartable
			c.MoreUnstartable = r.MoreUnstartable
		case r.ID == finding.DuplicateAddress:
			c.TakenAddress = true
		case slices.Contains(settingIDs, r.ID):
			c.Settings = append(c.Settings, HostSetting{r.ID, r.Addresses, r.MoreAddresses})
		}
	}
	return c
}
