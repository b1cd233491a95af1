package installed

import (
	"strings"
	"testing"
	"testing/fstest"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/unitfile"
)

func TestReviewOrdering(t *testing.T) {
	const dropIn = "etc/systemd/system/quorate.service.d/order.conf"
	root := fstest.MapFS{
		"run/systemd/system/quorate.service": {Data: []byte("[Unit]\nAfter=network-online.target\n")},

		dropIn:       {Data: []byte("[Unit]\r\n#After=db.service\r\nAfter = srv.mount \\\r\n app.service\r\n")},
		"opt/notify": {Data: []byte("#!/bin/sh\nsystemctl stop db; systemctl -q reload 'app' >/dev/null\n")},
		"opt/other":  {Data: []byte("#!/bin/sh\n# systemctl stop app\nsystemctl stop db && logger 'systemctl stop app'\nsystemctl start app\n")},
	}
	review := func(doc fsm.Document) []config.Problem {
		return reviewOrdering(root, doc, unitfile.Load(root, unitfile.Daemon))
	}
	group := func(h fsm.Hooks) fsm.Document { return fsm.Document{Groups: []fsm.Group{{Name: "web", Hooks: h}}} }
	for command, want := range map[string]string{
		"/usr/bin/systemctl stop app":            "vips.web.hooks.backup: the command waits for systemctl",
		"/usr/bin/systemctl stop db app.service": "After=app.service",
		"/usr/bin/env systemctl stop srv.mount":  "After=srv.mount",
		"/usr/bin/systemctl start app":           "After=app.service",
		"/usr/sbin/service app reload":           "After=app.service",
		"/etc/init.d/app stop":                   "After=app.service",
		"/opt/notify":                            "/opt/notify (line 2)",

		"/usr/bin/systemctl stop --job-mode=ignore-dependencies app": "",
		"/usr/bin/systemctl --no-block stop app":                     "",
		"/usr/bin/systemctl is-active app":                           "",
		"/usr/bin/systemctl stop db":                                 "",
		"/usr/bin/systemctl stop":                                    "",
		"/opt/other":                                                 "",
	} {
		wantProblem(t, command, review(group(fsm.Hooks{Backup: strings.Fields(command)})), want)
	}
	stop := []string{"/usr/bin/systemctl", "stop", "app"}
	wantProblem(t, "cluster-wide hook", review(fsm.Document{Hooks: fsm.Hooks{Fault: stop}}), "hooks.fault")
	wantProblem(t, "stop hook", review(group(fsm.Hooks{Stop: stop})), "hooks.stop")
	wantProblem(t, "active hook", review(group(fsm.Hooks{Active: stop})), "")
	delete(root, dropIn)
	wantProblem(t, "no ordering", review(group(fsm.Hooks{Backup: stop})), "")
}
