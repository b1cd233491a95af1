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
	"github.com/quorate/quorate/vipctl/kernel"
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
		t.Errorf("Gather() = %+v, want Privileged, a kernel, MACs, known NonlocalBind and SockDestroy, no time namespace problem",
			h)
	}
	if f := h.Fence; f.Problem != "" || f.Kind == "" {
		t.Errorf("Gather().Fence = %+v, want a kind and no problem", f)
	}
	if d := h.Disk; d.Problem != "" || d.Path != dir || d.Writes+int(d.PendingMS) == 0 {
		t.Errorf("Gather().Disk = %+v, want the path %s, completed or pending writes, and no problem", d, dir)
	}
	if left, err := os.ReadDir(dir); err != nil || h.Disk.PendingMS == 0 && len(left) > 0 {
		t.Errorf("ReadDir(data_dir) after Gather() = %v, %v; want no leftover files", left, err)
	}
	t.Logf("Gather() = %+v", h)
}

func TestUnwritableDisk(t *testing.T) {
	awaitDiskTest := func() {
		diskTestSem <- struct{}{}
		<-diskTestSem
	}
	awaitDiskTest() // on a busy machine, the writes of another test may still be running
	// Repeat, because a disk test that has just ended must not be mistaken for a hung one.
	for range 100 {
		d := measureDisk(t.Context(), filepath.Join(t.TempDir(), "none"))
		if d.Problem == "" && d.PendingMS < 1000 || d.Writes != 0 {
			t.Fatalf("measureDisk(missing directory) = %+v, want a problem (or a real stall) and no writes", d)
		}
	}
	awaitDiskTest()
	// Opening a named pipe that has no reader blocks forever.
	dir := t.TempDir()
	must.Do(t, unix.Mkfifo(filepath.Join(dir, diskFile), 0o600))
	for _, which := range []string{"hung write", "while another test hangs"} {
		if d := measureDisk(t.Context(), dir); d.PendingMS == 0 || d.Problem != "" || d.Writes != 0 {
			t.Errorf("measureDisk(%s) = %+v, want PendingMS set, no problem and no writes", which, d)
		}
	}
	defer must.Get(os.OpenFile(filepath.Join(dir, diskFile), os.O_RDWR, 0))(t).Close() // unblocks the first write
	awaitDiskTest()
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
		{Addresses: []netip.Prefix{p("10.0.1.1/24")}, VRRP: fsm.VRRP{ID: 2, Unicast: []fsm.UnicastPeer{{}}}},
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
			Prefixes:  doc.Groups[0].Addresses[:2],
			Adverts4:  true,
			Adverts6:  true,
			WithVMAC:  []netip.Addr{a("10.0.0.1"), a("2001:db8::1")},
		},
		{
			Interface: "eth1",
			VIPs:      []netip.Addr{a("10.0.0.2")},
			Prefixes:  doc.Groups[0].Addresses[2:],
			Adverts4:  true,
			WithVMAC:  []netip.Addr{a("10.0.0.2")},
		},
		{Interface: "eth2", VIPs: []netip.Addr{a("10.0.1.1")}, Prefixes: doc.Groups[1].Addresses, Unicast: true},
		{Interface: noInterface, VIPs: []netip.Addr{a("10.0.2.1")}, Prefixes: doc.Groups[2].Addresses},
	}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("InterfaceUses() = %+v\nwant %+v", got, want)
	}
	if d := describeInterfaces(t, got[3:]); d[0].Index != 0 {
		t.Errorf("DescribeInterfaces(missing interface) = %+v, want index 0", d)
	}
	if d := describeInterfaces(t, []InterfaceUse{{Interface: "lo"}}); d[0].Index != 1 || d[0].MTU == 0 ||
		d[0].Sysctls == nil {
		t.Errorf("DescribeInterfaces(lo) = %+v, want index 1, an MTU and sysctls", d)
	}
}

func TestRounds(t *testing.T) {
	first := RoundStart(doctor.MinProbeDuration, 0)
	end := RoundStart(doctor.MinProbeDuration, Rounds)
	if wantEnd := doctor.MinProbeDuration - drainTime; first != StartDelay || end != wantEnd {
		t.Errorf("the rounds of the shortest probe run from %s to %s, want %s to %s", first, end, StartDelay, wantEnd)
	}
	// Some hosts ignore announcements for a second after they have changed a neighbour entry.
	if span := RoundStart(doctor.MinProbeDuration, Rounds-1) - first; span <= time.Second {
		t.Errorf("the last round of the shortest probe starts %s after the first, want more than 1s", span)
	}
}

func TestRouteMTU(t *testing.T) {
	if got := RouteMTU(netip.MustParseAddrPort("127.0.0.1:7950")); got < 1500 {
		t.Errorf("RouteMTU(loopback) = %d, want at least 1500", got)
	}
}

// describeInterfaces calls DescribeInterfaces in the calling thread's network namespace.
func describeInterfaces(t *testing.T, uses []InterfaceUse) []doctor.Interface {
	t.Helper()
	k := must.Get(kernel.Open())(t)
	defer k.Close()
	return DescribeInterfaces(k, uses, nil)
}
