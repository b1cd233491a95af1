package collect

import (
	"errors"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/quorate/quorate/internal/doctor"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/vipctl/kernel"
)

func TestAddCoalescingNICs(t *testing.T) {
	k := must.Get(kernel.Open())(t)
	defer k.Close()
	plain := doctor.Interface{Name: "lo"}
	keeping := doctor.Interface{Name: "lo", KeepsConnections: true}
	coalescing := doctor.Interface{Name: "lo", KeepsConnections: true, CoalescingNICs: []string{"port1"}}
	for name, tt := range map[string]struct {
		interfaces []doctor.Interface
		err        error
		want       doctor.Facts
	}{
		"only interfaces with keep_connections count": {
			interfaces: []doctor.Interface{plain, keeping},
			want:       doctor.Facts{Interfaces: []doctor.Interface{plain, coalescing}},
		},
		"the query fails": {
			interfaces: []doctor.Interface{keeping},
			err:        errors.New("denied"),
			want: doctor.Facts{
				Interfaces: []doctor.Interface{keeping},
				Skipped:    []doctor.SkippedCheck{{ID: "keep-connections", Reason: "denied"}},
			},
		},
		"the query is not needed": {
			interfaces: []doctor.Interface{plain},
			err:        errors.New("denied"),
			want:       doctor.Facts{Interfaces: []doctor.Interface{plain}},
		},
	} {
		got := doctor.Facts{Interfaces: tt.interfaces}
		addCoalescingNICs(&got, k, func(*kernel.Kernel) (map[string][]string, error) {
			return map[string][]string{"lo": {"port1"}}, tt.err
		})
		if diff := cmp.Diff(tt.want, got); diff != "" {
			t.Errorf("%s: the facts after addCoalescingNICs() differ (-want +got):\n%s", name, diff)
		}
	}
}
