package keepalived

import (
	"cmp"
	"flag"
	"fmt"
	"io/fs"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/samples"
	"github.com/quorate/quorate/tests/testutil/tier"
)

// runKeepalivedScript starts keepalived with a file, in a network namespace with the interfaces
// that the file needs. It exits once keepalived has dumped its parsed configuration.
const runKeepalivedScript = `
ip link set lo up
for i in $DEVICES; do
	ip link add "$i" type veth && ip link set "$i" up
done
ip addr add 10.0.0.1/24 dev eth0
mount -t tmpfs tmpfs /run
keepalived -f "$1" -n -l -G -D -d -P -R -i "$ID" -p "$2/p" -r "$2/v" >"$2/out" 2>&1 &
for i in $(seq 300); do
	grep -q '< Interfaces >\|no configuration to run' "$2/out" && break
	kill -0 $! 2>/dev/null || break
	sleep 0.1
done
`

var otherFilesDir = flag.String("files", "",
	"a directory of other keepalived.conf files, to be compared in place of the samples")

// TestMatchesRealKeepalived compares how the importer and the installed keepalived understand each
// sample. If keepalived does not start with a sample, there is nothing to compare.
func TestMatchesRealKeepalived(t *testing.T) {
	requireKeepalived(t)
	if *otherFilesDir != "" {
		files := os.DirFS(*otherFilesDir)
		all, err := fs.Glob(files, "*.conf")
		if err != nil || len(all) == 0 {
			t.Fatalf("Glob(%s/*.conf) = %d files, %v; want at least one", *otherFilesDir, len(all), err)
		}
		for _, f := range all {
			compareWithKeepalived(t, files, *otherFilesDir, Source{Node: "n1", Path: f}, Options{Election: config.ElectVRRP})
		}
		return
	}
	data := samples.Read(t, "testdata")
	dir := t.TempDir()
	must.Do(t, os.CopyFS(dir, data))
	for _, s := range allSamples(t, data) {
		for _, src := range s.sources {
			compareWithKeepalived(t, data, dir, src, s.opt)
		}
	}
}

// compareWithKeepalived compares one file. The importer reads it from data, and keepalived from
// dir.
func compareWithKeepalived(t *testing.T, data fs.FS, dir string, src Source, opt Options) {
	t.Run(src.Path, func(t *testing.T) {
		t.Parallel()
		tr := &translation{importState: &importState{Options: opt, Report: &Report{}}}
		n := tr.readNode(data, src)
		if len(tr.errs) > 0 {
			t.Skip("the importer rejects the file")
		}
		summaries := keepalivedSummaries(t, dir, src.Path, n)
		for _, in := range n.instances {
			if r, ok := summaries[in.name]; !ok && len(summaries) > 0 && !tr.hasTrap(in.stmt, msgNotRun) {
				t.Errorf("keepalived does not run instance %s, but the import report has no trap about that", in.name)
			} else if ok && r != importerSummary(in) {
				t.Errorf("instance %s is parsed differently, want the same\nkeepalived: %s\nimporter:   %s",
					in.name, r, importerSummary(in))
			}
		}
	})
}

// watchKeepalivedScript runs keepalived in a network namespace until it has logged the text $3. It then
// prints the log and the interfaces. The interface down0 has no carrier.
const watchKeepalivedScript = `
mount -t tmpfs tmpfs /run
for i in 0 1 2 3 4 5 6; do
	ip link add eth$i type veth peer name peer$i && ip link set eth$i up && ip link set peer$i up
	ip addr add 10.$i.0.1/24 dev eth$i
done
ip link add down0 type veth
keepalived -f "$1" -n -l -G -D -P >"$2" 2>&1 &
for i in $(seq 300); do
	grep -q "$3" "$2" && break
	sleep 0.1
done
cat "$2"
ip -o link
`

func requireKeepalived(t *testing.T) {
	t.Helper()
	tier.Long(t)
	version, err := exec.Command("keepalived", "--version").CombinedOutput()
	if os.Geteuid() != 0 || err != nil || !strings.Contains(string(version), "v2.2.7") {
		t.Skip("needs root and keepalived 2.2.7")
	}
}

// watchKeepalived returns the output of watchKeepalivedScript for a configuration.
func watchKeepalived(t *testing.T, text, until string) string {
	t.Helper()
	file := filepath.Join(t.TempDir(), "keepalived.conf")
	must.Do(t, os.WriteFile(file, []byte(text), 0o600))
	out := string(must.Get(exec.Command("unshare", "-n", "-m", "-p", "-f", "--mount-proc", "--kill-child",
		"sh", "-c", watchKeepalivedScript, "sh", file, file+".log", until).CombinedOutput())(t))
	if !strings.Contains(out, until) {
		t.Fatalf("keepalived did not log %q:\n%s", until, out)
	}
	return out
}

var realLink = regexp.MustCompile(`(?m)^\d+: ([^p]\S*@eth\d):`) // not the peers

func TestLinkNamesOfRealKeepalived(t *testing.T) {
	requireKeepalived(t)
	for name, tc := range linkNameCases {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			out := watchKeepalived(t, tc.text, "VRRP sockpool")
			if strings.Contains(out, "Unable to create ipvlan") {
				t.Skip("the kernel has no ipvlan support")
			}
			var got []string
			for _, m := range realLink.FindAllStringSubmatch(out, -1) {
				got = append(got, m[1])
			}
			slices.Sort(got)
			if got := strings.Join(got, " "); got != tc.want {
				t.Errorf("keepalived created %s, want %s; output:\n%s", got, tc.want, out)
			}
		})
	}
}

func TestSyncWeightsOfRealKeepalived(t *testing.T) {
	requireKeepalived(t)
	for name, tc := range syncWeightCases {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			out := watchKeepalived(t, tc.text(), "(A) Entering MASTER STATE")
			if applied := strings.Contains(out, "(A) Changing effective priority from 100 to 80"); applied == tc.isIgnored {
				t.Errorf("keepalived applies the weight = %t, want %t; output:\n%s", applied, !tc.isIgnored, out)
			}
		})
	}
}

// hasTrap reports whether the report has a trap about the statement that contains text.
func (st *importState) hasTrap(s *statement, text string) bool {
	return slices.ContainsFunc(st.Findings, func(f Finding) bool {
		return f.filePos == s.pos && f.Class == Trap && strings.Contains(f.Text, text)
	})
}

// importerSummary formats the values of an imported instance that are compared with keepalived's.
func importerSummary(in *instance) string {
	var vips []string
	// Include both lists, because keepalived excludes the VIPs that do not fit into an advert.
	for i, v := range slices.Concat(in.vips, in.excluded) {
		if i < len(in.vips) && v.Addr().Is6() != in.isIPv6() { // the report says that it is lost
			continue
		}
		if in.node.hasTrap(v.stmt, msgAddressDropped) {
			continue
		}
		if slices.Contains(v.stmt.words, "peer") { // the report says that the peer is lost
			v.Prefix = netip.PrefixFrom(v.Addr(), v.Addr().BitLen())
		}
		vips = append(vips, v.Prefix.String())
	}
	slices.Sort(vips)
	version := in.Version
	if in.isIPv6() && in.byKeyword["version"].arg(0) == "2" { // the report says that it is changed
		version = 2
	}
	interval := fmt.Sprintf("%d milli-sec", in.Interval.Milliseconds())
	if version == 2 {
		interval = fmt.Sprintf("%d sec", in.Interval/time.Second)
	}
	var missing []string // tracked scripts for which keepalived finds no definition
	for _, u := range in.tracks {
		if u.kind == "vrrp_script" && !in.node.isDefined(u) {
			missing = append(missing, u.name)
		}
	}
	return fmt.Sprintf("id %d priority %d version %d interval %s preempt %t addresses %s without %s",
		in.ID, in.Priority, version, interval,
		in.preempt.Yes || in.isMaster(), strings.Join(vips, " "), strings.Join(missing, " "))
}

var (
	realValue   = regexp.MustCompile(`^ +([A-Z][^=]*[^ =]) = (.*)$`)
	realMissing = regexp.MustCompile(`\(([^() ]+)\) track script (\S+) not found, ignoring`)
	realAddress = regexp.MustCompile(`^ {5}([0-9a-f:.]+)(/[0-9]+)?(?: |$)`)
)

// keepalivedSummaries runs keepalived, and returns a summary of each instance as keepalived parsed
// it. The result is empty if keepalived does not start.
func keepalivedSummaries(t *testing.T, dir, file string, n *node) map[string]string {
	t.Helper()
	ifaces := []string{"eth0"}
	for _, in := range n.instances {
		ifaces = append(ifaces, in.iface)
		for _, u := range in.tracks {
			if u.kind == "track_interface" {
				ifaces = append(ifaces, u.name)
			}
		}
		for _, v := range in.vips {
			ifaces = append(ifaces, v.spec.Interface)
		}
	}
	slices.Sort(ifaces)
	scratch := t.TempDir()
	cmd := exec.Command("unshare", "-n", "-m", "-p", "-f", "--kill-child", "--propagation", "private", "sh", "-c",
		runKeepalivedScript, "sh", filepath.Join(dir, file), scratch)
	cmd.Env = append(os.Environ(), "DEVICES="+strings.Join(slices.Compact(ifaces), " "),
		"ID="+cmp.Or(n.configID, "none"))
	_ = cmd.Run() // the exit code is that of keepalived, and does not matter
	b := must.Get(os.ReadFile(filepath.Join(scratch, "out")))(t)
	out := map[string]string{}
	for _, part := range strings.Split(string(b), " VRRP Instance = ")[1:] {
		name, rest, _ := strings.Cut(part, "\n")
		rest, _, _ = strings.Cut(rest, "------<")
		values := map[string]string{}
		vips := []string(nil)
		listed := false
		for line := range strings.Lines(rest) {
			_, line, _ = strings.Cut(strings.TrimRight(line, "\n"), ": ")
			if m := realValue.FindStringSubmatch(line); m != nil {
				values[m[1]] = m[2]
			}
			// Lines with another indentation come from another process.
			if strings.HasPrefix(line, "   ") && !strings.HasPrefix(line, "    ") {
				listed = strings.Contains(line, "Virtual IP")
			} else if m := realAddress.FindStringSubmatch(line); m != nil && listed {
				// Include only addresses that a host can have.
				if v := (vip{stmt: &statement{words: wordList{m[1] + m[2]}}}); n.readVIP(&v) == "" {
					vips = append(vips, v.Prefix.String())
				}
			}
		}
		slices.Sort(vips)
		var missing []string
		for _, m := range realMissing.FindAllStringSubmatch(string(b), -1) {
			// The script's user may not exist on this host.
			if m[1] == name && !strings.Contains(string(b), "user for vrrp script "+m[2]) {
				missing = append(missing, m[2])
			}
		}
		out[name] = fmt.Sprintf("id %s priority %s version %s interval %s preempt %t addresses %s without %s",
			values["Virtual Router ID"], values["Priority"],
			values["VRRP Version"], values["Advert interval"], values["Preempt"] == "enabled", strings.Join(vips, " "),
			strings.Join(missing, " "))
	}
	return out
}
