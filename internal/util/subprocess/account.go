package subprocess

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"os/user"
	"strconv"
	"strings"
	"syscall"
)

// An account is the user that a program runs as.
type account struct {
	name, home string
	credential *syscall.Credential
}

// lookupAccount finds an account by user name or numeric user ID.
func lookupAccount(name string) (account, error) {
	u, err := user.Lookup(name)
	if err != nil {
		if _, number := strconv.ParseUint(name, 10, 32); number == nil {
			u, err = user.LookupId(name)
		}
	}
	if err != nil {
		return account{}, fmt.Errorf("user %q: %w; create it on this node, or name another", name, err)
	}
	uid, err := strconv.ParseUint(u.Uid, 10, 32)
	if err != nil {
		return account{}, fmt.Errorf("user %q: its number %q: %w", name, u.Uid, err)
	}
	gid, err := strconv.ParseUint(u.Gid, 10, 32)
	if err != nil {
		return account{}, fmt.Errorf("user %q: its group's number %q: %w", name, u.Gid, err)
	}
	c := &syscall.Credential{Uid: uint32(uid), Gid: uint32(gid)}
	groups, err := u.GroupIds()
	if err != nil {
		return account{}, fmt.Errorf("user %q: its groups: %w", name, err)
	}
	for _, g := range groups {
		if n, err := strconv.ParseUint(g, 10, 32); err == nil {
			c.Groups = append(c.Groups, uint32(n))
		}
	}
	return account{name: u.Username, home: u.HomeDir, credential: c}, nil
}

// startError wraps an error from starting a program with advice on how to fix it.
func startError(j Job, err error) error {
	as := ""
	if j.User != "" {
		as = " by user " + j.User
	}
	advice := ""
	switch {
	case errors.Is(err, exec.ErrNotFound):
		advice = "it is not in the daemon's PATH; install it on this node, or write its whole path"
	case errors.Is(err, fs.ErrNotExist) && fileExists(j.Argv[0]):
		advice = "it is there, but the interpreter that its first line names, or its loader, is not; install that"
	case errors.Is(err, fs.ErrNotExist):
		advice = "it is not on this node; install it, or write another path"
	case errors.Is(err, syscall.EPERM) && j.User != "":
		advice = "the daemon may not change to another user; run it as root with CAP_SETUID and CAP_SETGID, or leave user out"
	case errors.Is(err, fs.ErrPermission):
		advice = "it cannot be executed" + as + "; chmod +x it, and see to its directories and mount options"
	case errors.Is(err, syscall.ENOEXEC):
		advice = "it is neither a binary for this machine nor a script; begin a script with #!/bin/sh"
	case errors.Is(err, exec.ErrDot):
		advice = "write its whole path"
	}
	cause := err // use the innermost error, because the outer ones repeat the path
	for inner := err; inner != nil; inner = errors.Unwrap(inner) {
		cause = inner
	}
	name := strings.ToValidUTF8(j.Argv[0], "?")
	if advice == "" {
		return fmt.Errorf("cannot run %s: %w", name, cause)
	}
	return fmt.Errorf("cannot run %s: %w: %s", name, cause, advice)
}

func fileExists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}
