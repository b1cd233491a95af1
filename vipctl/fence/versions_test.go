package fence

import (
	"bytes"
	"cmp"
	"compress/gzip"
	"io"
	"net/netip"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/cilium/ebpf"

	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/nstest"
)

// withObject makes the fences that fn opens use the given object file. Tests that call it must not
// be parallel.
func withObject(t testing.TB, object []byte, fn func()) {
	t.Helper()
	currentSpec, currentObject := readSpec, bpfObject
	bpfObject = object
	readSpec = func() (*ebpf.CollectionSpec, error) {
		spec := parseObject(t, object)
		addMissing(spec, parseObject(t, currentObject))
		return spec, nil
	}
	defer func() { readSpec, bpfObject = currentSpec, currentObject }()
	fn()
}

// addMissing adds to spec the maps and settings of current that it lacks, so that Open can load it.
// No program refers to them, so they disappear when the fence is closed, and the kernel is left as
// after the death of the daemon that spec comes from.
func addMissing(spec, current *ebpf.CollectionSpec) {
	for _, name := range mapNames {
		if spec.Maps[name.source] == nil {
			spec.Maps[name.source] = current.Maps[name.source]
		}
	}
	const section = ".rodata.unused"
	for name, v := range current.Variables {
		if spec.Variables[name] == nil {
			spec.Maps[section] = current.Maps[v.SectionName]
			v.SectionName = section
			spec.Variables[name] = v
		}
	}
}

// The names of maps and variables in the object files of releases up to 9e9ceb67, and their current
// names. The kernel sees neither.
var (
	releasedMapNames = map[string]string{
		"ours":      "blocklist",
		"outlets":   "uplinks",
		"elsewhere": "other_links",
		"parts":     "relays",
		"notes":     "flows",
		"flows":     "unused_flows", // the map of release 004fe3d9 with another layout
	}
	releasedVariableNames = map[string]string{"tcx": "uses_tcx", "relays": "can_relay"}
)

// parseObject parses the object file of any release, and gives its maps and variables their current
// names.
func parseObject(t testing.TB, object []byte) *ebpf.CollectionSpec {
	t.Helper()
	spec := must.Get(ebpf.LoadCollectionSpecFromReader(bytes.NewReader(object)))(t)
	if spec.Maps["blocklist"] != nil {
		return spec
	}
	spec.Maps = renameKeys(spec.Maps, releasedMapNames)
	spec.Variables = renameKeys(spec.Variables, releasedVariableNames)
	for _, prog := range spec.Programs {
		for i, ins := range prog.Instructions {
			if name, ok := releasedMapNames[ins.Reference()]; ok {
				prog.Instructions[i] = ins.WithReference(name)
			}
		}
	}
	return spec
}

func renameKeys[V any](m map[string]V, names map[string]string) map[string]V {
	renamed := map[string]V{}
	for name, v := range m {
		renamed[cmp.Or(names[name], name)] = v
	}
	return renamed
}

// releasedObject returns the object file of a release.
func releasedObject(t testing.TB, commit string) []byte {
	t.Helper()
	packed := must.Get(os.ReadFile("testdata/" + commit + ".bpf.o.gz"))(t)
	unpacked := must.Get(gzip.NewReader(bytes.NewReader(packed)))(t)
	return must.Get(io.ReadAll(unpacked))(t)
}

// TestOtherVersions kills the daemon and starts another version, which must adopt the deadlines,
// blocklist and uplinks. There is an upgrade from each set of maps that a release has had.
func TestOtherVersions(t *testing.T) {
	nstest.RequireRoot(t)
	for name, versions := range map[string][2][]byte{
		"upgrade from add7414":  {releasedObject(t, "add7414"), bpfObject},
		"upgrade from 004fe3d9": {releasedObject(t, "004fe3d9"), bpfObject},
		"upgrade from 9e9ceb67": {releasedObject(t, "9e9ceb67"), bpfObject},
		"upgrade from 2c249059": {releasedObject(t, "2c249059"), bpfObject},
		"rollback to 2c249059":  {bpfObject, releasedObject(t, "2c249059")},
		"upgrade from 75589793": {releasedObject(t, "75589793"), bpfObject},
		"rollback to 75589793":  {bpfObject, releasedObject(t, "75589793")},
	} {
		t.Run(name, func(t *testing.T) { // not parallel: withObject replaces a package variable
			holder, client := newHostPair(t)
			until := now(t).Add(time.Hour)
			var f, reopened *Fence
			withObject(t, versions[0], func() { f = openFence(t, holder, 0) })
			attachAll(t, f)
			setDeadline(t, f, vip4, 0)
			setDeadline(t, f, vip6, until)
			setBlocklist(t, f, vip4, vip6)
			must.Do(t, f.SetUplinks([]Uplink{{Index: 2, MAC: holder.MAC(t, "eth0")}}))
			must.Do(t, f.Close())
			withObject(t, versions[1], func() { reopened = openFence(t, holder, 0) })
			entries, err := reopened.Deadlines()
			if err != nil || len(entries) != 2 || entries[vip4] != 0 || entries[vip6] != until {
				t.Errorf("after the version change, Entries() = %v, %v; want only %s: 0 and %s: %v",
					entries, err, vip4, vip6, until)
			}
			if got, err := reopened.Blocklist(); err != nil || !slices.Equal(got, []netip.Addr{vip4, vip6}) {
				t.Errorf("after the version change, Blocklist() = %v, %v; want [%s %s]", got, err, vip4, vip6)
			}
			if got, err := reopened.readUplinks(); err != nil || len(got) != 1 {
				t.Errorf("after the version change, readUplinks() = %v, %v; want 1 uplink", got, err)
			}
			must.Do(t, reopened.UpdateARPFilter())
			conn := client.ListenPacket(t, "eth0")
			mac := client.MAC(t, "eth0")
			if _, ok := nstest.ProbeAddr(t, conn, mac, vip4, short); ok {
				t.Error("got an ARP reply for a VIP that the other version blocked, want none")
			}
			if _, ok := nstest.ProbeAddr(t, conn, mac, vip6, long); !ok {
				t.Error("no ND reply for a VIP that the other version gave a future deadline, want one")
			}
			must.Do(t, reopened.Detach())
		})
	}
}

// TestUpgradeKeepsContainersWorking checks that Open replaces the programs and the nftables table
// of release 9e9ceb67, which has no list of internal interfaces, without blocking a container.
func TestUpgradeKeepsContainersWorking(t *testing.T) { // not parallel: withObject replaces a package variable
	n := newNetwork(t)
	var old *Fence
	withObject(t, releasedObject(t, "9e9ceb67"), func() { old = openFence(t, n.member, 0) })
	setBlocklist(t, old, vip4)
	attachAll(t, old)
	must.Do(t, old.SetUplinks(n.uplinks(t)))
	must.Do(t, old.Close())
	runCommands(t, n.member, "nft flush ruleset", "nft -f testdata/9e9ceb67.nft")

	must.Do(t, openFence(t, n.member, 0).UpdateARPFilter())
	capture := n.container.ListenPacket(t, "eth0")
	sendUDP(t, n.member, netip.AddrPortFrom(vip4, 53), addrPort("10.9.0.2", 9), 10)
	if !nstest.WaitForFrame(t, capture, long, sentFrom(vip4)) {
		t.Error("after the upgrade, a container got no packet from a blocklisted VIP on its own host, want one")
	}
	runCommands(t, n.member, "ip addr add "+vip4.String()+"/32 dev eth0", "ip link set eth0 address 02:00:00:00:00:77")
	if n.clientGetsReply(t, vip4, short) {
		t.Error("after the upgrade and a change of the MAC address, got an ARP reply without a lease, want none")
	}
}
