package setup

import (
	"os"
	"testing"

	"github.com/google/go-cmp/cmp"
	"go.yaml.in/yaml/v4"

	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/tests/testutil/must"
)

// The Ansible role chooses the lease of a new cluster without `quorate init`, and must come to the
// same result.
func TestAnsibleRoleAgrees(t *testing.T) {
	const file = "../../../deploy/ansible/roles/quorate/vars/main.yml"
	type roleVars struct {
		Signs          map[string]string `yaml:"quorate_vm_signs"`
		Timing         map[string]string `yaml:"quorate_vm_timing"`
		DefaultLeaseMS map[string]int64  `yaml:"quorate_default_lease_ms"`
	}
	want := roleVars{
		Signs: map[string]string{},
		Timing: map[string]string{
			"lease": config.FormatDuration(VMLease),
			"renew": config.FormatDuration(config.AdvisedRenew(VMLease)),
		},
		DefaultLeaseMS: map[string]int64{},
	}
	for name, sign := range vmSigns {
		want.Signs["/"+name] = sign.String()
	}
	const minimal = "cluster: prod\nnode: n1\naddress: 10.0.0.1\npeers: [10.0.0.1]\nkey_file: /key\n" +
		"vips: {web: {addresses: [10.0.0.200/24]}}\n"
	for _, fence := range []string{"bpf", "lifetime"} {
		cfg := must.Get(config.Parse("quorate.yaml", []byte(minimal+"fence: "+fence+"\n")))(t)
		want.DefaultLeaseMS[fence] = cfg.Lease.Milliseconds()
	}
	var got roleVars
	must.Do(t, yaml.Unmarshal(must.Get(os.ReadFile(file))(t), &got))
	if d := cmp.Diff(want, got); d != "" {
		t.Errorf("%s differs from the program (-want +got):\n%s", file, d)
	}
}
