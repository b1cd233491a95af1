package installed

import (
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/keepalived/script"
	"github.com/quorate/quorate/internal/unitfile"
	"github.com/quorate/quorate/tests/testutil/must"
)

func commandCheck(user string, argv ...string) fsm.Document {
	return fsm.Document{Checks: []fsm.Check{{Name: "c", Command: &fsm.CommandCheck{Argv: argv, User: user}}}}
}

// wantProblem checks that there is exactly one problem, which contains want, or none if want is "".
func wantProblem(t *testing.T, name string, got []config.Problem, want string) {
	t.Helper()
	if want == "" && len(got) == 0 || want != "" && len(got) == 1 && strings.Contains(got[0].String(), want) {
		return
	}
	t.Errorf("review of %q: warnings = %q, want one containing %q (empty means none)", name, got, want)
}

func TestReviewCheckScript(t *testing.T) {
	const stops, tests, passes = "fails over by stopping keepalived", "tests keepalived", "can never move a group"
	for body, want := range map[string]string{
		"if ! pidof nginx; then\n systemctl stop keepalived\nfi": "/opt/c.sh (line 3) " + stops,
		"pidof nginx || service keepalived stop":                 stops,
		"pidof nginx || /etc/init.d/keepalived stop\nexit 0":     stops,
		"pidof nginx || killall -9 keepalived":                   stops,
		"pidof nginx || kill $(cat /run/keepalived.pid)":         stops,
		"killall -0 keepalived":                                  tests,
		"systemctl is-active keepalived.service":                 tests,
		"ps -C keepalived --no-header":                           tests,
		"# systemctl stop keepalived\npidof nginx":               "",
		"pidof nginx || logger -t keepalived down; pidof nginx":  "",
		"systemctl status nginx >>/var/log/keepalived":           "",
		"pgrep -F /etc/keepalived/nginx.pid":                     "",

		". /root/env\n[ ! -f /tmp/down ]": "",

		"pidof nginx\nexit 0":                  passes,
		"pidof nginx || true":                  passes,
		"ps -C nginx --no-header | wc -l":      passes,
		"ps -ef | grep nginx":                  "always finds its own grep process",
		"ps -ef | grep nginx | grep -v grep":   "",
		"ps -ef | grep '[n]ginx'":              "",
		"pidof nginx || exit 1\nexit 0":        "",
		"pidof nginx && exit 0":                "",
		"set -e\npidof nginx\nexit 0":          "",
		". /etc/functions\nrequire_ok\nexit 0": "",
		"pidof nginx && ps -C nginx | wc -l":   "",
		"[ $(ps -C nginx | wc -l) -gt 1 ]":     "",
		"! true":                               "",
		"! ps -ef | grep nginx":                "",
		"test -f ${PID:?}\nexit 0":             "",
		"set -o nounset\necho $PID\nexit 0":    "",

		// Quotes, comments, here-documents and continued lines.
		`curl -f x || { logger "try #1 failed"; exit 1; }` + "\nexit 0": "",
		`logger "advice: systemctl stop keepalived"` + "\ncurl -f x":    "",
		"echo now run systemctl stop keepalived\ncurl -f x":             "",
		"cat <<EOF\nsystemctl stop keepalived\nEOF\ncurl -f x":          "",
		"curl -f x &&\n  true":                                              "",
		"curl -f x \\\n  && \\\n  exit 0":                                   "",
		"curl -f x || echo 'down; exit 1'\nexit 0":                          "(line 3) always exits",
		"pidof nginx || systemctl stop \\\n  keepalived":                    "(line 2) " + stops,
		"pidof nginx ||\n  systemctl 'stop' \"keepalived\"":                 "(line 3) " + stops,
		"# \xbc\xec\xb2\xe2\npidof nginx || pkill keepalived":               stops, // a comment in GBK
		"if pidof nginx; then\n systemctl stop keepalived\n# no fi follows": "",

		// Commands that run other commands.
		"pidof nginx || sudo -n systemctl stop keepalived":                                 stops,
		"pidof nginx || retry 3 /bin/systemctl stop keepalived":                            stops,
		"pidof nginx || su root -c 'pkill keepalived'":                                     stops,
		"pidof nginx || bash -ec \"sleep 1; pkill keepalived\"":                            stops,
		"unit=keepalived\npidof nginx || systemctl stop \"${unit}\"":                       "(line 3) " + stops,
		"stop='systemctl stop keepalived'\npidof nginx || $stop":                           "(line 3) " + stops,
		"f=/run/keepalived.pid\npidof nginx || kill $(<$f)":                                stops,
		"ps -ef | grep keepalived | awk '{print $2}' | xargs kill":                         stops,
		"[[ -f /run/keepalived.pid ]]":                                                     tests,
		"ps -ef | grep '[n]ginx' | grep -v keepalived":                                     "",
		"systemctl status nginx | logger -t keepalived":                                    "",
		"n=0\npidof nginx || ((n++))\n[ $n = 0 ] || exit $n\nexit 0":                       "",
		"fail='exit 1'\npidof nginx || $fail\nexit 0":                                      "",
		"case $1 in a) s=nginx ;; b) s=keepalived ;; esac\npidof $s":                       "",
		"f=${F:-/run/keepalived.pid}\npidof nginx || kill $(cat $f)":                       stops,
		"quit() { $c; }\nc=true\npidof nginx || c='pkill keepalived'\nquit":                "(line 2) " + stops,
		"c=(systemctl stop keepalived)\npidof nginx || \"${c[@]}\"":                        stops,
		"c='systemctl stop keepalived'\nlogger $c":                                         "",
		"pidof nginx || sudo bash <<EOF\nsystemctl stop keepalived\nEOF":                   stops,
		"pidof nginx || echo 'systemctl stop keepalived' | at now":                         stops,
		"run() { eval \"$1\"; }\npidof nginx || run 'pkill keepalived'":                    stops,
		"log() { logger \"$1\"; }\nlog 'pkill keepalived'\npidof nginx":                    "",
		"pidof nginx || pkill 'haproxy|keepalived'":                                        stops,
		"start-stop-daemon --stop --pidfile /run/keepalived.pid":                           stops,
		"python3 -c 'import os; os.system(\"pkill keepalived\")'":                          stops,
		"ps -ef | grep nginx | grep -Ev 'grep|keepalived'":                                 "",
		`ps -e | awk -v n=1 '$4 == "keepalived"' | grep .`:                                 tests,
		"pidof nginx || $SHELL <<EOF\npkill keepalived\nEOF":                               stops,
		"cat <<EOF | mail -s \"$(hostname)\" root\nrun pkill keepalived\nEOF\npidof nginx": "",
		"sudo -i <<EOF | tee /log\npkill keepalived\nEOF":                                  stops,
		"( ksh ) <<EOF\npkill keepalived\nEOF":                                             stops,
		"cat <<EOF | ksh | logger\npkill keepalived\nEOF":                                  stops,
		"eval \"$(cat <<EOF\npkill keepalived\nEOF\n)\"":                                   stops,
		"eval \"$(cat <<EOF\npkill keepalived\nEOF\n)\" | logger":                          stops,
		"read c <<EOF\npkill keepalived\nEOF\n$c":                                          stops,
		"sudo -iu mail <<EOF\npkill keepalived\nEOF":                                       stops,
		"sudo mail root <<EOF >/dev/null\nrun pkill keepalived\nEOF":                       "",
		"cat >/run/x <<EOF\npkill keepalived\nEOF\nsh /run/x":                              stops,
		"python3 <<EOF\nimport os\nos.system('pkill keepalived')\nEOF":                     stops,
		"ssh n2 perl <<EOF\nsystem 'pkill keepalived';\nEOF":                               stops,
		"export c=$(cat <<EOF\npkill keepalived\nEOF\n)\nsh -c \"$c\"":                     stops,
		"x='eval $x; eval $x'\neval $x":                                                    "",
		"x=a\n" + strings.Repeat("x=$x$x\n", 64) + "pidof $x":                              "",
	} {
		root := fstest.MapFS{"opt/c.sh": {Data: []byte("#!/bin/sh\n" + body + "\n")}}
		wantProblem(t, body, Host{Root: root}.Review(commandCheck("", "/opt/c.sh")), want)
	}
}

func TestReviewInterpreters(t *testing.T) {
	const stops = "fails over by stopping keepalived"
	for text, want := range map[string]string{
		"#!/usr/bin/python3\nos.system('''\nsleep 1\npkill \"keepalived\"\n''')":                       "(line 4) " + stops,
		"#!/usr/bin/python3\nos.system('''pkill keepalived\n''')":                                      "(line 2) " + stops,
		"#!/usr/bin/python3 # not sh\nos.system('pkill keepalived')":                                   stops,
		"#!/usr/bin/perl\nmy $out = qx(pkill keepalived);":                                             stops,
		"#!/usr/bin/ruby\nout = `pkill keepalived`":                                                    stops,
		"#!/usr/bin/perl\nsystem qw(pkill keepalived);":                                                stops,
		"#!/usr/bin/perl\nprint 'down'; system('pkill keepalived');":                                   stops,
		"#!/usr/bin/python3\nprint(os.popen('pkill keepalived').read())":                               stops,
		"#!/usr/bin/python3\nos.system('echo #1 >' + LOG + '; pkill keepalived &&'":                    stops,
		"#!/usr/bin/python3\nif down: call(['service', 'keepalived', 'stop'])":                         stops,
		"#!/usr/bin/python3\nlogging.info('run pkill keepalived')":                                     "",
		"#!/usr/bin/python3\ndata['service'] = 'keepalived'":                                           "",
		"#!/usr/bin/python3\nf('service', 'keepalived'); f(service, 'keepalived')":                     "",
		"#!/usr/bin/python3\nalert('the service has failed (keepalived)')":                             "",
		"#!/bin/sh\nservice --status-all | grep keepalived":                                            "tests keepalived",
		"#!/usr/bin/python3\nprefix = 'service keepalived '":                                           "tests keepalived",
		"#!/usr/bin/python3\nfor service in ['nginx', 'keepalived']:":                                  "tests keepalived",
		"#!/bin/sh\nfor service in nginx keepalived; do pidof $service; done":                          "tests keepalived",
		"#!/usr/bin/python3\nINIT = '/etc/init.d/keepalived'":                                          "tests keepalived",
		"#!/bin/sh\nfor s in /etc/init.d/app /etc/init.d/keepalived; do $s status; done":               "tests keepalived",
		"#!/usr/bin/php\necho shell_exec('pkill keepalived');":                                         stops,
		"#!/usr/bin/perl\nif (/^#/) { system('pkill keepalived') }":                                    stops,
		"#!/usr/bin/perl\nprint MAIL \"See systemctl status keepalived\\n\";":                          "",
		"#!/bin/sh\nfor c in 'sleep 1' 'pkill keepalived'; do $c; done":                                stops,
		"#!/usr/bin/python3\nos.system('echo $(pidof keepalived) >/run/pid')":                          "tests keepalived",
		"#!/usr/bin/python3\np = {'type': 'service', 'name': 'keepalived', 'state': s}":                "",
		"#!/usr/bin/python3\nsend('service', 'keepalived', state)":                                     "",
		"#!/usr/bin/python3\nsend('service down -> keepalived failover')":                              "",
		"#!/usr/bin/perl\nmy $service = 'keepalived';":                                                 "tests keepalived",
		"#!/usr/bin/perl\nsystem('service app status') == 0 or system('service keepalived stop');":     stops,
		"#!/usr/bin/perl\nforeach my $service (qw(app keepalived)) {":                                  "tests keepalived",
		"#!/usr/bin/perl\nprint STDERR 'run pkill keepalived';":                                        "",
		"#!/usr/bin/python3\nsys.stderr.write('run pkill keepalived')":                                 "",
		"#!/usr/bin/perl\nsystem(\"service $_ stop\") for qw(app keepalived);":                         stops,
		"#!/usr/bin/perl\nalert(service => 'keepalived', state => $s);":                                "",
		"#!/usr/bin/php\nforeach ($all as $service) { error_log('keepalived check failed'); }":         "",
		"#!/bin/sh\npidof app || echo pkill keepalived | at now":                                       stops,
		"#!/usr/bin/perl\nsystem(\"service $_ stop\") foreach ('app', 'keepalived');":                  stops,
		"#!/usr/bin/perl\nalert(text => 'down for service app', from => 'keepalived');":                "",
		"#!/usr/bin/python3\n'''\nCheck for the service on n1 (keepalived script)\n'''":                "",
		"#!/usr/bin/python3\nos.system('for service in app keepalived; do pidof $service; done')":      "tests keepalived",
		"#!/usr/bin/perl\nmap { system(\"service $_ stop\") } ('app', 'keepalived');":                  stops,
		"#!/usr/bin/php\n/* Checks the service (keepalived script) */":                                 "",
		"#!/usr/bin/php\n/* fail over */ exec('pkill keepalived');":                                    stops,
		"#!/usr/bin/php\n/* Checks the service (keepalived's script) */":                               "",
		"#!/bin/sh\nservice $OPTS keepalived stop":                                                     stops,
		"#!/usr/bin/python3\nos.system('service %s stop' % 'keepalived')":                              stops,
		"#!/usr/bin/perl\nmap(system(\"service $_ stop\"), 'app', 'keepalived');":                      stops,
		"#!/usr/bin/python3\ntags = ['service', 'keepalived', 'vrrp']":                                 "",
		"#!/usr/bin/python3\np = {'type': 'service', 'action': 'restart', 'by': 'keepalived'}":         "",
		"#!/usr/bin/perl\nalert(text => 'service down', from => 'keepalived') for @admins;":            "",
		"#!/usr/bin/php\n/* Checks the service (keepalived’s script) */":                               "",
		"#!/usr/bin/perl\nsystem('service app restart >&-') or syslog(1, 'keepalived notify failed');": "",
		"#!/usr/bin/python3\nif call(['service', name, 'status']): alert('keepalived')":                "",
		"#!/usr/bin/perl\nsystem(\"service $_ $verb\") for qw(app keepalived);":                        "tests keepalived",
		"#!/bin/sh\n./alert stop keepalived":                                                           "",
		"#!/usr/bin/perl\nsystem(\"service $opt keepalived stop\");":                                   stops,
		"#!/usr/bin/perl\nsystem(\"$systemctl stop keepalived\");":                                     stops,
		"#!/usr/bin/python3\nos.system('service {} stop'.format('keepalived'))":                        stops,
		"#!/usr/bin/perl\nsystem('service', $s, 'restart') or syslog(1, 'keepalived notify failed');":  "",
		"#!/bin/bash;\nif ! pidof nginx; then pkill keepalived\nfi":                                    stops,
		"#!/bin/bash#check\npidof nginx\nexit 0":                                                       "(line 3) always exits",
	} {
		root := fstest.MapFS{"opt/c": {Data: []byte(text + "\n")}}
		wantProblem(t, text, Host{Root: root}.Review(commandCheck("", "/opt/c")), want)
	}
}

func TestReviewConfiguration(t *testing.T) {
	root := fstest.MapFS{
		"opt/stop.sh":   {Data: []byte("pidof nginx || pkill keepalived\n")},
		"opt/strict.sh": {Data: []byte("#!/bin/sh -e\npidof nginx\nexit 0\n")},
		"opt/stop.py":   {Data: []byte("#!/usr/bin/python3\nimport os\nif s != 'ok': run(['pkill', 'keepalived'])\n")},
		"opt/quiet.py": {Data: []byte("#!/usr/bin/python3\n# os.system('pkill keepalived')\nprint('pkill keepalived')\n" +
			"f({'service': 'keepalived'}) # was: os.system('pkill keepalived')\n")},
		"opt/binary": {Data: []byte("#!\x00 pkill keepalived")},
	}
	check := func(c fsm.Check) fsm.Document { return fsm.Document{Checks: []fsm.Check{c}} }
	hook := func(text string) fsm.Document {
		return fsm.Document{Hooks: fsm.Hooks{Active: []string{"/bin/sh", "-c", text}}}
	}
	imported := func(text string) fsm.Document { return commandCheck("", script.Command{Text: text}.ExecArgs()...) }
	for name, tt := range map[string]struct {
		doc  fsm.Document
		want string
	}{
		"program in /root":          {commandCheck("", "/root/check.sh"), ""},
		"keepalived process":        {check(fsm.Check{Process: "keepalived"}), "fails on every node"},
		"keepalived unit":           {check(fsm.Check{Systemd: "keepalived.service"}), "fails on every node"},
		"via an interpreter":        {commandCheck("", "/bin/bash", "/opt/stop.sh"), "/opt/stop.sh (line 1) fails over"},
		"shell command in Python":   {commandCheck("", "/opt/stop.py"), "/opt/stop.py (line 3) fails over"},
		"message in Python":         {commandCheck("", "/opt/quiet.py"), ""},
		"message as an argument":    {commandCheck("", "/opt/alert", "run systemctl stop keepalived"), ""},
		"pgrep as the last command": {commandCheck("", "/bin/sh", "-c", "cd /; pgrep -f app"), ""},
		"pgrep that is counted":     {commandCheck("", "/bin/sh", "-c", "n=$(pgrep -fc app); [ $n -gt 1 ]"), ""},
		"true":                      {commandCheck("", "/bin/true"), "always exits with status 0"},
		"inline exit 0":             {commandCheck("", "/bin/sh", "-c", "exit 0"), "always exits with status 0"},
		"imported exit 0":           {imported("exit 0"), "always exits with status 0"},
		"pgrep in a shell":          {commandCheck("", "/bin/sh", "-c", "pgrep -f app >&- || exit 1"), "finds the shell"},
		"pgrep with brackets":       {commandCheck("", "/bin/sh", "-c", "pgrep -f 'a[p]p' || exit 1"), ""},
		"imported pgrep":            {imported("pgrep -f app || exit 1"), ""},
		"errexit in shebang":        {commandCheck("", "/opt/strict.sh"), ""},
		"binary":                    {commandCheck("", "/opt/binary"), ""},
		"hook for keepalived": {hook("systemctl reload keepalived"),
			"hooks.active: the command controls or tests keepalived"},
		"hook that succeeds": {hook("systemctl start srv.mount || true"), ""},
	} {
		wantProblem(t, name, Host{Root: root}.Review(tt.doc), tt.want)
	}
	twice := commandCheck("", "/opt/stop.sh")
	twice.Checks = append(twice.Checks, twice.Checks[0])
	wantProblem(t, "shared script", Host{Root: root}.Review(twice), "stopping keepalived")
}

func TestLoadSandbox(t *testing.T) {
	unit := &fstest.MapFile{Data: must.Get(os.ReadFile("../../../deploy/systemd/quorate.service"))(t)}
	root := fstest.MapFS{"usr/lib/systemd/system/quorate.service": unit}
	check := func(name string, want sandbox) {
		t.Helper()
		if got := sandboxOf(unitfile.Load(root, unitfile.Daemon)); !reflect.DeepEqual(got, want) {
			t.Errorf("%s: sandbox() = %+v, want %+v", name, got, want)
		}
	}
	root["run/systemd/system/other.service"] = &fstest.MapFile{}
	check("packaged unit", sandbox{})
	dropIn := must.Get(os.ReadFile("../../../deploy/systemd/00-sandbox.conf"))(t)
	root["etc/systemd/system/quorate.service.d/00-sandbox.conf"] = &fstest.MapFile{Data: dropIn}
	check("shipped drop-in", sandbox{protectHome: true, privateTmp: true, noDACOverride: true})

	root["usr/lib/systemd/system/quorate.service.d/override.conf"] = &fstest.MapFile{Data: []byte("PrivateTmp=no\n")}
	root["etc/systemd/system/quorate.service.d/override.conf"] = &fstest.MapFile{Data: []byte(
		"[Service]\r\nProtectHome = read-only\r\nCapabilityBoundingSet=CAP_DAC_OVERRIDE\n" +
			"BindReadOnlyPaths=-/srv/a:/tmp/a\n")}
	check("relaxed drop-in", sandbox{privateTmp: true, visible: []string{"/tmp/a"}})

	delete(root, "run/systemd/system/other.service")
	check("systemd is not running", sandbox{})
	root["run/systemd/system/other.service"] = &fstest.MapFile{}
	delete(root, "usr/lib/systemd/system/quorate.service")
	check("unit is not installed", sandbox{})
}

func TestReviewAccess(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("needs root to change the owner of a file")
	}
	dir := must.Get(filepath.EvalSymlinks(t.TempDir()))(t)
	program := filepath.Join(dir, "check")
	link := filepath.Join(dir, "link")
	must.Do(t, os.WriteFile(program, nil, 0o700))
	noOverride := sandbox{noDACOverride: true}
	wantProblem(t, "another user", reviewAccess(commandCheck("nobody", program), sandbox{}),
		"user nobody cannot run "+program)
	must.Do(t, os.Chown(program, 4711, 4711))
	wantProblem(t, "root with CAP_DAC_OVERRIDE", reviewAccess(commandCheck("", program), sandbox{}), "")
	wantProblem(t, "root without CAP_DAC_OVERRIDE", reviewAccess(commandCheck("", program), noOverride),
		"permissions of "+program+", which apply to root too")

	must.Do(t, os.Symlink("/root", link))
	noHome := sandbox{protectHome: true, visible: []string{dir}}
	wantProblem(t, "symbolic link", reviewAccess(commandCheck("", link), noHome),
		"the symbolic link "+link+" uses /root")
	wantProblem(t, "hidden program", reviewAccess(commandCheck("", "/root"), noHome), "ProtectHome=no")
	wantProblem(t, "private /tmp", reviewAccess(commandCheck("", "/tmp"), sandbox{privateTmp: true}), "PrivateTmp=no")
	wantProblem(t, "bind mount",
		reviewAccess(commandCheck("", program), sandbox{privateTmp: true, visible: []string{dir}}), "")
}
