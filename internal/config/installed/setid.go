package installed

import (
	"fmt"
	"io/fs"
	"path"
	"regexp"
	"slices"
	"strings"
	"syscall"

	"github.com/quorate/quorate/fsm"
)

// This file warns about setuid and setgid programs, which run without their privileges under
// NoNewPrivileges. The mail commands depend on one: Postfix's postdrop, for example, then cannot
// write to its queue, and retries until the hook is killed.

var (
	// programDirs is the PATH of a systemd service.
	programDirs = []string{"/usr/local/sbin", "/usr/local/bin", "/usr/sbin", "/usr/bin", "/sbin", "/bin"}
	// mailCommands lists the programs that submit a message to the local mail server's queue.
	mailCommands = []string{"mail", "mailx", "Mail", "bsd-mailx", "s-nail", "mutt", "neomutt", "sendmail", "postdrop"}
	// smtpClients lists replacements for sendmail that have no queue, and so need no privileges.
	smtpClients = []string{"msmtp", "ssmtp"}

	// smtpOption matches the options that make mailx or mutt connect to an SMTP server.
	smtpOption = regexp.MustCompile(`\b(?:smtp|smtp_url|mta)=`)
	// assignedProgram matches the path of a program in an assignment, such as MAIL=/usr/bin/mail.
	assignedProgram = regexp.MustCompile(`=\s*["']?((?:/[\w.-]+)*/(?:s?bin|lib)/[\w.-]+)`)
	// commandStart matches the characters after which a shell expects a command.
	commandStart = regexp.MustCompile("[;&|(`]")
	// commandPrefix matches a word that can precede a program: a keyword, a wrapper, an option, a
	// duration or an assignment.
	commandPrefix = regexp.MustCompile(`^(?:[!{]|if|then|elif|else|while|until|do|exec|` +
		`(?:/\S*/)?(?:env|nice|nohup|setsid|timeout)|-\S+|\d+[sm]?|\w+=\S*)$`)
)

func isRoot(user string) bool { return user == "" || user == "root" || user == "0" }

// checkSetID warns if s, which is part of c, runs a mail command or a setuid or setgid program.
func (r *reviewer) checkSetID(s source, c fsm.CommandCheck) {
	bypassesPermissions := isRoot(c.User) && !r.sandbox.NoDACOverride
	leavesSandbox := len(c.Argv) > 0 && path.Base(c.Argv[0]) == "systemd-run"
	if !r.sandbox.NoNewPrivileges || bypassesPermissions || leavesSandbox {
		return
	}
	const cause = "because of NoNewPrivileges in the daemon's systemd sandbox"
	for _, l := range s.lines {
		for _, program := range s.programs(l) {
			name := path.Base(program)
			switch {
			case name == "sudo": // checkPrivileges reports it
			case slices.Contains(mailCommands, name):
				if !smtpOption.MatchString(l.text) && !sendmailIsSMTPClient(r.root) {
					r.warn(fmt.Sprintf("%s runs %s, which can hang or lose the message %s",
						s.location(l), name, cause), fixSMTP)
				}
			default:
				if bit := neededBit(r.root, program, c.User); bit != "" {
					r.warn(fmt.Sprintf("%s runs the %s program %s, which does not get its privileges %s",
						s.location(l), bit, name, cause), fixOwnService)
				}
			}
		}
	}
}

// programs returns the names or paths of the programs that a line of s appears to run.
func (s source) programs(l sourceLine) (out []string) {
	for _, m := range assignedProgram.FindAllStringSubmatch(l.text, -1) {
		out = append(out, m[1])
	}
	if !s.isShell() {
		return out
	}
	for _, command := range commandStart.Split(l.text, -1) {
		for word := range strings.FieldsSeq(command) {
			if !commandPrefix.MatchString(word) {
				out = append(out, word)
				break
			}
		}
	}
	return out
}

// findProgram returns the name in root of a program, which is a path or a name in programDirs.
func findProgram(root fs.FS, program string) (name string, info fs.FileInfo, ok bool) {
	dirs := programDirs
	if path.IsAbs(program) {
		dirs = []string{"/"}
	}
	for _, dir := range dirs {
		name := strings.TrimPrefix(path.Join(dir, program), "/")
		if info, err := fs.Stat(root, name); err == nil && info.Mode().IsRegular() {
			return name, info, true
		}
	}
	return "", nil, false
}

// sendmailIsSMTPClient reports whether sendmail is a symbolic link to one of smtpClients.
func sendmailIsSMTPClient(root fs.FS) bool {
	name, _, ok := findProgram(root, "sendmail")
	if !ok {
		return false
	}
	target, err := fs.ReadLink(root, name)
	return err == nil && slices.Contains(smtpClients, path.Base(target))
}

// neededBit returns "setuid" or "setgid" if that bit of the program would give the user another
// identity, and "" otherwise.
func neededBit(root fs.FS, program, user string) string {
	_, info, ok := findProgram(root, program)
	if !ok {
		return ""
	}
	stat, ok := info.Sys().(*syscall.Stat_t)
	if !ok {
		return ""
	}
	switch {
	case info.Mode()&fs.ModeSetuid != 0 && (stat.Uid != 0 || !isRoot(user)):
		return "setuid"
	case info.Mode()&fs.ModeSetgid != 0 && (stat.Gid != 0 || !isRoot(user)):
		return "setgid"
	}
	return ""
}
