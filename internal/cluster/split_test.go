package cluster

import (
	"slices"
	"testing"
	"time"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/util/slicesx"
)

func TestDescribeSplits(t *testing.T) {
	doc := fsm.Document{Groups: []fsm.Group{
		{Name: "lan"}, {Name: "wan", Together: []string{"lan"}}, {Name: "dmz", Together: []string{"wan"}}, {Name: "web"},
	}}
	split, none := []string{"lan", "lan", "lan", ""}, []string{"", "", "", ""}
	for name, tt := range map[string]struct {
		change func(s *nodestatus.Status, dmz *nodestatus.VIPStatus)
		want   []string
	}{
		"settled on two nodes": {func(*nodestatus.Status, *nodestatus.VIPStatus) {}, split},
		"on one node":          {func(_ *nodestatus.Status, v *nodestatus.VIPStatus) { v.Owner = "n1" }, none},
		"the first has just moved": {func(_ *nodestatus.Status, v *nodestatus.VIPStatus) {
			v.AssignedFor = 7 * time.Second
		}, none},
		"a long lease delays the next move": {func(s *nodestatus.Status, _ *nodestatus.VIPStatus) { s.LeaseMS = 3000 }, none},
		"one has no owner": {func(_ *nodestatus.Status, v *nodestatus.VIPStatus) {
			v.Owner = ""
			v.Open = false
		}, none},
		"one is down": {func(_ *nodestatus.Status, v *nodestatus.VIPStatus) { v.Open = false }, none},
		"the reports of an owner do not arrive": {func(_ *nodestatus.Status, v *nodestatus.VIPStatus) {
			v.Open = false
			v.PresumedOpen = true
		}, split},
		"no quorum": {func(s *nodestatus.Status, _ *nodestatus.VIPStatus) { s.Quorum = false }, none},
	} {
		s := nodestatus.Status{Quorum: true, LeaseMS: 1000}
		for i, owner := range []string{"n1", "n1", "n2", "n3"} {
			s.VIPs = append(s.VIPs,
				nodestatus.VIPStatus{Name: doc.Groups[i].Name, Owner: owner, Open: true, AssignedFor: 9 * time.Second})
		}
		tt.change(&s, &s.VIPs[2])
		describeSplits(&doc, &s)
		if got := slicesx.Map(s.VIPs, func(v nodestatus.VIPStatus) string { return v.SplitSet }); !slices.Equal(got, tt.want) {
			t.Errorf("%s: SplitSet of lan, wan, dmz and web = %q, want %q", name, got, tt.want)
		}
	}
}
