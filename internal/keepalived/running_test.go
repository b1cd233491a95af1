package keepalived

import (
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/tests/testutil/must"
)

// TestRunningAddresses checks that only keepalived processes in this network namespace are
// considered, and that the configuration file named on the command line is read.
func TestRunningAddresses(t *testing.T) {
	proc := t.TempDir()
	write := func(name, text string) {
		t.Helper()
		name = filepath.Join(proc, name)
		must.Do(t, os.MkdirAll(filepath.Dir(name), 0o755))
		must.Do(t, os.WriteFile(name, []byte(text), 0o600))
	}
	process := func(pid, comm, cmdline, net, conf, text string) {
		t.Helper()
		write(pid+"/comm", comm+"\n")
		write(pid+"/cmdline", cmdline)
		write(pid+"/root/"+conf, text)
		write(pid+"/ns/x", "")
		must.Do(t, os.Symlink(net, filepath.Join(proc, pid, "ns/net")))
	}
	instance := func(address string) string {
		return "vrrp_instance a {\n interface eth0\n virtual_router_id 5\n virtual_ipaddress {\n" + address +
			" dev eth0\n}\n}\n"
	}
	const usual = "etc/keepalived/keepalived.conf"
	process("thread-self", "quorate", "quorate\x00", "net:[1]", "none", "")
	process("10", "keepalived", "/usr/sbin/keepalived\x00--dont-fork\x00", "net:[1]", usual,
		instance("10.0.0.1/24")+"virtual_server 10.0.0.9 80 {\n}\n")
	process("101", "keepalived", "/usr/sbin/keepalived\x00--dont-fork\x00", "net:[1]", usual, instance("10.0.0.1/24"))
	process("11", "keepalived", "keepalived\x00-n\x00-f\x00/etc/k.conf\x00", "net:[1]", "etc/k.conf",
		instance("10.0.0.2")+"@other stray {\n")
	process("12", "keepalived", "keepalived\x00--use-file=/k.conf\x00-i\x00b\x00", "net:[1]", "k.conf",
		"vrrp_instance a {\n virtual_ipaddress_excluded {\n@b 2001:db8::3/64\n@c 2001:db8::4/64\n}\n}\n")
	process("13", "keepalived", "keepalived\x00", "net:[2]", usual, instance("10.0.0.5/24"))
	process("14", "nginx", "keepalived\x00", "net:[1]", usual, instance("10.0.0.6/24"))
	process("15", "keepalived", "keepalived\x00", "net:[1]", "none", "")
	process("16", "keepalived", "keepalived\x00-f\x00/pipe\x00", "net:[1]", "none", "") // a FIFO without a writer
	process("17", "keepalived", "keepalived\x00", "net:[1]", usual, "include /pi*\ninclude /more/*\n")
	write("17/root/more/one", instance("10.0.0.7/24"))
	for _, pid := range []string{"16", "17"} {
		must.Do(t, unix.Mkfifo(filepath.Join(proc, pid, "root/pipe"), 0o600))
	}

	got := addressesInProc(proc)
	want := []netip.Addr{netip.MustParseAddr("10.0.0.1"), netip.MustParseAddr("10.0.0.2"),
		netip.MustParseAddr("10.0.0.7"), netip.MustParseAddr("2001:db8::3")}
	if !slices.Equal(got, want) {
		t.Errorf("addressesInProc() = %v, want %v", got, want)
	}
}
