package vrrpspeaker

import (
	"fmt"
	"slices"
	"testing"

	"github.com/quorate/quorate/internal/api"
	"github.com/quorate/quorate/internal/nodestatus"
)

// TestFillState checks that each virtual router shows the agent's state and any rival, and
// Initialize if the agent does not know it yet.
func TestFillState(t *testing.T) {
	routers := []api.VRRPRouter{
		{Group: "web", Device: "eth0", Family: "ipv4"}, {Group: "web", Device: "eth0", Family: "ipv6"},
		{Group: "web", Device: "eth1", Family: "ipv4"}, {Group: "db", Device: "eth0", Family: "ipv4"},
	}
	groups := []nodestatus.VIPStatus{
		{Name: "web", VRRP: &nodestatus.VRRPStatus{State: "Active", Routers: []nodestatus.RouterStatus{
			{
				Link:      "eth0",
				Family:    "ipv4",
				State:     "Active",
				Outranked: &nodestatus.RivalStatus{From: "10.0.0.9", Priority: 255},
				Alarm:     true,
			},
			{
				Link:      "eth0",
				Family:    "ipv6",
				State:     "Backup",
				Outranked: &nodestatus.RivalStatus{From: "fe80::9", Priority: 254},
			},
		}}},
		{Name: "db"},
	}
	var got []string
	for _, r := range routers {
		fillState(&r, groups)
		text := r.State
		if r.Rival != nil {
			text += fmt.Sprintf(" %s %d %v", r.Rival.Address, r.Rival.Priority, r.Rival.Held)
		}
		got = append(got, text)
	}
	want := []string{"Active 10.0.0.9 255 true", "Backup fe80::9 254 false", "Initialize", "Initialize"}
	if !slices.Equal(got, want) {
		t.Errorf("states and rivals after fillState() = %q, want %q", got, want)
	}
}
