package scenarios

import (
	"encoding/json"
	"errors"
	"flag"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/tests/e2e/lab"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/tier"
	"github.com/quorate/quorate/vipctl"
)

var record = flag.String("record", "",
	"have TestStored build this `commit`, which counts as released, and write anew what its nodes store and say")

// stored is where what the release stored and said is kept.
func (r release) stored(file string) string {
	return filepath.Join("../../compat/testdata", r.commit, file)
}

// asked are the commands whose JSON is kept, by the name of its file.
var asked = map[string][]string{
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
	for _, r := range releases {
		t.Run(r.commit, func(t *testing.T) {
			t.Parallel()
			if *record == r.commit {
				recordStored(t, r)
			}
			startStored(t, r)
		})
	}
}

func startStored(t *testing.T, r release) {
	t.Helper()
	c := newCluster(t, lab.ClusterOptions{ProbeInterval: slowProbes, IPv6: true})
	untar(t, r.stored("data.tar.gz"), c.Lab.Dir())
	for _, n := range c.Nodes {
		must.Do(t, n.Start())
	}
	healthy(t, c)
	// The recorded node was a standby, and some fields exist only there.
	standby := c.Nodes[0]
	waitUntilFaultTolerant(t, c)
	if ownerOf(t, c) == standby {
		must.Do(t, c.Move(t.Context(), standby, c.OtherNode(standby)))
		healthy(t, c)
	}
	raiseCounters(t, standby)
	for name, args := range asked {
		var want, got any
		must.Do(t, json.Unmarshal(must.Get(os.ReadFile(r.stored(name+".json")))(t), &want))
		out := must.Get(lab.RunCLI(t.Context(), c.Options().Binary, append(args, "--json", "--socket", standby.Socket)...))(t)
		must.Do(t, json.Unmarshal(out, &got))
		if missing := lacking(want, got, name); len(missing) > 0 {
			t.Errorf("quorate %v --json lacks the fields %v of release %s", args, missing, r.commit)
		}
	}
	var before, after struct {
		ClusterID string `json:"cluster_id"`
	}
	b := must.Get(os.ReadFile(r.stored("status.json")))(t)
	must.Do(t, json.Unmarshal(b, &before))
	getStatus(t, c.Nodes[1], &after)
	if after.ClusterID != before.ClusterID || after.ClusterID == "" {
		t.Errorf("this is cluster %q, and was %q", after.ClusterID, before.ClusterID)
	}
}

// raiseCounters makes a standby count a dropped frame for each VIP and an accepted advert, because
// the status omits a counter while it is zero.
func raiseCounters(t *testing.T, standby *lab.Node) {
	t.Helper()
	mac := standby.Host.MAC[:]
	claims := [][]byte{
		must.Get(vipctl.GratuitousARP(lab.VIP4.Addr(), mac, vipctl.Request))(t),
		must.Get(vipctl.UnsolicitedNA(lab.VIP6.Addr(), mac, false, vipctl.AllNodes))(t),
	}
	send := sender(t, standby.Host)
	for _, frame := range claims {
		// The kernel reports a frame that the fence has dropped as ENOBUFS.
		if err := send(frame); !errors.Is(err, unix.ENOBUFS) {
			t.Fatalf("sending a claim for a VIP from the standby returned %v, want ENOBUFS", err)
		}
	}
	until(t, "the standby has received an advert", lab.LongAdvertInterval, func() bool {
		return len(fullStatus(t, standby).VRRPReceived) > 0
	})
}

// lacking are the fields that the one has and the other has not. A list has what any of its
// elements has.
func lacking(was, is any, path string) (out []string) {
	switch was := was.(type) {
	case map[string]any:
		is, _ := is.(map[string]any)
		for key, v := range was {
			if now, there := is[key]; there {
				out = append(out, lacking(v, now, path+"."+key)...)
			} else {
				out = append(out, path+"."+key)
			}
		}
	case []any:
		is, _ := is.([]any)
		for _, v := range was {
			least := lacking(v, nil, path)
			for _, now := range is {
				if l := lacking(v, now, path); len(l) < len(least) {
					least = l
				}
			}
			out = append(out, least...)
		}
	}
	slices.Sort(out)
	return slices.Compact(out)
}

// recordStored has a cluster of the release go through all that its log can hold, and more than one
// snapshot takes.
func recordStored(t *testing.T, r release) {
	t.Helper()
	old := buildRelease(t, r.commit)
	c := newCluster(t, lab.ClusterOptions{IPv6: true, Lease: lab.DefaultLease})
	for _, n := range c.Nodes {
		n.Binary = old
		must.Do(t, n.Start())
	}
	healthy(t, c)
	if r.level > 0 {
		agreed(t, c, r.level)
	}
	const entries = 1100 // one more than the library compacts after
	for range entries / 2 {
		command(t, c, c.Nodes[0], "drain", c.Nodes[2].Name)
		command(t, c, c.Nodes[0], "undrain", c.Nodes[2].Name)
	}
	owner := ownerOf(t, c)
	must.Do(t, c.Move(t.Context(), owner, c.OtherNode(owner)))
	healthy(t, c)
	for name, args := range asked {
		out := must.Get(lab.RunCLI(t.Context(), old, append(args, "--json", "--socket", c.Nodes[0].Socket)...))(t)
		must.Do(t, os.WriteFile(r.stored(name+".json"), out, 0o644))
	}
	args := []string{"-C", c.Lab.Dir(), "-czf", r.stored("data.tar.gz")}
	for _, n := range c.Nodes {
		must.Do(t, n.Process().Stop(20*time.Second))
		args = append(args, n.Name)
	}
	if out, err := exec.Command("tar", args...).CombinedOutput(); err != nil {
		t.Fatalf("keep the data directories: %v\n%s", err, out)
	}
}

func untar(t *testing.T, file, dir string) {
	t.Helper()
	if out, err := exec.Command("tar", "-C", dir, "-xzf", file).CombinedOutput(); err != nil {
		t.Fatalf("unpack %s: %v\n%s", file, err, out)
	}
}
