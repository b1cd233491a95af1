package fence

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/cilium/ebpf/asm"
	"github.com/cilium/ebpf/btf"
	"github.com/google/go-cmp/cmp"

	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/tier"
	"github.com/quorate/quorate/vipctl/internal/netfilter"
)

// sourceFiles returns the names of the C files, in the order in which generate.sh hashes them.
func sourceFiles(t *testing.T) []string {
	t.Helper()
	return must.Get(filepath.Glob("*.bpf.[ch]"))(t)
}

func readSources(t *testing.T) []byte {
	t.Helper()
	var all []byte
	for _, name := range sourceFiles(t) {
		all = append(all, must.Get(os.ReadFile(name))(t)...)
	}
	return all
}

// TestObjectIsCurrent detects, without a compiler, that the source was edited after the last run of
// generate.sh.
func TestObjectIsCurrent(t *testing.T) {
	stamp := must.Get(os.ReadFile("fence.bpf.stamp"))(t)
	want := fmt.Sprintf("sources %x\n", sha256.Sum256(readSources(t)))
	if !strings.HasPrefix(string(stamp), want) {
		t.Error("the C source has changed since fence.bpf.o was compiled: run go generate ./vipctl/fence")
	}
}

// TestObjectIsReproducible compiles the source, and compares the result with the committed object.
// The compiler that built the object must reproduce it byte for byte. Another compiler emits other
// instructions, so the two objects must then behave the same.
func TestObjectIsReproducible(t *testing.T) {
	tier.Long(t)
	for _, program := range []string{"clang", "llvm-strip"} {
		if _, err := exec.LookPath(program); err != nil {
			t.Skipf("%s is not installed: apt-get install clang llvm", program)
		}
	}
	dir := t.TempDir()
	for _, name := range append(sourceFiles(t), "generate.sh") {
		must.Do(t, os.WriteFile(filepath.Join(dir, name), must.Get(os.ReadFile(name))(t), 0o644))
	}
	if out, err := exec.Command("sh", filepath.Join(dir, "generate.sh")).CombinedOutput(); err != nil {
		t.Fatalf("generate.sh failed: %v\n%s", err, out)
	}
	rebuilt := must.Get(os.ReadFile(filepath.Join(dir, "fence.bpf.o")))(t)
	if bytes.Equal(rebuilt, bpfObject) {
		return
	}
	stamp := must.Get(os.ReadFile(filepath.Join(dir, "fence.bpf.stamp")))(t)
	if bytes.Equal(stamp, must.Get(os.ReadFile("fence.bpf.stamp"))(t)) {
		t.Fatal("fence.bpf.o differs from what the same compiler builds from the same source: " +
			"run go generate ./vipctl/fence")
	}
	t.Logf("fence.bpf.o was built by another compiler, so comparing behavior instead of bytes; here:\n%s", stamp)
	checkInstructionSet(t, rebuilt)
	compareObjects(t, bpfObject, rebuilt)
}

// TestInstructionSet checks that the programs use only instructions that Linux 5.8 has.
func TestInstructionSet(t *testing.T) { checkInstructionSet(t, bpfObject) }

func checkInstructionSet(t *testing.T, object []byte) {
	t.Helper()
	for name, prog := range parseObject(t, object).Programs {
		for i, ins := range prog.Instructions {
			if !isBaseInstruction(ins) {
				t.Errorf("%s: instruction %d is %v, want only version 1 of the BPF instruction set", name, i, ins)
			}
		}
	}
}

// isBaseInstruction reports whether ins is free of the extensions that a compiler uses by default
// in later versions of the instruction set.
func isBaseInstruction(ins asm.Instruction) bool {
	op := ins.OpCode
	switch {
	case op.Class() == asm.Jump32Class:
		return false
	case op.Class() == asm.ALUClass:
		return op.ALUOp() == asm.Swap
	case op.Mode() == asm.AtomicMode:
		return op.AtomicOp() == asm.AddAtomic // all others need Linux 5.12
	}
	return op.Mode() != asm.MemSXMode
}

// A field is the position of a struct field. Its name is in lower case and has no underscores.
type field struct {
	Name         string
	Offset, Size int
}

// goLayout returns the fields of a Go struct, or one unnamed field for any other type.
func goLayout(value any) []field {
	typ := reflect.TypeOf(value)
	if typ.Kind() != reflect.Struct {
		return []field{{Size: binary.Size(value)}}
	}
	var fields []field
	offset := 0 // package ebpf encodes structs without padding
	for f := range typ.Fields() {
		name := strings.ToLower(f.Name)
		if name == "_" {
			name = "pad"
		}
		fields = append(fields, field{name, offset, int(f.Type.Size())})
		offset += int(f.Type.Size())
	}
	return fields
}

// cLayout is like goLayout for a C type. A struct with a single member counts as that member.
func cLayout(t *testing.T, typ btf.Type) []field {
	t.Helper()
	s, ok := btf.As[*btf.Struct](typ)
	if !ok || len(s.Members) == 1 {
		return []field{{Size: must.Get(btf.Sizeof(typ))(t)}}
	}
	var fields []field
	for _, m := range s.Members {
		name := strings.ReplaceAll(m.Name, "_", "")
		fields = append(fields, field{name, int(m.Offset.Bytes()), must.Get(btf.Sizeof(m.Type))(t)})
	}
	return fields
}

// TestGoMatchesC compares the Go copies of the C types with the object's BTF, and the Go copies of
// the C constants with the source.
func TestGoMatchesC(t *testing.T) {
	spec := parseObject(t, bpfObject)
	types := [numMapKinds]struct{ key, value any }{
		deadlinesMap:  {addrKey{}, uint64(0)},
		dropsMap:      {addrKey{}, uint64(0)},
		blocklistMap:  {addrKey{}, uint32(0)},
		uplinksMap:    {uint32(0), uplinkEntry{}},
		otherLinksMap: {linkKey{}, linkEntry{}},
		relaysMap:     {addrKey{}, relayEntry{}},
		flowsMap:      {flowKey{}, flowEntry{}},
		aliasesMap:    {addrKey{}, aliasEntry{}},
		permanentMap:  {addrKey{}, uint8(0)},
		internalMap:   {uint32(0), uint8(0)},
	}
	for kind, goTypes := range types {
		name := mapNames[kind].source
		m := spec.Maps[name]
		if m == nil {
			t.Fatalf("fence.bpf.o has no map named %s, which mapNames lists", name)
		}
		if diff := cmp.Diff(cLayout(t, m.Key), goLayout(goTypes.key)); diff != "" {
			t.Errorf("the key of map %s differs between C and %T (-C +Go):\n%s", name, goTypes.key, diff)
		}
		if diff := cmp.Diff(cLayout(t, m.Value), goLayout(goTypes.value)); diff != "" {
			t.Errorf("the value of map %s differs between C and %T (-C +Go):\n%s", name, goTypes.value, diff)
		}
	}
	if got := spec.Maps["deadlines"].MaxEntries; got != maxEntries {
		t.Errorf("map deadlines has %d entries, want maxEntries = %d", got, maxEntries)
	}
	for _, name := range []string{"uses_tcx", "can_relay"} {
		if spec.Variables[name] == nil {
			t.Errorf("the object has no variable %s, which loadPrograms sets", name)
		}
	}

	source := readSources(t)
	for name, want := range map[string]uint64{
		"INBOUND_DROP_PERIOD": uint64(InboundDropPeriod),
		"KEEPALIVE_TIMEOUT":   uint64(KeepaliveTimeout),
		"HELLO_TIMEOUT":       helloTimeout,
		"RELAY_BIT":           relayBit,
		"OWNER_UNKNOWN":       uint64(ownerUnknown),
		"REAL_SERVER_BIT":     uint64(realServerBit),
		"PROXY_FLAG":          proxyFlag,
		"OWN_MARK":            netfilter.OwnMark,
		"PVLAN_FLAG":          pvlanFlag,
		"ETHER_TYPE_PARCEL":   uint64(binary.BigEndian.Uint16(etherTypeParcel)),
	} {
		match := regexp.MustCompile(`#define ` + name + ` (?:NET16\()?(0x[0-9a-f]+|[0-9]+)`).FindSubmatch(source)
		if match == nil {
			t.Errorf("the C source does not define %s as a number", name)
			continue
		}
		if got := must.Get(strconv.ParseUint(string(match[1]), 0, 64))(t); got != want {
			t.Errorf("%s = %d in C, but %d in Go", name, got, want)
		}
	}
}

// TestKernelNames checks the names by which daemons of other releases find the fence.
func TestKernelNames(t *testing.T) {
	var got []string
	for kind := range numMapKinds {
		got = append(got, mapName("abc123", kind))
	}
	for _, dir := range directions {
		got = append(got, programName("abc123", dir, ethernetFraming), programName("abc123", dir, rawIPFraming))
	}
	want := strings.Fields(`qf1d_abc123 qf1n_abc123 qf1o_abc123 qf1l_abc123 qf1e_abc123 qf1p_abc123 qf1c_abc123
		qf1a_abc123 qf1m_abc123 qf1i_abc123 qf1_abc123_ie qf1_abc123_in qf1_abc123_oe qf1_abc123_on`)
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("the kernel names of maps and programs differ from the released ones (-want +got):\n%s", diff)
	}
}
