package collect

import (
	"cmp"
	"net/netip"
	"os"
	"path/filepath"
	"reflect"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/doctor"
	"github.com/quorate/quorate/tests/testutil/must"
)

// TestGather gathers the facts about the test machine, which must support the fence.
func TestGather(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("this test makes a network namespace and attaches BPF programs, which needs root")
	}
	dir := t.TempDir()
	h := Gather(t.Context(), Options{DataDir: dir, Fence: "bpf"})
	if !h.Privileged || h.Kernel == "" || h.TimeNamespaceProblem != "" || len(h.MACs) == 0 || h.NonlocalBind < 0 ||
		h.SockDestroy == 0 {
		t.Errorf("%+v", h)
	}
	if f := h.Fence; f.Problem != "" || f.Kind == "" {
		t.Errorf("the fence: %+v", f)
	}
	if d := h.Disk; d.Problem != "" || d.Path != dir || d.Writes+int(d.PendingMS) == 0 {
		t.Errorf("the disk: %+v", d)
	}
	if left, err := os.ReadDir(dir); err != nil || h.Disk.PendingMS == 0 && len(left) > 0 {
		t.Errorf("left in data_dir: %v, %v", left, err)
	}
	t.Logf("%+v", h)
}

func TestUnwritableDisk(t *testing.T) {
	free := func() { diskTestSem <- struct{}{}; <-diskTestSem }
	free()          // on a busy machine the writes of another test may still go on
	for range 100 { // one that has just ended is none that hangs
		if d := measureDisk(t.Context(), filepath.Join(t.TempDir(), "none")); d.Problem == "" && d.PendingMS < 1000 ||
			d.Writes != 0 {
			t.Fatalf("%+v", d)
		}
	}
	free()
	// If there is a pipe in the place of the file and nobody reads it, opening it waits for ever.
	dir := t.TempDir()
	must.Do(t, unix.Mkfifo(filepath.Join(dir, diskFile), 0o600))
	for _, which := range []string{"a write that hangs", "a second one beside it"} {
		if d := measureDisk(t.Context(), dir); d.PendingMS == 0 || d.Problem != "" || d.Writes != 0 {
			t.Errorf("%s: %+v", which, d)
		}
	}
	defer must.Get(os.OpenFile(filepath.Join(dir, diskFile), os.O_RDWR, 0))(t).Close() // the first one ends
	free()
}

func TestInterfaceUses(t *testing.T) {
	p := netip.MustParsePrefix
	doc := fsm.Document{Groups: []fsm.Group{
		{
			Addresses: []netip.Prefix{p("10.0.0.1/24"), p("2001:db8::1/64"), p("10.0.0.2/24")},
			Interface: "eth0",
			VRRP:      fsm.VRRP{ID: 1},
			VMAC:      true,
			Specs:     map[netip.Addr]fsm.AddressSpec{netip.MustParseAddr("10.0.0.2"): {Interface: "eth1"}},
		},
		{Addresses: []netip.Prefix{p("10.0.1.1/24")}, VRRP: fsm.VRRP{ID: 2, Unicast: []fsm.Peer{{}}}},
		{Addresses: []netip.Prefix{p("10.0.2.1/24")}},
	}}
	got := InterfaceUses(doc, func(g fsm.Group, a netip.Addr) string {
		return cmp.Or(g.InterfaceOf(a), map[string]string{"10.0.1.1": "eth2"}[a.String()])
	})
	a := netip.MustParseAddr
	want := []InterfaceUse{
		{
			Interface: "eth0",
			VIPs:      []netip.Addr{a("10.0.0.1"), a("2001:db8::1")},
			Adverts4:  true,
			Adverts6:  true,
			VMAC:      true,
		},
		{Interface: "eth1", VIPs: []netip.Addr{a("10.0.0.2")}, Adverts4: true, VMAC: true},
		{Interface: "eth2", VIPs: []netip.Addr{a("10.0.1.1")}},
		{Interface: noInterface, VIPs: []netip.Addr{a("10.0.2.1")}},
	}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("%+v", got)
	}
	if d := DescribeInterfaces(got[3:], nil); d[0].Index != 0 {
		t.Errorf("%+v", d)
	}
	if d := DescribeInterfaces([]InterfaceUse{{Interface: "lo"}}, nil); d[0].Index != 1 || d[0].MTU == 0 ||
		d[0].Sysctls == nil {
		t.Errorf("%+v", d)
	}
}

func TestRounds(t *testing.T) {
	if RoundStart(doctor.MinProbeDuration, 0) != StartDelay ||
		RoundStart(doctor.MinProbeDuration, Rounds) != doctor.MinProbeDuration-drainTime {
		t.Errorf("from %s to %s", RoundStart(doctor.MinProbeDuration, 0), RoundStart(doctor.MinProbeDuration, Rounds))
	}
	if again := RoundStart(doctor.MinProbeDuration, Rounds-1) - RoundStart(doctor.MinProbeDuration,
		0); again <= time.Second {
		t.Errorf("the last announcement comes %s after the first: some ignore one for a second", again)
	}
}

func TestRouteMTU(t *testing.T) {
	if got := RouteMTU(netip.MustParseAddrPort("127.0.0.1:7950")); got < 1500 {
		t.Errorf("loopback's MTU is %d", got)
	}
}
