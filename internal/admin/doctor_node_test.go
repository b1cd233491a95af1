package admin

import (
	"slices"
	"testing"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/doctor"
	"github.com/quorate/quorate/internal/nodestatus"
)

func TestDescribeStandby(t *testing.T) {
	doc := fsm.Document{Groups: []fsm.Group{
		{Name: "a"},
		{Name: "b", Together: []string{"c"}},
		{Name: "c"},
		{Name: "d", Priority: map[string]uint8{"n2": 0}},
		{Name: "e"},
	}}
	st := nodestatus.Status{Node: "n2", State: nodestatus.NodeRunning, Quorum: true, VIPs: []nodestatus.VIPStatus{
		{Name: "a"}, {Name: "b"}, {Name: "c", Failing: true}, {Name: "d"}, {Name: "e", OtherRole: []string{"primary"}},
	}}
	want := []doctor.Readiness{doctor.Ready, doctor.Failing, doctor.Failing, doctor.Excluded, doctor.OtherRole}
	if got := describeStandby(st, doc); got == nil || !slices.Equal(got.Groups, want) {
		t.Errorf("describeStandby() = %+v, want the groups %v", got, want)
	}
	st.Quorum = false
	if got := describeStandby(st, doc); got != nil {
		t.Errorf("describeStandby() without quorum = %+v, want nil", got)
	}
}
