package fence

import (
	"encoding/binary"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/asm"
	"github.com/cilium/ebpf/rlimit"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/internal/util/netns"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/nstest"
)

// A sandbox runs the programs of one object file on single frames, with BPF_PROG_TEST_RUN. The
// programs are attached nowhere, their clock stands still at sandboxNow, and their redirects are
// reported instead of performed.
type sandbox struct {
	programs [egress + 1][rawIPFraming + 1]*ebpf.Program
	maps     mapSet
	// Whether BPF_PROG_TEST_RUN can put a part of a frame into page fragments, as recent kernels can.
	canFragment bool
}

const (
	sandboxNow     = uint64(time.Hour)
	sandboxMapSize = 64
)

// The interfaces of newSandboxHost.
const (
	firstIfindex  = 2
	secondIfindex = 3
	wideIfindex   = 0x120004  // uses all three bytes that the blocklist has for an index
	hugeIfindex   = 0x1000005 // does not fit into them
)

// The verdicts of the programs. A redirect also has its arguments in the upper bytes.
const (
	verdictPass          = -1
	verdictDrop          = 2
	verdictRedirect      = 7
	verdictRedirectNeigh = 8
)

// flowKey and flowEntry mirror the structs of the map flows, which only the programs use.
type (
	flowKey struct {
		Client, VIP         addrKey
		ClientPort, VIPPort [2]byte
	}
	flowEntry struct {
		WrittenAt   uint32
		PreviousMAC [6]byte
		Flags       uint16
	}
)

// newSandboxHost returns a network namespace with the interfaces that an input can name.
func newSandboxHost(t *testing.T) *nstest.Host {
	t.Helper()
	h := nstest.New(t)
	h.Run(t, func() error {
		var errs []error
		for _, index := range []int{firstIfindex, secondIfindex, wideIfindex, hugeIfindex} {
			attrs := netlink.LinkAttrs{Index: index, Name: fmt.Sprint("if", index)}
			errs = append(errs, netlink.LinkAdd(&netlink.Bridge{LinkAttrs: attrs}))
		}
		return errors.Join(errs...)
	})
	return h
}

func newSandbox(t *testing.T, object []byte, kind AttachMode, canRelay bool) *sandbox {
	t.Helper()
	must.Do(t, rlimit.RemoveMemlock())
	spec := parseObject(t, object)
	must.Do(t, spec.Variables["uses_tcx"].Set(kind == TCX))
	must.Do(t, spec.Variables["can_relay"].Set(canRelay))
	for _, name := range mapNames {
		if spec.Maps[name.source] == nil {
			continue // an older release has fewer maps
		}
		// Small maps are quick to read, and plain hash maps evict nothing.
		spec.Maps[name.source].MaxEntries = sandboxMapSize
		spec.Maps[name.source].Type = ebpf.Hash
	}
	for _, prog := range spec.Programs {
		prog.Instructions = instrument(prog.Instructions)
	}
	coll := must.Get(ebpf.NewCollection(spec))(t)
	t.Cleanup(coll.Close)

	s := &sandbox{}
	for dir, byFraming := range programNames {
		for fr, name := range byFraming {
			s.programs[dir][fr] = coll.Programs[name.source]
		}
	}
	for kind, name := range mapNames {
		s.maps[kind] = coll.Maps[name.source]
	}
	s.probeKernel(t)
	return s
}

// probeKernel sets canFragment. It skips the test if the kernel cannot run a program with an ingress
// interface.
func (s *sandbox) probeKernel(t *testing.T) {
	t.Helper()
	accepts := func(in input) bool {
		in.Direction = egress
		in.Frame = arpPayload(arpRequest, 6, vip4, vip4).frame(ownMAC, clientMAC)
		in.Framing = ethernetFraming
		_, ok, err := s.run(in)
		must.Do(t, err)
		return ok
	}
	if !accepts(input{IngressIfindex: netns.LoopbackIndex}) {
		t.Skip("this kernel's BPF_PROG_TEST_RUN does not accept an ingress interface")
	}
	s.canFragment = true // lets run pass LinearLen to the kernel
	s.canFragment = accepts(input{LinearLen: ethernetHeaderLen})
}

// An input is a frame, and the state of its socket buffer.
type input struct {
	Direction      direction
	Framing        framing
	Frame          []byte // has an Ethernet header with either framing
	Ifindex        uint32
	IngressIfindex uint32
	Hash           uint32
	PacketType     uint32
	Priority       uint32
	VLAN           uint32 // the tag that the hardware has stripped, or 0
	// The length of the linear part, or 0 for the whole frame. It has no effect without canFragment.
	LinearLen uint32
}

// An output is everything that a program did, apart from changing maps.
type output struct {
	Verdict  int32
	Frame    []byte
	Hash     uint32
	Priority uint32
	// The interface and the MAC addresses of a copy that the program sent, or zeros.
	CloneIfindex uint32
	CloneMACs    [3]uint32
}

// An skbContext is the start of struct __sk_buff. The kernel lets a test set only some of its
// fields, so the instrumented programs exchange the rest in CB.
type skbContext struct {
	_              [8]uint32
	Priority       uint32
	IngressIfindex uint32
	Ifindex        uint32
	_              uint32
	CB             [5]uint32
	_              [3]uint32
	DataEnd        uint32
	_              [27]uint32
}

// Offsets in struct __sk_buff.
const (
	cbOffset   = 48
	hashOffset = 68
)

const etherTypeOffset = ethernetHeaderLen - 2

// run runs one program, and must be called in the namespace of newSandboxHost. It returns false if
// the kernel refuses the frame, as newer kernels do if it ends within the IP header.
func (s *sandbox) run(in input) (out output, ok bool, err error) {
	etherType := uint32(binary.NativeEndian.Uint16(in.Frame[etherTypeOffset:]))
	before := skbContext{
		Priority:       in.Priority,
		IngressIfindex: in.IngressIfindex,
		Ifindex:        in.Ifindex,
		CB:             [5]uint32{in.Hash, in.PacketType, in.VLAN, etherType},
	}
	frame := slices.Clone(in.Frame)
	if in.LinearLen != 0 && s.canFragment {
		// The kernel refuses an IP header in fragments, so hide the EtherType. The wrapper restores it.
		before.DataEnd = in.LinearLen
		copy(frame[etherTypeOffset:], etherTypeHello)
	}
	var after skbContext
	opts := ebpf.RunOptions{Data: frame, DataOut: make([]byte, len(frame)), Context: before, ContextOut: &after}
	verdict, err := s.programs[in.Direction][in.Framing].Run(&opts)
	if errors.Is(err, unix.EINVAL) {
		return output{}, false, nil
	}
	return output{
		Verdict:      int32(verdict),
		Frame:        opts.DataOut,
		Hash:         after.CB[0],
		Priority:     after.Priority,
		CloneIfindex: after.CB[1],
		CloneMACs:    [3]uint32(after.CB[2:]),
	}, true, err
}

// instrument returns a program that prepares the socket buffer, calls the original program, and
// reports the resulting hash. It replaces the helpers that read the clock or send frames with
// stubs. A call of a stub is as long as the call that it replaces, so all jumps remain valid.
func instrument(original asm.Instructions) asm.Instructions {
	stubs := helperStubs()
	program := wrapper()
	var used []asm.BuiltinFunc
	for i, ins := range original {
		// Drop the BTF line information, which the added instructions lack.
		plain := asm.Instruction{
			OpCode:   ins.OpCode,
			Dst:      ins.Dst,
			Src:      ins.Src,
			Offset:   ins.Offset,
			Constant: ins.Constant,
		}
		helper := asm.BuiltinFunc(ins.Constant)
		switch {
		case ins.IsBuiltinCall() && stubs[helper] != nil:
			plain = asm.Call.Label(helper.String())
			used = append(used, helper)
		case ins.Reference() != "":
			plain = plain.WithReference(ins.Reference())
		}
		if i == 0 {
			plain = plain.WithSymbol("original")
		}
		program = append(program, plain)
	}
	slices.Sort(used)
	for _, helper := range slices.Compact(used) {
		stub := stubs[helper]
		stub[0] = stub[0].WithSymbol(helper.String())
		program = append(program, stub...)
	}
	return program
}

func wrapper() asm.Instructions {
	const skb = asm.R6
	vlanType := int32(binary.NativeEndian.Uint16([]byte{0x81, 0x00}))
	return asm.Instructions{
		asm.Mov.Reg(skb, asm.R1).WithSymbol("wrapper"),
		asm.LoadMem(asm.R2, skb, cbOffset, asm.Word),
		asm.FnSetHash.Call(),

		asm.Mov.Reg(asm.R1, skb),
		asm.LoadMem(asm.R2, skb, cbOffset+4, asm.Word),
		asm.FnSkbChangeType.Call(),

		asm.LoadMem(asm.R2, skb, cbOffset+12, asm.Word),
		asm.StoreMem(asm.RFP, -8, asm.R2, asm.Half),
		asm.Mov.Reg(asm.R1, skb),
		asm.Mov.Imm(asm.R2, etherTypeOffset),
		asm.Mov.Reg(asm.R3, asm.RFP),
		asm.Add.Imm(asm.R3, -8),
		asm.Mov.Imm(asm.R4, 2),
		asm.Mov.Imm(asm.R5, 0),
		asm.FnSkbStoreBytes.Call(),

		asm.LoadMem(asm.R3, skb, cbOffset+8, asm.Word),
		asm.JEq.Imm(asm.R3, 0, "untagged"),
		asm.Mov.Reg(asm.R1, skb),
		asm.Mov.Imm(asm.R2, vlanType),
		asm.FnSkbVlanPush.Call(),

		asm.Mov.Imm(asm.R2, 0).WithSymbol("untagged"),
		asm.StoreMem(skb, cbOffset+4, asm.R2, asm.Word),
		asm.StoreMem(skb, cbOffset+8, asm.R2, asm.Word),
		asm.StoreMem(skb, cbOffset+12, asm.R2, asm.Word),
		asm.Mov.Reg(asm.R1, skb),
		asm.Call.Label("original"),

		asm.LoadMem(asm.R2, skb, hashOffset, asm.Word),
		asm.StoreMem(skb, cbOffset, asm.R2, asm.Word),
		asm.Return(),
	}
}

func helperStubs() map[asm.BuiltinFunc]asm.Instructions {
	// redirect returns verdict | flags<<4 | ifindex<<5.
	redirect := func(verdict int32, flags asm.Register) asm.Instructions {
		return asm.Instructions{
			asm.Mov.Reg(asm.R0, asm.R1),
			asm.LSh.Imm(asm.R0, 1),
			asm.Or.Reg(asm.R0, flags),
			asm.LSh.Imm(asm.R0, 4),
			asm.Or.Imm(asm.R0, verdict),
			asm.Return(),
		}
	}
	const skb = asm.R6
	cloneRedirect := asm.Instructions{
		asm.Mov.Reg(skb, asm.R1),
		asm.StoreMem(skb, cbOffset+4, asm.R2, asm.Word),
		asm.Mov.Imm(asm.R2, 0),
		asm.Mov.Reg(asm.R3, asm.RFP),
		asm.Add.Imm(asm.R3, -16),
		asm.Mov.Imm(asm.R4, 12),
		asm.FnSkbLoadBytes.Call(),
	}
	for off := int16(0); off < 12; off += 4 {
		cloneRedirect = append(cloneRedirect,
			asm.LoadMem(asm.R2, asm.RFP, off-16, asm.Word),
			asm.StoreMem(skb, cbOffset+8+off, asm.R2, asm.Word))
	}
	return map[asm.BuiltinFunc]asm.Instructions{
		asm.FnKtimeGetBootNs: {asm.LoadImm(asm.R0, int64(sandboxNow), asm.DWord), asm.Return()},
		asm.FnRedirect:       redirect(verdictRedirect, asm.R2),
		asm.FnRedirectNeigh:  redirect(verdictRedirectNeigh, asm.R4),
		asm.FnCloneRedirect:  append(cloneRedirect, asm.Return()),
	}
}

// A mapEntry is an entry to put into one of the maps.
type mapEntry struct {
	kind       mapKind
	key, value any
}

// reset replaces the contents of all maps.
func (s *sandbox) reset(entries []mapEntry) error {
	for _, m := range s.maps {
		for m != nil {
			key, err := m.NextKeyBytes(nil)
			if err != nil {
				return err
			}
			if key == nil {
				break
			}
			if err := m.Delete(key); err != nil {
				return err
			}
		}
	}
	for _, e := range entries {
		if s.maps[e.kind] == nil {
			continue // an older release has fewer maps
		}
		if err := s.maps[e.kind].Put(e.key, e.value); err != nil {
			return err
		}
	}
	return nil
}

// dump returns the contents of the maps, as raw values by raw keys.
func (s *sandbox) dump() (all [numMapKinds]map[string]string, err error) {
	for kind, m := range s.maps {
		all[kind] = map[string]string{}
		if m == nil {
			continue
		}
		keys := byteArrays(m.KeySize())
		values := byteArrays(m.ValueSize())
		n, err := m.BatchLookup(&ebpf.MapBatchCursor{}, keys.Interface(), values.Interface(), nil)
		if !errors.Is(err, ebpf.ErrKeyNotExist) { // that error marks the end of the map
			return all, fmt.Errorf("read map %s in one batch: got %d entries and the error %v, want ErrKeyNotExist",
				mapNames[kind].source, n, err)
		}
		for i := range n {
			all[kind][string(keys.Index(i).Bytes())] = string(values.Index(i).Bytes())
		}
	}
	return all, nil
}

// byteArrays returns a [][size]byte with room for all entries of a map.
func byteArrays(size uint32) reflect.Value {
	arrayType := reflect.ArrayOf(int(size), reflect.TypeFor[byte]())
	return reflect.MakeSlice(reflect.SliceOf(arrayType), sandboxMapSize, sandboxMapSize)
}
