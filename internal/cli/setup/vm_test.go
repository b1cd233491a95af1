package setup

import (
	"context"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/tests/testutil/must"
)

func TestIsVirtualMachine(t *testing.T) {
	for _, tt := range []struct {
		file, text string
		want       bool
	}{
		{"proc/cpuinfo", "processor\t: 0\nflags\t\t: fpu hypervisor avx\n", true},
		{"sys/class/dmi/id/product_name", "KVM Virtual Machine\n", true},
		{"proc/cpuinfo", "flags\t\t: fpu vmx\n", false},
		{"sys/class/dmi/id/sys_vendor", "Dell Inc.\n", false},
	} {
		if got := IsVirtualMachine(fstest.MapFS{tt.file: {Data: []byte(tt.text)}}); got != tt.want {
			t.Errorf("IsVirtualMachine() with %s = %q is %t, want %t", tt.file, tt.text, got, tt.want)
		}
	}
}

// TestLeaseKeys checks the keys lease and renew in the files of the first node and of one that joins.
func TestLeaseKeys(t *testing.T) {
	const (
		otherAnswers = "\n\n\n"
		vmKeys       = "lease: 3s, renew: 250ms"
	)
	for name, tt := range map[string]struct {
		isVM              bool
		flag, typed, want string // init prompts if typed is not empty
	}{
		"physical host":           {},
		"physical host, prompted": {typed: otherAnswers + "2s\n"},
		"VM":                      {isVM: true, want: vmKeys},
		"VM with --lease":         {isVM: true, flag: "3s", want: "lease: 3s"},
		"--lease, prompted":       {isVM: true, flag: "4s", typed: otherAnswers + "2s\n", want: "lease: 4s"},
		"proposal accepted":       {isVM: true, typed: otherAnswers + "\n", want: vmKeys},
		"input ends":              {isVM: true, typed: otherAnswers + "1h\n", want: vmKeys},
		"fast failover":           {isVM: true, typed: otherAnswers + "250ms\n"},
		"second answer":           {isVM: true, typed: otherAnswers + "soon\n2s\n", want: "lease: 2s, renew: 250ms"},
	} {
		t.Run(name, func(t *testing.T) {
			a := Answers{
				Cluster: "prod",
				Node:    "n1",
				Address: "10.0.0.9",
				Peers:   []string{"10.0.0.8", "10.0.0.10"},
				VIPs:    []string{"10.0.0.200"},
				Lease:   tt.flag,
			}
			if tt.isVM {
				a.ProposeVMLease()
			}
			if tt.typed != "" {
				must.Do(t, a.Prompt(strings.NewReader(tt.typed), t.Output(), HostNetwork{Links: testLinks}))
			}
			path := filepath.Join(t.TempDir(), "quorate.yaml")
			files := must.Get(FirstNodeFiles(a, path, testLinks))(t)
			must.Do(t, files.Write(path))
			if got := leaseKeys(string(must.Get(os.ReadFile(path))(t))); got != tt.want {
				t.Errorf("the first node's file has the keys %q, want %q", got, tt.want)
			}
			if got := leaseKeys(string(config.Render(*joinerConfig(t, path)))); got != tt.want {
				t.Errorf("the joining node's file has the keys %q, want %q", got, tt.want)
			}
			if note, want := a.LeaseNote(files.Config), tt.want == vmKeys; (note != "") != want {
				t.Errorf("LeaseNote() = %q, want a note = %t", note, want)
			}
		})
	}
}

func leaseKeys(file string) string {
	return strings.Join(regexp.MustCompile(`(?m)^(lease|renew): .*`).FindAllString(file, -1), ", ")
}

// joinerConfig returns the configuration that 10.0.0.8 gets from the node with the given file.
func joinerConfig(t *testing.T, file string) *config.Config {
	t.Helper()
	s := &JoinServer{
		ConfigFile:   file,
		QueryCluster: func(context.Context, *config.Config) ClusterInfo { return ClusterInfo{} },
	}
	req := JoinRequest{Node: "n2", Addresses: []netip.Addr{netip.MustParseAddr("10.0.0.8")}}
	_, resp, err := s.admit(t.Context(), req)
	must.Do(t, err)
	return must.Get(parseJoinResponse(resp))(t).Config
}
