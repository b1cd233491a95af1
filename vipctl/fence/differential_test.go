package fence

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"reflect"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/quorate/quorate/tests/testutil/tier"
	"github.com/quorate/quorate/vipctl/internal/netfilter"
)

// lastRelease names the newest object file in testdata.
const lastRelease = "2c249059"

// TestSameBehaviorAsRelease runs the current programs and those of the last release on the same
// generated frames and map contents. They must return the same verdicts, and change frames and maps
// in the same way.
func TestSameBehaviorAsRelease(t *testing.T) {
	compareObjects(t, releasedObject(t, lastRelease), bpfObject)
}

// TestOnlyStricterThanRelease checks what netfilter.OwnMark and an interface in neither list may
// change. The fence may block an outgoing frame that release 9e9ceb67 passes, by dropping it or by
// encapsulating it for the owner, and may clear the mark. Nothing else may differ.
func TestOnlyStricterThanRelease(t *testing.T) {
	h := newSandboxHost(t)
	release := newSandbox(t, releasedObject(t, "9e9ceb67"), TCX, true)
	current := newSandbox(t, bpfObject, TCX, true)
	stricter := 0
	h.Run(t, func() error {
		for seed := range uint64(tier.Size(30, 2000)) {
			n, err := countStricter(release, current, newGenerator(rand.New(rand.NewPCG(seed, 1))))
			if err != nil {
				return fmt.Errorf("seed %d: %w", seed, err)
			}
			stricter += n
		}
		return nil
	})
	if stricter == 0 {
		t.Error("the fence blocked no generated frame that the release passes, want at least one")
	}
}

// countStricter runs one scenario, and returns how many frames only the current programs block.
func countStricter(release, current *sandbox, g *generator) (stricter int, err error) {
	entries := g.mapEntries()
	if err := errors.Join(release.reset(entries), current.reset(entries)); err != nil {
		return 0, err
	}
	for range framesPerScenario {
		in := g.input()
		want, ran, releaseErr := release.run(in)
		got, _, err := current.run(in)
		if err := errors.Join(releaseErr, err); err != nil {
			return 0, err
		}
		if err := current.copyRelayState(release); err != nil {
			return 0, err
		}
		if in.Direction == egress && got.Priority == want.Priority&^netfilter.OwnMark {
			got.Priority = want.Priority
		}
		if !ran || reflect.DeepEqual(want, got) {
			continue
		}
		passes := func(out output) bool { return out.Verdict == verdictPass && bytes.Equal(out.Frame, in.Frame) }
		if in.Direction != egress || got.Priority != want.Priority || passes(got) {
			return 0, fmt.Errorf("the results differ, and not by blocking an outgoing frame (-release +current):\n%s\n"+
				"input: %+v", cmp.Diff(want, got), in)
		}
		stricter++
	}
	return stricter, nil
}

// TestSameMapsAsRelease checks that the kernel would let each version adopt the other's maps.
func TestSameMapsAsRelease(t *testing.T) {
	describe := func(object []byte) map[string]string {
		spec := parseObject(t, object)
		maps := map[string]string{}
		for _, name := range mapNames {
			m := spec.Maps[name.source]
			maps[name.source] = fmt.Sprintf("%v, key %d, value %d, entries %d, flags %d",
				m.Type, m.KeySize, m.ValueSize, m.MaxEntries, m.Flags)
		}
		return maps
	}
	if diff := cmp.Diff(describe(releasedObject(t, lastRelease)), describe(bpfObject)); diff != "" {
		t.Errorf("the maps differ from those of release %s (-want +got):\n%s", lastRelease, diff)
	}
}

// framesPerScenario is how many frames run on one set of map contents. Each sees the changes that
// the earlier ones made.
const framesPerScenario = 40

// compareObjects fails the test if the programs of two object files behave differently.
func compareObjects(t *testing.T, wantObject, gotObject []byte) {
	t.Helper()
	h := newSandboxHost(t)
	scenarios := tier.Size(30, 2000)
	seen := map[string]int{}
	seed := uint64(0)
	for _, kind := range []AttachMode{TCX, Clsact} {
		canRelay := kind == TCX
		want := newSandbox(t, wantObject, kind, canRelay)
		got := newSandbox(t, gotObject, kind, canRelay)
		if !got.canFragment {
			t.Log("this kernel's BPF_PROG_TEST_RUN supports only linear frames; see TestHeadersInPageFragments")
		}
		h.Run(t, func() error {
			for range scenarios {
				seed++
				g := newGenerator(rand.New(rand.NewPCG(seed, 0)))
				if err := compareScenario(want, got, g, seen); err != nil {
					return fmt.Errorf("%v, seed %d: %w", kind, seed, err)
				}
			}
			return nil
		})
	}
	// Equal results prove nothing if the generated frames reach only the trivial paths.
	for _, effect := range []string{"pass", "drop", "redirect", "redirect to a neighbor", "copy", "rewrite", "mark"} {
		if seen[effect] == 0 {
			t.Errorf("no generated frame had the effect %q, want at least one; the counts are %v", effect, seen)
		}
	}
	t.Logf("effects of the generated frames: %v", seen)
}

// compareScenario runs one scenario in both sandboxes, and counts the effects in seen.
func compareScenario(want, got *sandbox, g *generator, seen map[string]int) error {
	entries := g.mapEntries()
	for _, s := range []*sandbox{want, got} {
		if err := s.reset(entries); err != nil {
			return err
		}
	}
	for i := range framesPerScenario {
		in := g.input()
		wantResult, err := observe(want, in)
		if err != nil {
			return err
		}
		gotResult, err := observe(got, in)
		if err != nil {
			return err
		}
		if !reflect.DeepEqual(wantResult, gotResult) {
			return fmt.Errorf("the results for frame %d differ (-want +got):\n%s\ninput: %+v\nframe: %x",
				i, cmp.Diff(wantResult, gotResult), in, in.Frame)
		}
		for _, effect := range effects(in, wantResult) {
			seen[effect]++
		}
	}
	return nil
}

// copyRelayState replaces what the relay has learned by what it has learned in another sandbox.
func (s *sandbox) copyRelayState(from *sandbox) error {
	have, haveErr := s.dump()
	want, wantErr := from.dump()
	err := errors.Join(haveErr, wantErr)
	for _, kind := range []mapKind{relaysMap, flowsMap} {
		for key := range have[kind] {
			if _, keep := want[kind][key]; !keep {
				err = errors.Join(err, s.maps[kind].Delete([]byte(key)))
			}
		}
		for key, value := range want[kind] {
			if have[kind][key] != value {
				err = errors.Join(err, s.maps[kind].Put([]byte(key), []byte(value)))
			}
		}
	}
	return err
}

// A result is the output of a program, and the contents of the maps afterwards.
type result struct {
	Ran    bool
	Output output
	Maps   [numMapKinds]map[string]string
}

func observe(s *sandbox, in input) (r result, err error) {
	if r.Output, r.Ran, err = s.run(in); err != nil {
		return r, err
	}
	r.Maps, err = s.dump()
	return r, err
}

// effects names what a program did with a frame.
func effects(in input, r result) []string {
	if !r.Ran {
		return []string{"refused by the kernel"}
	}
	out := r.Output
	var names []string
	for name, happened := range map[string]bool{
		"pass":                   out.Verdict == verdictPass,
		"drop":                   out.Verdict == verdictDrop,
		"redirect":               out.Verdict&0xf == verdictRedirect,
		"redirect to a neighbor": out.Verdict&0xf == verdictRedirectNeigh,
		"copy":                   out.CloneIfindex != 0,
		"rewrite":                !bytes.Equal(out.Frame, in.Frame),
		"mark":                   out.Hash != in.Hash,
	} {
		if happened {
			names = append(names, name)
		}
	}
	return names
}
