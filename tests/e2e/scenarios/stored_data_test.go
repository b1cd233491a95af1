package scenarios

import (
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/tests/e2e/lab"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/releases"
	"github.com/quorate/quorate/tests/testutil/tier"
	"github.com/quorate/quorate/vipctl"
)

var record = flag.String("record", "",
	"make TestStored build the release at this `commit` and record its data directories and JSON output")

// fixturePath returns the path of a file that was recorded from the release.
func fixturePath(r releases.Release, file string) string {
	return filepath.Join("../../compat/testdata", r.Commit, file)
}

// recordedCommands lists the commands whose JSON output is recorded, by file name.
var recordedCommands = map[string][]string{
	"status":  {"status"},
	"members": {"members"},
	"events":  {"events"},
	"explain": {"explain", lab.Group},
	"history": {"history"},
}

// TestStored starts this version on the data directories written by the nodes of a release. It must
// recover all their state, and its JSON output must have every field that theirs had.
func TestStored(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	for _, r := range releases.All {
		t.Run(r.Commit, func(t *testing.T) {
			t.Parallel()
			if *record == r.Commit {
				recordStored(t, r)
			}
			startStored(t, r)
		})
	}
}

func startStored(t *testing.T, r releases.Release) {
	t.Helper()
	c := newCluster(t, lab.ClusterOptions{ProbeInterval: slowProbes, IPv6: true})
	untar(t, fixturePath(r, "data.tar.gz"), c.Lab.Dir())
	for _, n := range c.Nodes {
		must.Do(t, n.Start())
	}
	waitHealthy(t, c)
	// The recorded node was a standby, and some fields exist only there.
	standby := c.Nodes[0]
	waitUntilFaultTolerant(t, c)
	if ownerOf(t, c) == standby {
		must.Do(t, c.Move(t.Context(), standby, c.OtherNode(standby)))
		waitHealthy(t, c)
	}
	raiseCounters(t, standby)
	causePause(t, c, standby)
	for name, args := range recordedCommands {
		var recorded any
		must.Do(t, json.Unmarshal(must.Get(os.ReadFile(fixturePath(r, name+".json")))(t), &recorded))
		waitForFields(t, standby, args, recorded)
	}
	var before, after struct {
		ClusterID string `json:"cluster_id"`
	}
	b := must.Get(os.ReadFile(fixturePath(r, "status.json")))(t)
	must.Do(t, json.Unmarshal(b, &before))
	getStatus(t, c.Nodes[1], &after)
	if after.ClusterID != before.ClusterID || after.ClusterID == "" {
		t.Errorf("the cluster ID on the stored data = %q, want the release's non-empty ID %q",
			after.ClusterID, before.ClusterID)
	}
}

// waitForFields runs a command on n until one JSON output has every field of recorded. A field is
// omitted while its value is zero, so a node that has just started lacks some: it has not yet
// confirmed a lease or received an advert.
func waitForFields(t *testing.T, n *lab.Node, args []string, recorded any) {
	t.Helper()
	argv := slices.Concat(args, []string{"--json", "--socket", n.Socket})
	desc := fmt.Sprintf("quorate %s --json has every field that the release printed", strings.Join(args, " "))
	var logged []string
	waitUntil(t, desc, lab.LongLease+lab.LongAdvertInterval, func() bool {
		var got any
		must.Do(t, json.Unmarshal(must.Get(lab.RunCLI(t.Context(), n.Binary, argv...))(t), &got))
		missing := missingFields(recorded, got, args[0])
		if len(missing) > 0 && !slices.Equal(missing, logged) {
			t.Logf("missing fields: %v", missing)
			logged = missing
		}
		return len(missing) == 0
	})
}

// raiseCounters makes a standby count a dropped frame for each VIP. The status omits a counter
// while it is zero.
func raiseCounters(t *testing.T, standby *lab.Node) {
	t.Helper()
	mac := standby.Host.MAC[:]
	claims := [][]byte{
		must.Get(vipctl.GratuitousARP(lab.VIP4.Addr(), mac, vipctl.ARPRequest))(t),
		must.Get(vipctl.UnsolicitedNA(lab.VIP6.Addr(), mac, false, vipctl.AllNodes))(t),
	}
	send := newFrameSender(t, standby.Host)
	for _, frame := range claims {
		// The kernel reports a frame that the fence has dropped as ENOBUFS.
		if err := send(frame); !errors.Is(err, unix.ENOBUFS) {
			t.Fatalf("sending a claim for a VIP from the standby returned %v, want ENOBUFS", err)
		}
	}
}

// causePause freezes a standby until its status reports a pause. The leader's renewals trigger the
// ticks of an idle follower ahead of time, so on a quiet machine no tick is ever late.
func causePause(t *testing.T, c *lab.Cluster, standby *lab.Node) {
	t.Helper()
	pause := c.Options().Lease / 3 // longer than the time between two ticks
	waitUntil(t, standby.Name+" reports a pause", core.StartupGrace+pause, func() bool {
		must.Do(t, standby.Process().Freeze())
		time.Sleep(pause)
		must.Do(t, standby.Process().Thaw())
		return fullStatus(t, standby).LongestPauseMS > 0
	})
}

// missingFields returns the paths of the JSON fields that was has and is lacks. Each element of a
// list is compared with the element that matches it best.
func missingFields(was, is any, path string) (out []string) {
	switch was := was.(type) {
	case map[string]any:
		is, _ := is.(map[string]any)
		for key, v := range was {
			if now, there := is[key]; there {
				out = append(out, missingFields(v, now, path+"."+key)...)
			} else {
				out = append(out, path+"."+key)
			}
		}
	case []any:
		is, _ := is.([]any)
		for _, v := range was {
			least := missingFields(v, nil, path)
			for _, now := range is {
				if l := missingFields(v, now, path); len(l) < len(least) {
					least = l
				}
			}
			out = append(out, least...)
		}
	}
	slices.Sort(out)
	return slices.Compact(out)
}

// recordStored runs a cluster of the release for long enough to compact its Raft log, and saves its
// data directories and JSON output as fixtures.
func recordStored(t *testing.T, r releases.Release) {
	t.Helper()
	c := releasedCluster(t, r, lab.ClusterOptions{IPv6: true, Lease: lab.DefaultLease})
	old := c.Nodes[0].Binary
	const entries = 1100 // more than the number after which Raft compacts its log
	for range entries / 2 {
		mustCLI(t, c, c.Nodes[0], "drain", c.Nodes[2].Name)
		mustCLI(t, c, c.Nodes[0], "undrain", c.Nodes[2].Name)
	}
	owner := ownerOf(t, c)
	must.Do(t, c.Move(t.Context(), owner, c.OtherNode(owner)))
	waitHealthy(t, c)
	for name, args := range recordedCommands {
		out := must.Get(lab.RunCLI(t.Context(), old, append(args, "--json", "--socket", c.Nodes[0].Socket)...))(t)
		must.Do(t, os.WriteFile(fixturePath(r, name+".json"), out, 0o644))
	}
	args := []string{"-C", c.Lab.Dir(), "-czf", fixturePath(r, "data.tar.gz")}
	for _, n := range c.Nodes {
		must.Do(t, n.Process().Stop(20*time.Second))
		args = append(args, n.Name)
	}
	if out, err := exec.Command("tar", args...).CombinedOutput(); err != nil {
		t.Fatalf("archive the data directories: %v\n%s", err, out)
	}
}

func untar(t *testing.T, file, dir string) {
	t.Helper()
	if out, err := exec.Command("tar", "-C", dir, "-xzf", file).CombinedOutput(); err != nil {
		t.Fatalf("unpack %s: %v\n%s", file, err, out)
	}
}
