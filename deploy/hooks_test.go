package deploy

import (
	"bytes"
	"cmp"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/tier"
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
	// Each line of $STATE holds the name, instance and priority of a route. TestCloudAddressWithGcloud
	// covers the routes that the hook must ignore.
	"gcloud": `case $3 in
create) ! grep -q "^$4 " "$STATE" && echo "$4 ${10} ${14}" >>"$STATE" ;;
list) awk 'NF { print $1 "\thttps://compute.example/projects/p/zones/z/instances/" $2 "\t" $3 \
	"\t10.9.0.200/32\tdefault\t" }' "$STATE" ;;
delete) sed -i "/^$4 /d" "$STATE" ;;
esac`,
	"hcloud": `[ "$HCLOUD_TOKEN" = secret ] || exit 1
case "$*" in
"floating-ip assign 4711 here" | "floating-ip assign 4711 42") echo here >"$STATE" ;;
"server describe -o format={{.Name}} 42") echo here ;;
"floating-ip list -o noheader -o columns=id,ip,server") printf '4710   10.9.0.20    here\n4711   10.9.0.200   %s\n' "$(cat "$STATE")" ;;
*) exit 1 ;;
esac`,
}

// A cloudCase is one run of the hook. onCall and onSleep hold shell commands.
type cloudCase struct {
	cloud, env string
	epoch      string // default 1207
	state      string // the initial content of $STATE
	onCall     string // before each call of the CLI, with its arguments
	onSleep    string // in place of each sleep, with the seconds in $1
	want       string // the final content of $STATE
	wantError  string // part of the output if the hook must fail
}

const (
	gcpEnv   = "NETWORK=default INSTANCE=here ZONE=z"
	gcpRoute = "quorate-10-9-0-200-"
	loseVIP  = `touch "$STATE.lost"`
	notHere  = "this host does not have 10.9.0.200"
	failed   = "failed to route 10.9.0.200 to this host"
)

// onChange returns a value for onCall that runs command if the call would assign the VIP.
func onChange(command string) string { return `case "$*" in *assign*|*create*) ` + command + ";; esac" }

// afterSeconds returns a value for onSleep that runs command once, when the sleeps add up to seconds.
func afterSeconds(seconds int, command string) string {
	return fmt.Sprintf(`now=$(($(cat "$STATE.clock" 2>/dev/null) + $1)); echo $now >"$STATE.clock"
[ $now -lt %d ] || [ -e "$STATE.fired" ] || { touch "$STATE.fired"; %s; }`, seconds, command)
}

// TestScriptsSetLocale checks that no shipped shell script depends on how its user's locale reads numbers,
// sorts text or translates messages.
func TestScriptsSetLocale(t *testing.T) {
	shellShebang := regexp.MustCompile(`^#!.*sh\b`)
	must.Do(t, filepath.WalkDir(".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil || !entry.Type().IsRegular() {
			return err
		}
		text, err := os.ReadFile(name)
		if shellShebang.Match(text) && !bytes.Contains(text, []byte("\nexport LC_ALL=C")) {
			t.Errorf("deploy/%s does not set its locale, want a line export LC_ALL=C", name)
		}
		return err
	}))
}

// TestCloudAddress checks that the hook routes the VIP to its owner, and succeeds only if the cloud
// confirms that.
func TestCloudAddress(t *testing.T) {
	for _, base := range []cloudCase{
		{cloud: "aws", env: "NIC=here", state: "there", want: "here"},
		{cloud: "azure", env: "GROUP=g ROUTES=t HOP=here", state: "there", want: "here"},
		{cloud: "gcp", env: gcpEnv, state: gcpRoute + "1206 there 64329", want: gcpRoute + "1207 here 64328"},
		{cloud: "hetzner", env: "SERVER=here HCLOUD_TOKEN=secret", state: "there", want: "here"},
	} {
		takeBack := `echo '` + base.state + `' >"$STATE"`
		const ignoreChanges = `case "$*" in *assign*|*create*|*delete*) exit 0;; esac`
		for name, c := range map[string]cloudCase{
			"taken back":       {onSleep: "[ $1 != 2 ] || " + takeBack},
			"taken back later": {onSleep: afterSeconds(35, takeBack)},
			"taken back for at most 3 s": {
				// If the VIP is still routed elsewhere at the next sleep, the hook has missed it for good.
				onSleep: `[ $1 = 0 ] || [ ! -e "$STATE.fired" ] || grep -qw here "$STATE" || ` + loseVIP + "\n" +
					afterSeconds(10, takeBack+`; [ $1 -le 3 ] || `+loseVIP),
			},
			"taken back during an outage of the API": {
				onSleep: afterSeconds(10, takeBack),
				onCall:  `[ ! -e "$STATE.fired" ] || [ "$(cat "$STATE.clock")" -gt 200 ] || exit 254`,
			},
			"five calls refused": {
				onCall: onChange(`echo >>"$STATE.calls"; [ "$(wc -l <"$STATE.calls")" -gt 5 ] || exit 254`),
			},
			"all calls refused":        {onCall: onChange("exit 254"), wantError: failed},
			"calls without an effect":  {onCall: ignoreChanges, wantError: failed},
			"VIP lost during a lookup": {onCall: loseVIP, wantError: notHere},
		} {
			t.Run(base.cloud+" "+name, func(t *testing.T) {
				if base.cloud != "aws" && name != "taken back" {
					tier.Long(t) // all clouds share the retry loop
				}
				c.cloud = base.cloud
				c.env = base.env
				c.state = base.state
				c.want = base.want
				if c.wantError != "" {
					c.want = base.state
				}
				c.run(t)
			})
		}
	}
}

func TestCloudAddressSettings(t *testing.T) {
	for name, c := range map[string]cloudCase{
		"empty next hop": {cloud: "azure", env: "GROUP=g ROUTES=t HOP=", wantError: "HOP: set it"},
		"server ID":      {cloud: "hetzner", env: "SERVER=42 HCLOUD_TOKEN=secret", state: "there", want: "here"},
	} {
		t.Run(name, c.run)
	}
}

func TestCloudAddressGCPRoutes(t *testing.T) {
	const first, second = gcpRoute + "0 there 65535", gcpRoute + "1 here 65534"
	for name, c := range map[string]cloudCase{
		"no route":           {epoch: "0", want: gcpRoute + "0 here 65535"},
		"epoch 0":            {epoch: "0", state: first, want: second},
		"rerun":              {epoch: "0", state: second, want: second},
		"rebuilt cluster":    {epoch: "3", state: gcpRoute + "1207 there 64328", want: gcpRoute + "1208 here 64327"},
		"priority overflows": {state: gcpRoute + "65535 there 0", want: gcpRoute + "65536 here 65535"},
		"similar name":       {epoch: "0", state: gcpRoute + "0 here2 65535", want: second},
		"previous owner takes the name first": {
			epoch: "0", onCall: onChange(`[ "${4##*-}" != 0 ] || echo '` + first + `' >"$STATE"`), want: second,
		},
		"VIP lost while the route is created": {
			epoch: "0", state: first, onCall: onChange(loseVIP), want: first, wantError: notHere,
		},
		"another route takes precedence": {
			state: "manual there 1000", want: "manual there 1000\n" + gcpRoute + "1207 here 64328",
			wantError: "route manual takes precedence",
		},
	} {
		c.cloud = "gcp"
		c.env = gcpEnv
		t.Run(name, func(t *testing.T) {
			if name != "epoch 0" && name != "rebuilt cluster" {
				tier.Long(t)
			}
			c.run(t)
		})
	}
}

func (c cloudCase) run(t *testing.T) {
	dir := t.TempDir()
	write := func(name, text string) {
		t.Helper()
		must.Do(t, os.WriteFile(filepath.Join(dir, name), []byte(text+"\n"), 0o700))
	}
	write("state", c.state)
	write("env", strings.ReplaceAll(c.env, " ", "\n"))
	for name, script := range fakeCloudCLIs {
		write(name, "#!/bin/sh\n"+c.onCall+"\n"+script)
	}
	write("ip", "#!/bin/sh\n[ -e \"$STATE.lost\" ] || echo '2: eth0    inet 10.9.0.200/32 scope global eth0'")
	write("sleep", "#!/bin/sh\n"+c.onSleep)
	write("logger", "#!/bin/sh")
	state := filepath.Join(dir, "state")
	cmd := exec.Command("hooks/cloud-address", c.cloud)
	cmd.Env = []string{"PATH=" + dir + ":" + os.Getenv("PATH"), "HOME=" + dir, "STATE=" + state,
		"CLOUD_ADDRESS_ENV=" + filepath.Join(dir, "env"), "QUORATE_EPOCH=" + cmp.Or(c.epoch, "1207"),
		"QUORATE_ADDRESSES=10.9.0.200/32 2001:db8::200/128"}
	out, err := runWithChildren(t, cmd)
	if (err == nil) != (c.wantError == "") || !strings.Contains(out, c.wantError) {
		t.Errorf("hook error = %v, want a failure containing %q (empty means success); output:\n%s",
			err, c.wantError, out)
	}
	if got := strings.TrimSpace(string(must.Get(os.ReadFile(state))(t))); got != c.want {
		t.Errorf("the cloud's state after the hook = %q, want %q; output:\n%s", got, c.want, out)
	}
}

// runWithChildren is like cmd.CombinedOutput, but also waits for background processes.
func runWithChildren(t *testing.T, cmd *exec.Cmd) (string, error) {
	r, inherited, err := os.Pipe()
	must.Do(t, err)
	defer r.Close()
	cmd.ExtraFiles = []*os.File{inherited}
	out, err := cmd.CombinedOutput()
	must.Do(t, inherited.Close())
	must.Get(io.ReadAll(r))(t)
	return string(out), err
}
