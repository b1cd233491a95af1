package installed

import (
	"io/fs"
	"syscall"
	"testing"
	"testing/fstest"

	"github.com/quorate/quorate/fsm"
)

func TestReviewMail(t *testing.T) {
	const hangs = "which can hang or lose the message"
	hook := func(argv ...string) fsm.Document { return fsm.Document{Hooks: fsm.Hooks{Active: argv}} }
	script := func(text string) fstest.MapFS { return fstest.MapFS{"opt/h": {Data: []byte("#!" + text + "\n")}} }
	for text, want := range map[string]string{
		"/bin/sh\necho up | mail -s quorate ops":             "hooks.active: /opt/h (line 2) runs mail, " + hangs,
		"/bin/sh\ncat /run/message|/usr/sbin/sendmail":       "runs sendmail",
		"/bin/sh\nif true; then LANG=C timeout 5 mailx a":    "runs mailx",
		"/bin/sh\nM=/usr/bin/mutt\n$M ops":                   "runs mutt",
		"/usr/bin/perl\n$program = '/usr/lib/sendmail';":     "runs sendmail",
		"/usr/bin/python3\nmail = smtplib.SMTP('localhost')": "",
		"/bin/sh\nmailx -S smtp=relay.example.com ops":       "",
		"/bin/sh\nsystemctl start sendmail":                  "",
		"/bin/sh\npgrep -f /usr/sbin/sendmail":               "",
		"/bin/sh\nspool=/var/mail; echo ${mail} no mail":     "",
		"/bin/sh\nsystemd-run mail ops":                      "",
	} {
		wantProblem(t, text, Review(script(text), hook("/opt/h"), PackagedSandbox()), want)
	}

	root := script("/bin/sh\nmail ops")
	wantProblem(t, "command", Review(root, hook("/usr/bin/mail", "ops"), PackagedSandbox()), hangs)
	wantProblem(t, "systemd-run", Review(root, hook("/usr/bin/systemd-run", "/opt/h"), PackagedSandbox()), "")
	wantProblem(t, "without NoNewPrivileges", Review(root, hook("/opt/h"), Sandbox{NoDACOverride: true}), "")
	wantProblem(t, "with CAP_DAC_OVERRIDE", Review(root, hook("/opt/h"), Sandbox{NoNewPrivileges: true}), "")
	root["usr/bin/msmtp"] = &fstest.MapFile{}
	root["usr/sbin/sendmail"] = &fstest.MapFile{Mode: fs.ModeSymlink, Data: []byte("../bin/msmtp")}
	wantProblem(t, "msmtp", Review(root, hook("/opt/h"), PackagedSandbox()), "")
}

func TestReviewSetID(t *testing.T) {
	root := fstest.MapFS{
		"usr/bin/crontab": {Mode: fs.ModeSetgid, Sys: &syscall.Stat_t{Gid: 101}},
		"usr/bin/at":      {Mode: fs.ModeSetuid, Sys: &syscall.Stat_t{Uid: 1}},
		"usr/bin/sudo":    {Mode: fs.ModeSetuid, Sys: &syscall.Stat_t{}},
		"opt/check_icmp":  {Mode: fs.ModeSetuid, Sys: &syscall.Stat_t{}},
		"var/local":       {Mode: fs.ModeSetgid | fs.ModeDir, Sys: &syscall.Stat_t{Gid: 50}},
	}
	for _, tt := range []struct{ user, command, want string }{
		{"", "crontab -l", "the setgid program crontab"},
		{"", "echo date | at now", "the setuid program at"},
		{"", "/opt/check_icmp gateway", ""},
		{"nagios", "/opt/check_icmp gateway", "the setuid program check_icmp"},
		{"nagios", "sudo pidof nginx", "runs sudo as user nagios"},
		{"", "test -x /usr/bin/crontab", ""},
		{"", "/var/local", ""},
	} {
		got := Review(root, commandCheck(tt.user, "/bin/sh", "-c", tt.command), PackagedSandbox())
		wantProblem(t, tt.command, got, tt.want)
	}
}
