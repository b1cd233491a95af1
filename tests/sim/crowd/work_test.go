package crowd

import (
	"bufio"
	"flag"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/tier"
)

var (
	scene       = flag.Int("scene", -1, "have TestScene play so many scenes, so that their work is counted")
	sceneNodes  = flag.Int("scene.nodes", 3, "on so many nodes")
	sceneGroups = flag.Int("scene.groups", 1, "with so many groups")
)

// scenes are what may not take more for each node or group because there are many. Each prepares
// the next.
var scenes = []struct {
	name string
	play func(w *World)
}{
	{"apply", func(w *World) {
		if *sceneGroups > 1 {
			w.apply(Document(*sceneGroups))
			w.Run(5 * time.Second)
		}
	}},
	{"idle", func(w *World) { w.Run(2 * time.Second) }},
	{"lose the owner", func(w *World) {
		w.Owner(Address(0).Addr()).Kill()
		w.Run(2 * time.Second)
	}},
}

// TestScene is a helper for TestWorkScalesLinearly, which runs it in a binary built with coverage
// counters. It plays the number of scenes given by -scene.
func TestScene(t *testing.T) {
	if *scene < 0 {
		t.Skip("a helper process of another test")
	}
	w := formed(t, Env{Nodes: *sceneNodes, Document: Document(1)})
	w.Run(3 * time.Second)
	for _, s := range scenes[:*scene] {
		s.play(w)
		w.served(t, "after "+s.name)
	}
	w.fine(t)
}

// A work counts how often each statement of the product was carried out.
type work map[string]int

func (w work) sum() (n int) {
	for _, k := range w {
		n += k
	}
	return n
}

// counted builds this package so that it counts.
func counted(t *testing.T) (program string) {
	t.Helper()
	program = filepath.Join(t.TempDir(), "crowd.test")
	cmd := exec.Command("go", "test", "-c", "-vet=off", "-ldflags=-s -w", "-covermode=count",
		"-coverpkg=../../../fsm,../../../election,../../../internal/agent/...", "-o", program, ".")
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v: %v\n%s", cmd.Args, err, out)
	}
	return program
}

// play counts what each of the scenes from first to last takes. A program tells its counts only
// when it ends, so each needs a run.
func play(t *testing.T, program string, first, last, nodes, groups int) (each []work) {
	t.Helper()
	before := profile(t, program, first, nodes, groups)
	for i := first; i <= last; i++ {
		after := profile(t, program, i+1, nodes, groups)
		w := maps.Clone(after)
		for at, n := range before {
			w[at] -= n
		}
		each = append(each, w)
		before = after
	}
	return each
}

func profile(t *testing.T, program string, scenes, nodes, groups int) work {
	t.Helper()
	profile := filepath.Join(t.TempDir(), "profile")
	cmd := exec.Command(program, "-test.run=^TestScene$", "-test.coverprofile="+profile,
		fmt.Sprint("-scene=", scenes), fmt.Sprint("-scene.nodes=", nodes), fmt.Sprint("-scene.groups=", groups))
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v: %v\n%s", cmd.Args, err, out)
	}
	file := must.Get(os.Open(profile))(t)
	defer file.Close()
	w := work{}
	for lines := bufio.NewScanner(file); lines.Scan(); {
		at, numbers, _ := strings.Cut(lines.Text(), " ")
		var statements, times int
		if n, _ := fmt.Sscan(numbers, &statements, &times); n == 2 && times > 0 {
			w[at] += statements * times
		}
	}
	return w
}

// TestWorkScalesLinearly checks that ten times as many groups or nodes take about ten times the
// work. It counts executed statements instead of time, so machine load does not affect it.
func TestWorkScalesLinearly(t *testing.T) {
	tier.Long(t)
	program := counted(t)
	few := play(t, program, 0, len(scenes)-1, 3, 100)
	many := play(t, program, 0, len(scenes)-1, 3, 1000)
	for i, s := range scenes {
		t.Run(s.name+", groups", func(t *testing.T) { straight(t, 16, few[i], many[i]) })
	}
	t.Run("idle, nodes", func(t *testing.T) { // each of them looks through the list of all others now and then
		straight(t, 25, play(t, program, 1, 1, 10, 1)[0], play(t, program, 1, 1, 100, 1)[0])
	})
}

// straight fails the test if ten times as many make more than most times the work. It also names
// the places that have grown by more than twice of that and take a good part of the work.
func straight(t *testing.T, most int, few, many work) {
	t.Helper()
	sum := many.sum()
	t.Logf("%d statements, and %d with ten times as many", few.sum(), sum)
	if sum > most*few.sum() {
		t.Errorf("that is more than %d times the work", most)
	}
	for _, at := range slices.Sorted(maps.Keys(many)) {
		if n := many[at]; n > 2*most*few[at] && n > sum/20 {
			t.Errorf("%s takes %d %% of it, and %d times as much as before", at, 100*n/sum, n/max(few[at], 1))
		}
	}
}
