// Package compat tests backward compatibility with the data that each release wrote: log entries,
// the replicated state, lease datagrams, a configuration file and whole data directories. Every
// later version must be able to read all of it.
package compat

import (
	"encoding/hex"
	"encoding/json"
	"fmt"
	"io"
	"net/netip"
	"reflect"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/config"
)

// Emit prints samples of the data that this version writes in a cluster with the given format
// version, which must be fsm.MinLevel or above. Each line has the kind of the sample, a space, and
// the sample. file must be a configuration file that sets every key.
//
// The fixture of a release is the output of that release's own Emit (see
// docs/maintainers/contributing.md), so the output for a released format version must never change.
func Emit(out io.Writer, file string, level uint8) error {
	cfg, err := config.Load(file)
	if err != nil {
		return err
	}
	state := &fsm.State{}
	for i, c := range commands(cfg.Document, level) {
		b, err := c.Encode()
		if err != nil {
			return fmt.Errorf("encode command %d: %w", i, err)
		}
		if _, err := fmt.Fprintf(out, "command %s\n", b); err != nil {
			return err
		}
		if state, err = state.Apply(uint64(i+1), 2, c); err != nil {
			return fmt.Errorf("apply command %d: %w", i, err)
		}
	}
	b, err := state.Encode()
	if err != nil {
		return fmt.Errorf("encode the state: %w", err)
	}
	if _, err := fmt.Fprintf(out, "state %s\n", b); err != nil {
		return err
	}
	b, err = json.Marshal(cfg.Document)
	if err != nil {
		return fmt.Errorf("encode the document: %w", err)
	}
	if _, err := fmt.Fprintf(out, "document %s\n", b); err != nil {
		return err
	}
	for _, d := range datagrams() {
		if _, err := fmt.Fprintf(out, "datagram %s\n", hex.EncodeToString(d)); err != nil {
			return err
		}
	}
	return nil
}

// testNode returns node n of three. The result does not depend on the current time.
func testNode(n byte) fsm.Node {
	return fsm.Node{
		ID:      fsm.InstanceID{n, 1, 2, 3},
		Name:    fmt.Sprintf("n%d", n),
		Role:    fsm.Member,
		Address: netip.AddrPortFrom(netip.AddrFrom4([4]byte{10, 0, 0, n}), 7950),
	}
}

// commands returns at least one command of each kind, in an order in which all of them apply
// successfully.
func commands(doc fsm.Document, level uint8) []fsm.Command {
	doc.Revision = 0
	group := doc.Groups[0]
	next := doc
	next.Groups = append(doc.Groups[:len(doc.Groups):len(doc.Groups)], fsm.Group{
		Name:      "later",
		Addresses: []netip.Prefix{netip.MustParsePrefix("10.0.0.250/24")},
	})
	all := []fsm.Command{
		{
			Form: &fsm.Form{
				Cluster:  fsm.ClusterID{9, 8, 7},
				Name:     "prod",
				Nodes:    []fsm.Node{testNode(1), testNode(2)},
				Document: doc,
			},
		},
		{Lead: &fsm.Lead{Node: testNode(1).ID}},
		{Enrol: &fsm.Enrol{Node: testNode(3)}},
		{Assign: &fsm.Assign{Group: group.Name, Owner: testNode(1).ID, Reason: fsm.ReasonFirstOwner}},
		{
			Assign: &fsm.Assign{
				Group:    group.Name,
				Owner:    testNode(2).ID,
				Seen:     4,
				Reason:   fsm.ReasonLost,
				Detected: 250 * time.Millisecond,
				Elected:  7 * time.Millisecond,
			},
		},
		{Drain: &fsm.Drain{Node: testNode(1).ID, Drained: true, By: "root@n1"}},
		{Drain: &fsm.Drain{Node: testNode(1).ID, By: "root@n1"}},
		{Replace: &fsm.Replace{Seen: 1, Document: next, By: "root@n2"}},
		{Assign: &fsm.Assign{Group: "later", Owner: testNode(1).ID, Reason: fsm.ReasonFirstOwner}},
		{Retire: &fsm.Retire{Node: testNode(3).ID, By: "root@n2"}},
		{Raise: &fsm.Raise{Level: level}},
	}
	routed := next
	routed.Groups = append(next.Groups[:len(next.Groups):len(next.Groups)], fsm.Group{
		Name:      "routed",
		Addresses: []netip.Prefix{netip.MustParsePrefix("10.1.0.1/32")},
		Announce:  fsm.AnnounceConfig{By: fsm.AnnounceByBGP, Repeat: 1},
	})
	all = append(all,
		// Allows node 2 to keep its VIPs without a quorum.
		fsm.Command{LetGo: &fsm.LetGo{Node: testNode(1).ID, Index: 11}},
		fsm.Command{Replace: &fsm.Replace{Seen: 2, Document: routed, By: "root@n1"}},
		fsm.Command{Assign: &fsm.Assign{Group: "routed", Owner: testNode(1).ID, Reason: fsm.ReasonFirstOwner}},
		fsm.Command{Assign: &fsm.Assign{Group: "routed", Owner: testNode(2).ID, Seen: 14, Reason: fsm.ReasonLost}})
	// Two groups have no owner for 2 s by the wall clock. The report caps the first outage at the
	// measured one, and marks the start of the second as unknown.
	owner := testNode(1).ID
	all = append(all,
		fsm.Command{Assign: &fsm.Assign{Group: "later", Seen: 9, Reason: fsm.ReasonNoHealthyNode}},
		fsm.Command{Assign: &fsm.Assign{Group: "routed", Seen: 15, Reason: fsm.ReasonNoHealthyNode}},
		fsm.Command{Assign: &fsm.Assign{Group: "later", Owner: owner, Seen: 16, Reason: fsm.ReasonCheckRecovered}},
		fsm.Command{Assign: &fsm.Assign{Group: "routed", Owner: owner, Seen: 17, Reason: fsm.ReasonCheckRecovered}},
		fsm.Command{Report: &fsm.Report{Opened: []fsm.TakeoverTiming{
			{Group: "later", Epoch: 18, Outage: 300 * time.Millisecond},
			{Group: "routed", Epoch: 19},
		}}})
	for i := range all {
		all[i].At = time.Date(2026, 12, 1, 10, 0, i, 123_000_000, time.UTC)
	}
	var report fsm.Report
	populate(reflect.ValueOf(&report).Elem(), new(int))
	report.Opened[0].Group = group.Name
	report.Opened[0].Epoch = 5
	report.Committed[0].Group = group.Name
	report.Committed[0].Epoch = 5
	return append(all, fsm.Command{Report: &report})
}

// datagrams returns a datagram of each kind, with every field set.
func datagrams() (out [][]byte) {
	var renewal election.Renewal
	var answer election.Answer
	var release election.Release
	n := 0
	for _, v := range []any{&renewal, &answer, &release} {
		populate(reflect.ValueOf(v).Elem(), &n)
	}
	renewal.Raft = election.RaftView{Role: election.RaftLeader, Term: 2}
	renewal.List = election.Digest{1, 2}
	answer.Known = election.GroupListStatus{List: election.Digest{1, 2}, All: true}
	renewal.Health.Proven = true
	renewal.Reaches = []uint32{3, 4}
	renewal.Others = election.NonvoterReport{Say: election.ReachableOnlyListed, Nodes: []uint32{5}}
	renewal.Health.Relays = true
	renewal.Health.KeepsConnections = true
	renewal.Groups[0].KeepsConnections = true
	renewal.Links = []election.LinkCounters{{Voter: 6, Sent: 7, Received: 8, Echo: 9}}
	renewal.Groups[0].StartFailed = true
	renewal.Groups[0].Service = election.ServiceStopping
	renewal.Groups[0].Checks = election.CheckReport{Trend: 1, Subject: 2, OtherRole: true}
	renewal.Raft.SyncTime = 12 * time.Millisecond
	renewal.Groups[0].Checks.Pending = true
	out = election.AppendRenewal(out, renewal)
	out = election.AppendAnswer(out, answer)
	return election.AppendRelease(out, release)
}

// laterFields names the fields that populate leaves zero. It numbers the fields in order, so a new
// one would change the values in the released samples.
var laterFields = map[string]bool{
	"Proven": true, "Reaches": true, "Others": true, "Relays": true, "Failed": true,
	"Links": true, "KeepsConnections": true, "Lapsed": true, "Cause": true, "Hooks": true, "StartUnknown": true,
	"Service": true, "Checks": true, "Stopped": true, "Started": true, "StopOutcome": true, "NodeHooks": true,
	"HealthChanges": true, "StartFailed": true, "HeavyLoss": true, "Outage": true, "ServedUntil": true,
	"Released": true, "FullWeights": true, "Stop": true, "NoAddress": true, "NoAdverts": true,
	"ReturnsGroups": true, "RequestsReturn": true,
}

// populate recursively sets all fields of v. Numbers get distinct values where their type allows.
func populate(v reflect.Value, n *int) {
	switch v.Type() {
	case reflect.TypeFor[election.RaftView](), reflect.TypeFor[election.Digest](),
		reflect.TypeFor[election.GroupListStatus]():
		return // as for laterFields
	}
	*n++
	switch v.Kind() {
	case reflect.Struct:
		if v.Type() == reflect.TypeFor[netip.Addr]() {
			v.Set(reflect.ValueOf(netip.AddrFrom4([4]byte{192, 0, 2, byte(*n)})))
			return
		}
		for i := range v.NumField() {
			if !laterFields[v.Type().Field(i).Name] {
				populate(v.Field(i), n)
			}
		}
	case reflect.Array:
		for i := range v.Len() {
			populate(v.Index(i), n)
		}
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		populate(v.Index(0), n)
	case reflect.String:
		v.SetString(fmt.Sprint("s", *n))
	case reflect.Bool:
		v.SetBool(true)
	case reflect.Uint8: // an enumeration, for which 1 is always valid
		v.SetUint(1)
	case reflect.Uint64:
		v.SetUint(uint64(*n))
	case reflect.Int16:
		v.SetInt(int64(*n))
	case reflect.Int64: // a time or duration, in whole microseconds
		v.SetInt(int64(*n) * 1000)
	default:
		panic(fmt.Sprintf("populate does not support the type %v", v.Type()))
	}
}
