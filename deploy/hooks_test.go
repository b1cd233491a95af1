package deploy

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/quorate/quorate/tests/testutil/must"
)

// fakeCloudCLIs holds a script for each cloud's CLI that implements what the hook uses. The file
// $STATE names the destination of packets for 10.9.0.200.
var fakeCloudCLIs = map[string]string{
	"aws": `case $2 in
assign-private-ip-addresses) [ "$*" = "ec2 assign-private-ip-addresses --network-interface-id here \
--private-ip-addresses 10.9.0.200 --allow-reassignment" ] && echo here >"$STATE" ;;
describe-network-interfaces) printf '10.0.0.11'; [ "$(cat "$STATE")" != here ] || printf '\t10.9.0.200'; echo ;;
esac`,
	"az": `case "$*" in
"account show") exec [ -e "$STATE.login" ] ;;
"login --identity") touch "$STATE.login"; exit ;;
esac
[ -e "$STATE.login" ] || { echo "Please run 'az login' to setup account." >&2; exit 1; }
case $4 in
create) [ "$*" = "network route-table route create --name quorate-10.9.0.200 --address-prefix 10.9.0.200/32 \
--next-hop-type VirtualAppliance --next-hop-ip-address here --resource-group g --route-table-name t" ] && echo here >"$STATE" ;;
show) cat "$STATE" ;;
esac`,
	"gcloud": `case $3 in
create) [ "$4 ${13} ${14}" = "quorate-10-9-0-200-1207 --priority 64328" ] && echo "$4" >>"$STATE" ;;
list) cat "$STATE" ;;
delete) grep -vxF "$4" "$STATE" >"$STATE.new"; mv "$STATE.new" "$STATE" ;;
esac`,
	"hcloud": `[ "$HCLOUD_TOKEN" = secret ] || exit 1
case "$*" in
"floating-ip assign 4711 here") echo here >"$STATE" ;;
"floating-ip list -o noheader -o columns=id,ip,server") printf '4710   10.9.0.20    here\n4711   10.9.0.200   %s\n' "$(cat "$STATE")" ;;
*) exit 1 ;;
esac`,
}

// rateLimitScript precedes each fake CLI. It rejects the first $REFUSED calls that would make a
// change.
const rateLimitScript = `#!/bin/sh
case "$*" in *assign*|*create*)
	n=$(cat "$STATE.refused" 2>/dev/null || echo 0)
	[ "$n" -ge "$REFUSED" ] || { echo $((n + 1)) >"$STATE.refused"; echo "Rate exceeded" >&2; exit 254; } ;;
esac
`

// TestCloudAddress checks that a cloud hook routes the VIP to its owner, does so again if a
// previous owner takes it back, and retries failed calls.
func TestCloudAddress(t *testing.T) {
	for _, tt := range []cloudCase{
		{"aws", "aws", "NIC=here", "there", "here", "there"},
		{"azure", "az", "GROUP=g ROUTES=t HOP=here", "there", "here", "there"},
		{"gcp", "gcloud", "NETWORK=default INSTANCE=here ZONE=z", "quorate-10-9-0-200-1206\nquorate-10-9-0-200-1100",
			"quorate-10-9-0-200-1207", "quorate-10-9-0-200-1206"},
		{"hetzner", "hcloud", "SERVER=here HCLOUD_TOKEN=secret", "there", "here", "there"},
	} {
		for refused, wantRouted := range map[string]bool{"0": true, "1": true, "5": true, "99": false} {
			t.Run(tt.cloud+" refuses "+refused, func(t *testing.T) {
				got, out, err := tt.run(t, refused)
				if (err == nil) != wantRouted || (got == tt.after) != wantRouted {
					t.Errorf("hook succeeded = %v (error %v), VIP routed to %q = %v (it goes to %q); want both %v; output:\n%s",
						err == nil, err, tt.after, got == tt.after, got, wantRouted, out)
				}
				if !wantRouted && !strings.Contains(out, "failed to route 10.9.0.200 to this host") {
					t.Errorf("output of the failed hook = %q, want it to report that it failed to route 10.9.0.200", out)
				}
			})
		}
	}
}

type cloudCase struct {
	cloud, command, env string
	before, after       string // the content of $STATE before the hook and after its success
	back                string // the content of $STATE after a previous owner has taken the VIP back
}

// run runs the hook, and returns the resulting destination of the VIP and the hook's output.
func (c cloudCase) run(t *testing.T, refused string) (to, out string, err error) {
	dir := t.TempDir()
	state := filepath.Join(dir, "state")
	write := func(name, text string) {
		t.Helper()
		must.Do(t, os.WriteFile(filepath.Join(dir, name), []byte(text+"\n"), 0o700))
	}
	write("state", c.before)
	write("env", strings.ReplaceAll(c.env, " ", "\n"))
	write(c.command, rateLimitScript+fakeCloudCLIs[c.command])
	write("ip", "#!/bin/sh\necho '2: eth0    inet 10.9.0.200/32 scope global eth0'")
	// While the hook sleeps, a previous owner's hook finishes late and takes the VIP back.
	write("sleep", "#!/bin/sh\n[ $1 != 2 ] || echo '"+c.back+"' >\"$STATE\"")
	cmd := exec.Command("hooks/cloud-address", c.cloud)
	cmd.Env = []string{"PATH=" + dir + ":" + os.Getenv("PATH"), "HOME=" + dir, "STATE=" + state, "REFUSED=" + refused,
		"CLOUD_ADDRESS_ENV=" + filepath.Join(dir, "env"), "QUORATE_EPOCH=1207",
		"QUORATE_ADDRESSES=10.9.0.200/32 2001:db8::200/128"}
	output, err := cmd.CombinedOutput()
	got, rerr := os.ReadFile(state)
	if rerr != nil {
		t.Fatal(rerr)
	}
	return strings.TrimSpace(string(got)), string(output), err
}
