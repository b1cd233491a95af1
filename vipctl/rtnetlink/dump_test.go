package rtnetlink_test

import (
	"errors"
	"slices"
	"testing"

	"github.com/vishvananda/netlink"

	"github.com/quorate/quorate/vipctl/rtnetlink"
)

func TestDumpRetriesInterruptions(t *testing.T) {
	for _, tt := range []struct {
		interruptions int
		want          []int // the number of the attempt whose entries are returned
		wantErr       error
	}{
		{0, []int{1}, nil},
		{9, []int{10}, nil},
		{10, []int{10}, netlink.ErrDumpInterrupted},
	} {
		attempts := 0
		got, err := rtnetlink.Dump("numbers", func() ([]int, error) {
			attempts++
			if attempts <= tt.interruptions {
				return []int{attempts}, netlink.ErrDumpInterrupted
			}
			return []int{attempts}, nil
		})
		if !slices.Equal(got, tt.want) || !errors.Is(err, tt.wantErr) {
			t.Errorf("Dump() after %d interruptions = %v, %v; want %v, %v", tt.interruptions, got, err, tt.want, tt.wantErr)
		}
	}
}
