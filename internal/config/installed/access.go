package installed

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/unitfile"
	"github.com/quorate/quorate/internal/util/setpriv"
)

// A HostReview holds the problems of the health checks and hooks on this host, by certainty.
type HostReview struct {
	Unusable   []config.Problem // a program, user or CA file is missing or cannot be used
	Unverified []config.Problem // this process may not inspect a program that its user may be able to run
	Suspect    []config.Problem // the results of Review, a missing #! line or account, and hooks that can deadlock
}

// ReviewOnHost combines Missing with Review for this host's scripts and systemd unit. It also follows
// symbolic links, and checks that each program can be executed, and that its user is permitted to.
// h.Root must be the root directory of this process.
func (h Host) ReviewOnHost(doc fsm.Document) HostReview {
	root := h.Root
	out := HostReview{Suspect: h.Review(doc)}
	unverified := unverifiableKeys(doc)
	for _, p := range Missing(doc) {
		if unverified[p.Path] {
			p.Hint = "check that the command's user can run it, or run `quorate check` as root"
			out.Unverified = append(out.Unverified, p)
		} else {
			out.Unusable = append(out.Unusable, p)
		}
	}
	unusable, inShell := reviewExecutables(root, doc)
	daemon := unitfile.Load(root, unitfile.Daemon)
	out.Unusable = slices.Concat(out.Unusable, reviewAccess(doc, sandboxOf(daemon)), unusable)
	out.Suspect = slices.Concat(out.Suspect, inShell, reviewAccounts(doc), reviewOrdering(root, doc, daemon))
	return out
}

// unverifiableKeys returns the keys of the commands that run as another user, and whose program this
// process may not inspect. In a sandbox, the daemon cannot enter a private directory of that user.
func unverifiableKeys(doc fsm.Document) map[string]bool {
	out := map[string]bool{}
	for _, c := range invocationsOf(doc) {
		if isRoot(c.User) && os.Geteuid() == 0 {
			continue
		}
		_, err := os.Stat(c.argv[0])
		out[c.key] = errors.Is(err, fs.ErrPermission)
	}
	return out
}

// reviewAccounts warns once about each user and group of a wrapped command that the local files lack.
// That is not certain to be a fault, because setpriv also finds the accounts of a directory service.
func reviewAccounts(doc fsm.Document) (p problemList) {
	const hint = "create it, or use another one; ignore this if it comes from a directory service such as LDAP"
	seen := map[setpriv.Account]bool{}
	for _, action := range doc.Actions() {
		c, _ := action.Does.(fsm.CommandCheck)
		for _, a := range accountsIn(c.Argv) {
			if seen[a] || strings.Contains(a.User+a.Group, "$") { // a shell expands that
				continue
			}
			seen[a] = true
			if _, err := lookupUser(a.User); err != nil {
				p.add(action.Path, "no such user on this host, so the command fails", a.User, hint)
			}
			if _, err := user.LookupGroup(a.Group); err != nil && a.Group != "" {
				p.add(action.Path, "no such group on this host, so the command fails", a.Group, hint)
			}
		}
	}
	return p
}

func isRoot(user string) bool { return user == "" || user == "root" || user == "0" }

// reviewAccess reports the programs that exist, but that the daemon cannot start because of their
// permissions or its sandbox.
func reviewAccess(doc fsm.Document, s sandbox) []config.Problem {
	var p problemList
	for _, c := range invocationsOf(doc) {
		program, err := filepath.EvalSymlinks(c.argv[0])
		if err != nil {
			continue // Missing reports it
		}
		r := reviewer{problems: &p, key: c.key}
		r.checkVisible(s, "the command", c.argv[0])
		r.checkVisible(s, "the symbolic link "+c.argv[0], program)
		if len(r.advised) == 0 {
			r.checkPermissions(s, program, c.Account)
		}
	}
	return p
}

// checkVisible warns if the sandbox hides a program that subject uses.
func (r *reviewer) checkVisible(s sandbox, subject, program string) {
	setting := s.hiddenBy(program)
	if setting == "" {
		return
	}
	fix := fixLeaveHome
	if setting == privateTmp {
		fix = fixLeaveTmp
	}
	r.warn(fmt.Sprintf("%s uses %s, which the daemon cannot see because of %s in its systemd sandbox",
		subject, program, setting), fix)
}

// checkPermissions warns if file modes keep the user from executing the program.
func (r *reviewer) checkPermissions(s sandbox, program string, account setpriv.Account) {
	u, err := lookupUser(cmp.Or(account.User, "0"))
	if err != nil || u.Uid == "0" && !s.noDACOverride {
		return
	}
	if info, err := os.Stat(program); err != nil || info.Mode().Perm()&0o111 == 0 {
		return // Missing reports it
	}
	groups := []string{u.Gid}
	if account.Group != "" {
		g, err := user.LookupGroup(account.Group)
		if err != nil {
			return // reviewAccounts reports it
		}
		groups = []string{g.Gid}
	}
	if account.AllGroups {
		more, _ := u.GroupIds() // on an error, only the primary group is known
		groups = append(groups, more...)
	}
	for name := program; name != "/"; name = filepath.Dir(name) {
		if canExecute(name, u.Uid, groups) {
			continue
		}
		text := fmt.Sprintf("user %s cannot run %s because of the permissions of %s", u.Username, program, name)
		if u.Uid == "0" {
			text += ", which apply to root too in the daemon's systemd sandbox"
		}
		r.warn(text, fixPermissions)
		return
	}
}

// canExecute reports whether the user may execute a file or search a directory. It returns true if
// that cannot be told from the mode bits, because the file is inaccessible or has an ACL.
func canExecute(name, uid string, groups []string) bool {
	info, err := os.Stat(name)
	if err != nil {
		return true
	}
	if _, err := unix.Getxattr(name, "system.posix_acl_access", nil); err == nil {
		return true
	}
	stat := info.Sys().(*syscall.Stat_t)
	mode := info.Mode().Perm()
	switch {
	case fmt.Sprint(stat.Uid) == uid:
		return mode&0o100 != 0
	case slices.Contains(groups, fmt.Sprint(stat.Gid)):
		return mode&0o010 != 0
	}
	return mode&0o001 != 0
}

// lookupUser finds a user by name or, failing that, by UID.
func lookupUser(name string) (*user.User, error) {
	u, err := user.Lookup(name)
	if _, parseErr := strconv.ParseUint(name, 10, 32); err != nil && parseErr == nil {
		return user.LookupId(name)
	}
	return u, err
}
