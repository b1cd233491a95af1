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

// runReal starts keepalived with a file, in a network namespace with the devices that the file
// needs. It ends when keepalived has written down how it understood the file.
const runReal = `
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

var theirs = flag.String("files", "",
	"a directory of other keepalived.conf files, to be compared in place of the samples")

// TestMatchesRealKeepalived compares how the importer and the installed keepalived understand each
// sample. If keepalived does not start with a sample, there is nothing to compare.
func TestMatchesRealKeepalived(t *testing.T) {
	tier.Long(t)
	version, err := exec.Command("keepalived", "--version").CombinedOutput()
	if os.Geteuid() != 0 || err != nil || !strings.Contains(string(version), "v2.2.7") {
		t.Skip("needs root and keepalived 2.2.7")
	}
	if *theirs != "" {
		files := os.DirFS(*theirs)
		all, err := fs.Glob(files, "*.conf")
		if err != nil || len(all) == 0 {
			t.Fatalf("%d files: %v", len(all), err)
		}
		for _, f := range all {
			compareReal(t, files, *theirs, Source{Node: "n1", Path: f}, Options{Election: config.ElectVRRP})
		}
		return
	}
	data := samples.Read(t, "testdata")
	dir := t.TempDir()
	must.Do(t, os.CopyFS(dir, data))
	for _, s := range allSamples(t, data) {
		for _, src := range s.sources {
			compareReal(t, data, dir, src, s.opt)
		}
	}
}

// compareReal compares one file. data has it for the importer, and dir has it for keepalived.
func compareReal(t *testing.T, data fs.FS, dir string, src Source, opt Options) {
	t.Run(src.Path, func(t *testing.T) {
		t.Parallel()
		j := &translation{importState: &importState{Options: opt, Report: &Report{}}}
		n := j.readNode(data, src)
		if len(j.errs) > 0 {
			t.Skip("the importer refuses it")
		}
		real := told(t, dir, src.Path, n)
		for _, in := range n.instances {
			if r, ok := real[in.name]; !ok && len(real) > 0 && !j.said(in.stmt, msgNotRun) {
				t.Errorf("keepalived has no instance %s, and the report does not say so", in.name)
			} else if ok && r != summary(in) {
				t.Errorf("instance %s: keepalived has\n%s\nand the importer\n%s", in.name, r, summary(in))
			}
		}
	})
}

// said reports whether the report has a trap about a statement with a text in it.
func (j *importState) said(s *statement, text string) bool {
	return slices.ContainsFunc(j.Findings, func(f Finding) bool {
		return f.filePos == s.pos && f.Class == Trap && strings.Contains(f.Text, text)
	})
}

// summary returns a text with the values of an instance that are compared.
func summary(in *instance) string {
	var vips []string
	for i, v := range slices.Concat(in.vips, in.excluded) { // both, because keepalived excludes what does not fit into an advert
		if i < len(in.vips) && v.Addr().Is6() != in.isIPv6() { // the report says that it is lost
			continue
		}
		if in.node.said(v.stmt, msgAddressDropped) {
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
	var missing []string // scripts that it tracks and for which keepalived finds no definition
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

// told runs keepalived, and returns a summary of each instance as keepalived understood it. If
// keepalived does not start, there are none.
func told(t *testing.T, dir, file string, n *node) map[string]string {
	t.Helper()
	devices := []string{"eth0"}
	for _, in := range n.instances {
		devices = append(devices, in.iface)
		for _, u := range in.tracks {
			if u.kind == "track_interface" {
				devices = append(devices, u.name)
			}
		}
		for _, v := range in.vips {
			devices = append(devices, v.spec.Interface)
		}
	}
	slices.Sort(devices)
	scratch := t.TempDir()
	cmd := exec.Command("unshare", "-n", "-m", "-p", "-f", "--kill-child", "--propagation", "private", "sh", "-c",
		runReal, "sh", filepath.Join(dir, file), scratch)
	cmd.Env = append(os.Environ(), "DEVICES="+strings.Join(slices.Compact(devices), " "),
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
			if strings.HasPrefix(line, "   ") && !strings.HasPrefix(line, "    ") { // lines with another indent come from another process
				listed = strings.Contains(line, "Virtual IP")
			} else if m := realAddress.FindStringSubmatch(line); m != nil && listed {
				if v := (vip{stmt: &statement{words: wordList{m[1] + m[2]}}}); n.readVIP(&v) == "" { // only addresses that a host can have
					vips = append(vips, v.Prefix.String())
				}
			}
		}
		slices.Sort(vips)
		var missing []string
		for _, m := range realMissing.FindAllStringSubmatch(string(b), -1) {
			if m[1] == name && !strings.Contains(string(b), "user for vrrp script "+m[2]) { // the script's user may not exist on this host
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
