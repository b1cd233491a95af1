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
	scenePlay   = flag.String("scene.play", "plain", "name of the sequence of scenes in TestScene")
	sceneCount  = flag.Int("scene", -1, "number of scenes that TestScene plays")
	sceneNodes  = flag.Int("scene.nodes", 3, "number of nodes in TestScene")
	sceneGroups = flag.Int("scene.groups", 1, "number of groups in TestScene")
)

// A scene is an activity whose cost per node or group must not grow with the size of the cluster.
type scene struct {
	name string
	// budget is the number of statements per group that the scene may take with 1,000 groups.
	budget int
	play   func(w *World)
}

// scenes are played in order, each on the result of the previous one.
var scenes = []scene{
	{"apply", 200_000, func(w *World) {
		if *sceneGroups > 1 {
			w.apply(Document(*sceneGroups))
			w.Run(5 * time.Second)
		}
	}},
	{"idle", 46_000, func(w *World) { w.Run(2 * time.Second) }},
	{"lose the owner", 70_000, func(w *World) {
		w.Owner(Address(0).Addr()).Kill()
		w.Run(2 * time.Second)
	}},
	{"cold start and drain", 245_000, func(w *World) {
		w.restartAll()
		w.Run(3 * time.Second)
		w.drain(w.Owner(Address(0).Addr()))
		w.Run(2 * time.Second)
	}},
}

// checkScenes are like scenes, for groups that each have their own health check and hooks.
var checkScenes = []scene{
	{"apply with health checks", 265_000, func(w *World) {
		w.apply(WithChecksAndHooks(Document(*sceneGroups)))
		w.Run(5 * time.Second)
	}},
	{"restart with health checks", 200_000, func(w *World) {
		w.restartAll()
		w.Run(3 * time.Second)
	}},
	{"all health checks fail on the owner", 385_000, func(w *World) {
		owner := w.Owner(Address(0).Addr())
		owner.SetChecksFailing(true)
		w.Run(4 * time.Second)
		w.wantNoneServedBy(owner)
	}},
	{"all health checks fail everywhere", 350_000, func(w *World) {
		for _, n := range w.Nodes {
			n.SetChecksFailing(true)
		}
		w.Run(3 * time.Second)
	}},
}

// wantNoneServedBy records a violation if n serves a VIP.
func (w *World) wantNoneServedBy(n *Node) {
	for a := range w.vips {
		if w.Owner(a) == n {
			w.Violations = append(w.Violations, fmt.Sprintf("%s still serves %s, want it on another node", n.name(), a))
		}
	}
}

// plays holds the sequences of scenes by name.
var plays = map[string][]scene{"plain": scenes, "checks": checkScenes}

// TestScene is a helper for TestWorkScalesLinearly, which runs it in a binary built with coverage
// counters. It plays the number of scenes given by -scene.
func TestScene(t *testing.T) {
	if *sceneCount < 0 {
		t.Skip("only runs as a helper process of TestWorkScalesLinearly")
	}
	w := formed(t, Env{Nodes: *sceneNodes, Document: Document(1)})
	w.Run(3 * time.Second)
	for _, s := range plays[*scenePlay][:*sceneCount] {
		s.play(w)
		w.awaitServed(t, "after "+s.name)
	}
	w.wantNoViolations(t)
}

// work holds the number of statements executed in each block of the product's code.
type work map[string]int

func (w work) sum() (n int) {
	for _, k := range w {
		n += k
	}
	return n
}

// buildWithCounters builds this package's tests with coverage counters.
func buildWithCounters(t *testing.T) (program string) {
	t.Helper()
	program = filepath.Join(t.TempDir(), "crowd.test")
	cmd := exec.Command("go", "test", "-c", "-vet=off", "-ldflags=-s -w", "-covermode=count",
		"-coverpkg=../../../fsm,../../../election,../../../internal/agent/...", "-o", program, ".")
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("building the tests with %v failed: %v\n%s", cmd.Args, err, out)
	}
	return program
}

// measureScenes returns the work of each scene from first to last. A program writes its counters
// only when it exits, so each scene needs its own run.
func measureScenes(t *testing.T, program, play string, first, last, nodes, groups int) (each []work) {
	t.Helper()
	before := profile(t, program, play, first, nodes, groups)
	for i := first; i <= last; i++ {
		after := profile(t, program, play, i+1, nodes, groups)
		w := maps.Clone(after)
		for at, n := range before {
			w[at] -= n
		}
		each = append(each, w)
		before = after
	}
	return each
}

func profile(t *testing.T, program, play string, scenes, nodes, groups int) work {
	t.Helper()
	profile := filepath.Join(t.TempDir(), "profile")
	cmd := exec.Command(program, "-test.run=^TestScene$", "-test.coverprofile="+profile, "-scene.play="+play,
		fmt.Sprint("-scene=", scenes), fmt.Sprint("-scene.nodes=", nodes), fmt.Sprint("-scene.groups=", groups))
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("running the scenes with %v failed: %v\n%s", cmd.Args, err, out)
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
// work, and that the work per group stays within the budget of each scene. It counts executed
// statements instead of time, so machine load does not affect it.
func TestWorkScalesLinearly(t *testing.T) {
	tier.Long(t)
	program := buildWithCounters(t)
	for _, play := range slices.Sorted(maps.Keys(plays)) {
		last := len(plays[play]) - 1
		few := measureScenes(t, program, play, 0, last, 3, 100)
		many := measureScenes(t, program, play, 0, last, 3, 1000)
		for i, s := range plays[play] {
			t.Run(s.name+", groups", func(t *testing.T) {
				wantLinear(t, 16, few[i], many[i])
				if got := many[i].sum() / 1000; got > s.budget {
					t.Errorf("statements executed per group, with 1,000 groups = %d, want at most %d", got, s.budget)
				}
			})
		}
	}
	t.Run("idle, nodes", func(t *testing.T) { // every node periodically scans the list of all nodes
		idle := func(nodes int) work { return measureScenes(t, program, "plain", 1, 1, nodes, 1)[0] }
		wantLinear(t, 25, idle(10), idle(100))
	})
}

// wantLinear fails the test if ten times the input takes more than maxFactor times the work. It
// also reports the blocks that grew by more than twice that factor and account for over 5 % of the
// work.
func wantLinear(t *testing.T, maxFactor int, few, many work) {
	t.Helper()
	sum := many.sum()
	t.Logf("%d statements, and %d with ten times the input", few.sum(), sum)
	if sum > maxFactor*few.sum() {
		t.Errorf("statements executed with ten times the input = %d, want at most %d times %d",
			sum, maxFactor, few.sum())
	}
	for _, at := range slices.Sorted(maps.Keys(many)) {
		if n := many[at]; n > 2*maxFactor*few[at] && n > sum/20 {
			t.Errorf("with ten times the input, %s takes %d %% of the work and grew %d-fold, want at most %d-fold",
				at, 100*n/sum, n/max(few[at], 1), 2*maxFactor)
		}
	}
}
