package installed

// A remedy identifies the fix for a warning.
type remedy uint8

const (
	_ remedy = iota
	fixLeaveHome
	fixLeaveTmp
	fixTestService
	fixOwnService
	fixSMTP
	fixWritePath
	fixMountUnit
	fixRunAsRoot
	fixRemoveCommand
	fixReplaceStop
	fixExitStatus
	fixNoShell
	fixPermissions
)

const (
	hintMove     = "move it to a directory such as /usr/local/bin, /etc/quorate or /run, or set "
	hintEditUnit = " with `systemctl edit quorate`"
)

var hints = map[remedy]string{
	fixLeaveHome:   hintMove + protectHome + "=no" + hintEditUnit,
	fixLeaveTmp:    hintMove + privateTmp + "=no" + hintEditUnit,
	fixTestService: "test the service behind the VIP instead, or remove the health check",
	fixOwnService:  "do this in a separate service, and start it with `systemctl start`",
	fixSMTP: "send the message over SMTP instead, for example with curl; see " +
		"docs/hooks.md#email-notifications",
	fixWritePath:     "write to /run or /var instead, or add the path to ReadWritePaths" + hintEditUnit,
	fixMountUnit:     "use a systemd mount unit, and start or stop it with systemctl",
	fixRunAsRoot:     "remove user, so that the health check runs as root",
	fixRemoveCommand: "remove that command, unless keepalived still runs as a load balancer",
	fixReplaceStop:   "replace that command with `exit 1`",
	fixExitStatus: "make it exit with a nonzero status when the service is down, " +
		"or use an http, tcp or process health check",
	fixNoShell:     "run pgrep without a shell, or use a process health check",
	fixPermissions: "change its owner or mode, or move the program to /usr/local/bin",
}
