package fence

import (
	"slices"
	"testing"
	"time"

	"github.com/cilium/ebpf"

	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/nstest"
)

// changes counts the successful changes of attached programs.
type changes struct{ attached, replaced, detached int }

// A countingAttacher counts the work of a fence, and the fence's reports of progress.
type countingAttacher struct {
	attacher
	changes
	advances     int
	lastDetached string // the name of an interface
}

func countSuccess(n *int, err error) error {
	if err == nil {
		*n++
	}
	return err
}

func (c *countingAttacher) Advance() { c.advances++ }

func (c *countingAttacher) attach(d device, dir direction, prog *ebpf.Program, name string) error {
	return countSuccess(&c.attached, c.attacher.attach(d, dir, prog, name))
}

func (c *countingAttacher) replace(d device, dir direction, a attachedProgram, prog *ebpf.Program) error {
	return countSuccess(&c.replaced, c.attacher.replace(d, dir, a, prog))
}

func (c *countingAttacher) detach(d device, dir direction, a attachedProgram) error {
	c.lastDetached = d.name
	return countSuccess(&c.detached, c.attacher.detach(d, dir, a))
}

// startCounted opens a fence and attaches it to every interface, as a starting daemon does.
func startCounted(t *testing.T, h *nstest.Host, tag string, kind AttachMode) (f *Fence, c *countingAttacher) {
	t.Helper()
	c = &countingAttacher{}
	wrap := func(kind AttachMode) (_ attacher, err error) {
		c.attacher, err = newAttacher(kind)
		return c, err
	}
	h.Run(t, func() (err error) {
		f, err = openWith(Options{Tag: tag, Progress: c, kind: kind}, wrap)
		return err
	})
	t.Cleanup(func() { f.Close() })
	attachAll(t, f)
	return f, c
}

func requireAdoption(t *testing.T) {
	if !KernelCanRelay() { // came with the same release as BPF_PROG_BIND_MAP
		t.Skip("adopting programs needs Linux 5.10 or later")
	}
}

// checkControlsVIP checks that the programs on the holder's eth0 obey the deadlines that f writes.
func checkControlsVIP(t *testing.T, f *Fence, client *nstest.Host) {
	t.Helper()
	conn := client.ListenPacket(t, "eth0")
	mac := client.MAC(t, "eth0")
	setDeadline(t, f, vip4, 0)
	if _, ok := nstest.ProbeAddr(t, conn, mac, vip4, short); ok {
		t.Error("got an ARP reply for a VIP that the new run has blocked, want none")
	}
	setDeadline(t, f, vip4, now(t).Add(time.Hour))
	if _, ok := nstest.ProbeAddr(t, conn, mac, vip4, long); !ok {
		t.Error("no ARP reply for a VIP that the new run gave a future deadline, want one")
	}
}

// TestRestartAdoptsPrograms checks that a restart touches only new interfaces, even if the fence of
// another cluster runs first.
func TestRestartAdoptsPrograms(t *testing.T) {
	forEachKind(t, func(t *testing.T, kind AttachMode) {
		requireAdoption(t)
		holder, client := newHostPair(t)
		f, _ := startCounted(t, holder, "a", kind)
		setDeadline(t, f, vip4, now(t).Add(time.Hour))
		if _, c := startCounted(t, holder, "b", kind); c.changes != (changes{attached: 4}) {
			t.Errorf("the first start of another cluster made %+v, want only 4 attachments", c.changes)
		}
		nstest.Connect(t, holder, "eth1", client, "eth1")
		for i, want := range []changes{{attached: 2}, {}} {
			must.Do(t, f.Close())
			var c *countingAttacher
			f, c = startCounted(t, holder, "a", kind)
			if c.changes != want {
				t.Errorf("restart %d made %+v, want %+v", i+1, c.changes, want)
			}
		}
		checkControlsVIP(t, f, client)
	})
}

// TestRestartRepairsPrograms checks that identical programs are not left as they are behind a foreign
// program, or next to a second copy.
func TestRestartRepairsPrograms(t *testing.T) {
	forEachKind(t, func(t *testing.T, kind AttachMode) {
		requireAdoption(t)
		holder, client := newHostPair(t)
		f, _ := startCounted(t, holder, "a", kind)
		attachForeignProgram(t, holder, f, "eth0")
		second := must.Get(f.unusedPrograms([]attachedProgram{{id: f.progs[0].ids[egress][ethernetFraming]}}))(t)
		holder.Run(t, func() error {
			return f.attacher.attach(loopback, egress, second.variants[egress][ethernetFraming], "second")
		})
		must.Do(t, f.Close())
		f, c := startCounted(t, holder, "a", kind)
		if c.attached != 2 || c.detached != 3 {
			t.Errorf("the restart made %+v, want 2 attachments and 3 detachments", c.changes)
		}
		checkControlsVIP(t, f, client)
	})
}

// TestProgramsWithOtherMapsAreReplaced leaves the same code on lo and eth0, but with separate maps.
func TestProgramsWithOtherMapsAreReplaced(t *testing.T) {
	forEachKind(t, func(t *testing.T, kind AttachMode) {
		holder, client := newHostPair(t)
		first := openFence(t, holder, kind)
		second := openFence(t, holder, kind)
		holder.Run(t, func() error {
			_, err := first.attachFirst(loopback, ingress)
			return err
		})
		must.Do(t, second.Attach("eth0"))
		setDeadline(t, second, vip4, now(t).Add(time.Hour))
		checkControlsVIP(t, openFence(t, holder, kind), client)
	})
}

// TestUpgradeReplacesPrograms checks that the programs of another build are replaced, with tcx
// without any detachment.
func TestUpgradeReplacesPrograms(t *testing.T) { // not parallel: withObject replaces a package variable
	nstest.RequireRoot(t)
	for kind, want := range map[AttachMode]changes{TCX: {replaced: 4}, Clsact: {attached: 4, detached: 4}} {
		if kind == TCX && !hasTCX() {
			continue
		}
		holder, client := newHostPair(t)
		otherBuild := slices.Concat(bpfObject, []byte{0})
		withObject(t, otherBuild, func() { startCounted(t, holder, "a", kind) })
		f, c := startCounted(t, holder, "a", kind)
		if c.changes != want {
			t.Errorf("%s: the upgrade made %+v, want %+v", kind, c.changes, want)
		}
		checkControlsVIP(t, f, client)
	}
}

func TestProgress(t *testing.T) {
	forEachKind(t, func(t *testing.T, kind AttachMode) {
		holder, client := newHostPair(t)
		nstest.Connect(t, holder, "eth1", client, "eth1")
		f, c := startCounted(t, holder, "a", kind)
		mon := &monitor{f: f, notify: func(AttachEvent) {}, devices: map[int]deviceStatus{}}
		holder.Run(t, mon.resync)
		if c.advances != 3 {
			t.Errorf("a start and a scan reported progress %d times, want 3: once per interface", c.advances)
		}
		c.advances = 0
		must.Do(t, f.Detach())
		if c.advances != 2 {
			t.Errorf("Detach reported progress %d times, want 2: after each interface but the last", c.advances)
		}
		if c.detached != 6 || c.lastDetached != "lo" {
			t.Errorf("Detach made %d detachments and ended with %s, want 6 and lo", c.detached, c.lastDetached)
		}
	})
}
