package fence

import (
	"maps"
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/nstest"
)

// TestLook checks that ReadDeadlines reports the state left by a dead daemon without changing it.
func TestLook(t *testing.T) {
	h := nstest.New(t)
	nstest.Connect(t, h, "eth0", nstest.New(t), "eth0")
	read := func(tag string) (got map[netip.Addr]election.Instant) {
		t.Helper()
		h.Run(t, func() (err error) {
			got, err = ReadDeadlines(tag)
			return err
		})
		return got
	}
	if got := read("abc123"); len(got) != 0 {
		t.Fatalf("ReadDeadlines without a fence = %v, want none", got)
	}
	f := openFence(t, h, 0)
	attachAll(t, f)
	want := map[netip.Addr]election.Instant{vip4: now(t).Add(time.Hour), vip6: 0}
	for a, until := range want {
		setDeadline(t, f, a, until)
	}
	before := attachedPrograms(t, h, f)
	must.Do(t, f.Close())
	if got := read("abc123"); !maps.Equal(got, want) {
		t.Errorf("ReadDeadlines after Close = %v, want %v", got, want)
	}
	if got := read("abc124"); len(got) != 0 {
		t.Errorf("ReadDeadlines with another cluster's tag = %v, want none", got)
	}
	if after := attachedPrograms(t, h, f); !slices.Equal(after, before) || len(before) == 0 {
		t.Errorf("attached program IDs after ReadDeadlines = %v, want them unchanged and not empty: %v", after, before)
	}
}

// attachedPrograms returns the IDs of the programs on all interfaces of a host.
func attachedPrograms(t *testing.T, h *nstest.Host, f *Fence) (ids []uint32) {
	t.Helper()
	h.Run(t, func() error {
		devices, err := listDevices()
		if err != nil {
			return err
		}
		for _, d := range devices {
			for _, dir := range directions {
				list, err := f.attacher.listPrograms(d, dir)
				if err != nil {
					return err
				}
				for _, a := range list {
					ids = append(ids, uint32(a.id))
				}
			}
		}
		return nil
	})
	return ids
}
