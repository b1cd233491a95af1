package main

import (
	"context"
	"encoding/json"
	"errors"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/text/encoding/unicode"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/api"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/tests/testutil/must"
)

// A fakeAdmin is an api.Admin that returns canned results.
type fakeAdmin struct {
	agent    *fakeAgent // whose status Drain updates; if nil, the status does not change
	requests []string   // the text of each Apply request, and "rotate" for each RotateKey
	err      error
	applied  api.Applied
	explain  fsm.Explanation
	// The results of GroupStatus, in order. The last one repeats.
	groupStatus []nodestatus.VIPStatus
}

func (*fakeAdmin) SetVotePriority(context.Context, string, fsm.VotePriority) error { return nil }

func (a *fakeAdmin) Drain(_ context.Context, node string, yes bool, _ string) error {
	if a.err != nil {
		return a.err
	}
	if yes && a.agent != nil {
		a.agent.mu.Lock()
		defer a.agent.mu.Unlock()
		for i := range a.agent.state.VIPs {
			if v := &a.agent.state.VIPs[i]; v.Owner == node {
				v.Owner = "n2"
				v.State = "backup"
				v.Open = true
				if node == "n2" {
					v.Owner = "n1"
					v.State = "active"
				}
			}
		}
	}
	return nil
}

func (a *fakeAdmin) Remove(context.Context, api.NodeRequest, string) error { return a.err }

func (a *fakeAdmin) Apply(_ context.Context, r api.ApplyRequest, _ string) (api.Applied, error) {
	a.requests = append(a.requests, r.Text)
	out := a.applied
	out.DryRun = r.DryRun
	return out, a.err
}

func (a *fakeAdmin) Rollback(_ context.Context, r api.RollbackRequest, _ string) (api.Applied, error) {
	out := a.applied
	out.DryRun = r.DryRun
	return out, a.err
}

func (a *fakeAdmin) History(context.Context) ([]api.Revision, error) {
	return []api.Revision{
		{Revision: 1, Groups: 1},
		{Revision: 2, At: time.Date(2026, 11, 22, 21, 54, 40, 0, time.Local), By: "root@n2", Groups: 2},
	}, a.err
}

func (a *fakeAdmin) Revision(_ context.Context, n uint64) (api.Revision, error) {
	return api.Revision{
		Revision: n,
		By:       "root@n2",
		Groups:   1,
		Document: "vips:\n  web:\n    addresses: [10.0.0.200/24]\n",
	}, a.err
}

func (a *fakeAdmin) Events(after uint64) (api.Events, error) {
	e := watchEvents()
	e.Events = slices.DeleteFunc(e.Events, func(e api.Event) bool { return e.Index <= after })
	return e, a.err
}

func (a *fakeAdmin) ExplainWithoutOutput(ctx context.Context, group string) (fsm.Explanation, error) {
	return a.Explain(ctx, group)
}

func (a *fakeAdmin) Explain(context.Context, string) (fsm.Explanation, error) {
	return a.explain, a.err
}

func (a *fakeAdmin) ConfirmedSnapshot(ctx context.Context) (api.Snapshot, error) {
	s, err := a.Snapshot(ctx)
	s.Unconfirmed = a.applied.Unconfirmed
	return s, err
}

func (a *fakeAdmin) Snapshot(context.Context) (api.Snapshot, error) {
	return api.TakeSnapshot(savedState(), "n1", time.Unix(1e9, 0))
}

func (a *fakeAdmin) Subnets(context.Context) ([]api.NodeSubnets, error) { return nil, a.err }

func (a *fakeAdmin) Keys(context.Context) ([]api.NodeKeys, error) {
	return []api.NodeKeys{
		{Node: "n1", Keys: []string{"0a1b2c3d", "4e5f6071"}},
		{Node: "n2", Keys: []string{"0a1b2c3d"}},
		{Node: "n3", Problem: "it does not answer"},
	}, a.err
}

func (a *fakeAdmin) RotateKey(context.Context) (api.KeyRotated, error) {
	a.requests = append(a.requests, "rotate")
	return api.KeyRotated{Key: "4e5f6071", OldKey: "0a1b2c3d"}, a.err
}

func (a *fakeAdmin) Restore(_ context.Context, s api.Snapshot, _ string) (api.Restored, error) {
	_, err := s.DecodeState()
	return api.Restored{Applied: a.applied, Drained: []string{"n2"}, Missing: []string{"n7"}}, errors.Join(err, a.err)
}

func savedState() *fsm.State {
	return &fsm.State{
		Level:   fsm.Level,
		Cluster: fsm.ClusterID{9},
		Name:    "prod",
		Index:   17,
		Document: fsm.Document{
			Revision: 2,
			MaxHold:  5 * time.Second,
			Groups: []fsm.Group{
				{
					Name:      "web",
					Addresses: []netip.Prefix{netip.MustParsePrefix("10.0.0.200/24")},
					Placement: fsm.PlacementLeader,
					Announce:  fsm.AnnounceConfig{Repeat: 5, Refresh: time.Minute},
				},
			},
		},
	}
}

var appliedChange = api.Applied{
	PrevRevision: 3,
	Revision:     4,
	Diff:         "@@ vips.web @@\n vips:\n   web:\n-    addresses: [10.0.0.200/24]\n+    addresses: [10.0.0.201/24]\n",
	Effects:      []string{"web: 10.0.0.200/24 removed, 10.0.0.201/24 added; the owner stays and obtains a new lease"},
	ValidatedBy:  []string{"n1", "n2"},
	Unreachable:  []string{"n3"},
	Warnings:     []string{"n2: vips.web.vrrp.interval: too short"},
}

// webExplained describes the group web on n1, which n2 is not eligible to take over.
var webExplained = fsm.Explanation{
	Group:     "web",
	Placement: "priority",
	Owner:     "n1",
	Epoch:     17,
	Reason:    "first",
	Together:  []string{"mail"},
	Candidates: []fsm.Candidate{
		{Name: "n1", Score: 150, Fit: true, Why: []string{"owns the group"}},
		{Name: "n2", Score: 80, Why: []string{"fails a health check for this group"}},
		{Name: "n3", Why: []string{"is a witness and never holds a VIP"}},
	},
	Next: []string{"if n1 is lost, it stays without an owner"},
}

func TestAdminCommands(t *testing.T) {
	nothing := api.Applied{PrevRevision: 3, Revision: 3, ValidatedBy: []string{}, Effects: []string{}}
	for name, tc := range map[string]struct {
		admin  fakeAdmin
		frozen bool // commands do not change the status
		args   []string
	}{
		"drain":       {args: []string{"drain"}},
		"drain-idle":  {args: []string{"drain", "n3"}},
		"drain-stays": {frozen: true, admin: fakeAdmin{explain: webExplained}, args: []string{"drain", "n1"}},
		"drain-unknown": {
			admin: fakeAdmin{err: errors.New(`there is no node "n9"; quorate members lists them`)},
			args:  []string{"drain", "n9"},
		},
		"move-json":    {args: []string{"move", "web", "n1", "--json"}},
		"drain-json":   {args: []string{"drain", "--json"}},
		"undrain-json": {args: []string{"undrain", "n2", "--json"}},
		"remove-json":  {args: []string{"remove", "n3", "--json"}},
		"restore-json": {
			admin: fakeAdmin{applied: appliedChange},
			args:  []string{"snapshot", "restore", "DIR/snap.json", "--json"},
		},
		"undrain": {args: []string{"undrain", "n2"}},
		"remove":  {args: []string{"remove", "n3"}},
		"remove-refused": {
			admin: fakeAdmin{err: errors.New("node n2 is alive and owns database")},
			args:  []string{"remove", "n2", "--force"},
		},
		"apply":      {admin: fakeAdmin{applied: appliedChange}, args: []string{"apply", "DIR/f.yaml"}},
		"apply-dry":  {admin: fakeAdmin{applied: appliedChange}, args: []string{"apply", "--dry-run", "DIR/f.yaml"}},
		"apply-json": {admin: fakeAdmin{applied: appliedChange}, args: []string{"apply", "--json", "DIR/f.yaml"}},
		"apply-same": {admin: fakeAdmin{applied: nothing}, args: []string{"apply", "DIR/f.yaml"}},
		"apply-refused": {
			admin: fakeAdmin{err: errors.New("the document is at revision 4, applied by bob@n2")},
			args:  []string{"apply", "--seen", "3", "DIR/f.yaml"},
		},
		"apply-no-file": {args: []string{"apply", "DIR/none.yaml"}},
		"apply-empty":   {args: []string{"apply", "DIR/empty.yaml"}},
		"diff":          {admin: fakeAdmin{applied: appliedChange}, args: []string{"diff", "DIR/f.yaml"}},
		"diff-exit": {
			admin: fakeAdmin{applied: appliedChange},
			args:  []string{"diff", "--exit-code", "DIR/f.yaml"},
		},
		"diff-same": {
			admin: fakeAdmin{applied: nothing},
			args:  []string{"diff", "--exit-code", "DIR/f.yaml"},
		},
		"history":      {args: []string{"history"}},
		"history-json": {args: []string{"history", "1", "--json"}},
		"history-one":  {args: []string{"history", "2"}},
		"rollback":     {admin: fakeAdmin{applied: appliedChange}, args: []string{"rollback", "2"}},
		"keys":         {args: []string{"keys"}},
		"keys-json":    {args: []string{"keys", "--json"}},
		"keys-rotate":  {args: []string{"keys", "rotate"}},
		"keys-refused": {
			admin: fakeAdmin{err: errors.New("user bob may not change the cluster's key: do it as root")},
			args:  []string{"keys", "rotate"},
		},
		"explain":      {admin: fakeAdmin{explain: webExplained}, args: []string{"explain", "web"}},
		"explain-json": {admin: fakeAdmin{explain: webExplained}, args: []string{"explain", "web", "--json"}},
		"snapshot-restore": {
			admin: fakeAdmin{applied: appliedChange},
			args:  []string{"snapshot", "restore", "DIR/snap.json"},
		},
		"snapshot-damaged": {args: []string{"snapshot", "restore", "DIR/damaged.json"}},
		"snapshot-other":   {args: []string{"snapshot", "restore", "DIR/f.yaml"}},
	} {
		t.Run(name, func(t *testing.T) {
			f := &fakeAgent{
				state: healthyStatus(),
				Admin: &tc.admin,
				move: func(s *nodestatus.Status, _, _ string) error {
					s.VIPs[0].Epoch++
					return nil
				},
			}
			ctx := t.Context()
			if tc.frozen {
				ctx = f.timeoutContext(t)
			} else {
				tc.admin.agent = f
			}
			dir, socket := startDaemon(t, f)
			writeFiles(t, dir)
			args := []string{}
			for _, a := range tc.args {
				args = append(args, strings.ReplaceAll(a, "DIR", dir))
			}
			goldenIn(ctx, t, name, dir, append(args, "--socket", socket)...)
		})
	}
}

// snapshotExample returns the contents of a snapshot file.
func snapshotExample(t *testing.T) string {
	t.Helper()
	s := must.Get(api.TakeSnapshot(savedState(), "n1", time.Unix(1e9, 0)))(t)
	b := must.Get(json.Marshal(s))(t)
	return string(b)
}

func writeFiles(t *testing.T, dir string) {
	t.Helper()
	b := snapshotExample(t)
	for name, text := range map[string]string{
		"f.yaml": "vips: {web: {addresses: [10.0.0.201/24]}}\n", "empty.yaml": "\n", "snap.json": b,
		"damaged.json": strings.Replace(b, "10.0.0.200", "10.0.0.99", 1),
	} {
		must.Do(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
	}
}

// TestApplyReadsInput checks that the configuration reaches the daemon unmodified, also when it is
// read from a pipe.
func TestApplyReadsInput(t *testing.T) {
	a := &fakeAdmin{applied: appliedChange}
	_, socket := startDaemon(t, &fakeAgent{state: healthyStatus(), Admin: a})
	root := newRootCommand()
	root.SetArgs([]string{"apply", "-", "--socket", socket})
	root.SetIn(strings.NewReader("vips: {}\n"))
	root.SetOut(&strings.Builder{})
	err := root.ExecuteContext(t.Context())
	if err != nil || len(a.requests) != 1 || a.requests[0] != "vips: {}\n" {
		t.Errorf("apply - sent %q and returned %v, want %q and no error", a.requests, err, []string{"vips: {}\n"})
	}
}

// TestApplyPromptsBeforeRemovingVIP checks that on a terminal, apply asks for confirmation before
// it makes a change that removes a VIP.
func TestApplyPromptsBeforeRemovingVIP(t *testing.T) {
	removesVIP := appliedChange
	removesVIP.RemovedVIPs = []string{"10.0.0.200"}
	for name, tc := range map[string]struct {
		result       api.Applied
		answer       string
		args         []string
		wantRequests int // including the dry run
		wantSuccess  bool
	}{
		"no":             {result: removesVIP, answer: "no\n", wantRequests: 1},
		"yes":            {result: removesVIP, answer: "yes\n", wantRequests: 2, wantSuccess: true},
		"--yes":          {result: removesVIP, args: []string{"--yes"}, wantRequests: 1, wantSuccess: true},
		"no VIP removed": {result: appliedChange, wantRequests: 2, wantSuccess: true},
	} {
		t.Run(name, func(t *testing.T) {
			a := &fakeAdmin{applied: tc.result}
			dir, socket := startDaemon(t, &fakeAgent{state: healthyStatus(), Admin: a})
			writeFiles(t, dir)
			master, slave := openTerminal(t)
			defer master.Close()
			defer slave.Close()
			must.Get(master.WriteString(tc.answer))(t)
			root := newRootCommand()
			root.SetArgs(append([]string{"apply", filepath.Join(dir, "f.yaml"), "--socket", socket}, tc.args...))
			root.SetIn(slave)
			root.SetErr(slave)
			root.SetOut(slave)
			err := root.ExecuteContext(t.Context())
			if (err == nil) != tc.wantSuccess || len(a.requests) != tc.wantRequests {
				t.Errorf("apply sent %d requests and returned %v, want %d requests and success = %t",
					len(a.requests), err, tc.wantRequests, tc.wantSuccess)
			}
		})
	}
}

// TestScriptsAreNotPrompted checks that apply and rollback prompt only if all standard streams are
// terminals and --json is not given. The terminal holds a "no", so a prompt makes the command fail.
func TestScriptsAreNotPrompted(t *testing.T) {
	for name, tc := range map[string]struct {
		adjust     func(root *cobra.Command)
		flags      []string
		wantPrompt bool
	}{
		"interactive":       {wantPrompt: true},
		"--json":            {flags: []string{"--json"}},
		"stdin redirected":  {adjust: func(root *cobra.Command) { root.SetIn(strings.NewReader("no\n")) }},
		"stdout redirected": {adjust: func(root *cobra.Command) { root.SetOut(&strings.Builder{}) }},
		"stderr redirected": {adjust: func(root *cobra.Command) { root.SetErr(&strings.Builder{}) }},
	} {
		for _, command := range []string{"apply", "rollback"} {
			t.Run(command+" "+name, func(t *testing.T) {
				a := &fakeAdmin{applied: appliedChange}
				a.applied.RemovedVIPs = []string{"10.0.0.200"}
				dir, socket := startDaemon(t, &fakeAgent{state: healthyStatus(), Admin: a})
				writeFiles(t, dir)
				master, slave := openTerminal(t)
				defer master.Close()
				defer slave.Close()
				must.Get(master.WriteString("no\n"))(t)
				arg := map[string]string{"apply": filepath.Join(dir, "f.yaml"), "rollback": "1"}[command]
				root := newRootCommand()
				root.SetArgs(append([]string{command, arg, "--socket", socket}, tc.flags...))
				root.SetIn(slave)
				root.SetOut(slave)
				root.SetErr(slave)
				if tc.adjust != nil {
					tc.adjust(root)
				}
				if err := root.ExecuteContext(t.Context()); (err != nil) != tc.wantPrompt {
					t.Errorf("%s returned %v, want an error from a declined prompt = %t", command, err, tc.wantPrompt)
				}
			})
		}
	}
}

// TestSnapshotFile checks that a saved snapshot is complete, is readable only by its owner, and can
// be printed without a daemon.
func TestSnapshotFile(t *testing.T) {
	dir, socket := startDaemon(t, &fakeAgent{state: healthyStatus(), Admin: &fakeAdmin{}})
	file := filepath.Join(dir, "snap.json")
	golden(t, "snapshot-save", dir, "snapshot", "save", file, "--socket", socket)
	if mode := must.Get(os.Stat(file))(t).Mode(); mode.Perm() != 0o600 {
		t.Errorf("mode of the snapshot file = %v, want 0600", mode)
	}
	golden(t, "snapshot-print", dir, "snapshot", "print", file)
	b := must.Get(os.ReadFile(file))(t)
	// Windows PowerShell saves text as UTF-16.
	wide := must.Get(unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().Bytes(b))(t)
	must.Do(t, os.WriteFile(file, wide, 0o600))
	golden(t, "snapshot-print", dir, "snapshot", "print", file)
	code, _, stderr := quorate(t, "snapshot", "save", filepath.Join(dir, "no", "file"), "--socket", socket)
	if code != exitFailed || !strings.Contains(stderr, "no such file") {
		t.Errorf("snapshot save into a missing directory: exit %d, stderr %q; want exit 1 and \"no such file\"",
			code, stderr)
	}
	left, err := filepath.Glob(filepath.Join(dir, ".*"))
	if err != nil || len(left) != 0 {
		t.Errorf("temporary files after snapshot save = %q (error %v), want none", left, err)
	}
}

func TestDescribeRemainingVoters(t *testing.T) {
	for _, tt := range []struct {
		voters    int
		tolerance int
		want      string
	}{
		{1, 0, "no fault tolerance"},
		{2, 0, "if either fails"},
		{3, 1, "3 voters remain: the cluster tolerates 1 failure"},
		{3, 0, "no fault tolerance, because not all of them are ready"},
		{5, 1, "tolerates 1 failure"},
		{5, 2, "tolerates 2 failures"},
	} {
		got := describeRemainingVoters(api.Removed{Voters: tt.voters, FaultTolerance: tt.tolerance})
		if !strings.Contains(got, tt.want) {
			t.Errorf("describeRemainingVoters() for %d voters = %q, want it to contain %q", tt.voters, got, tt.want)
		}
	}
}
