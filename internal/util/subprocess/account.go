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

	"github.com/quorate/quorate/internal/util/redact"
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
		if _, parseErr := strconv.ParseUint(name, 10, 32); parseErr == nil {
			u, err = user.LookupId(name)
		}
	}
	if err != nil {
		return account{}, fmt.Errorf("user %q: %w; create the user on this node, or configure another", name, err)
	}
	uid, err := strconv.ParseUint(u.Uid, 10, 32)
	if err != nil {
		return account{}, fmt.Errorf("user %q: invalid UID %q: %w", name, u.Uid, err)
	}
	gid, err := strconv.ParseUint(u.Gid, 10, 32)
	if err != nil {
		return account{}, fmt.Errorf("user %q: invalid GID %q: %w", name, u.Gid, err)
	}
	c := &syscall.Credential{Uid: uint32(uid), Gid: uint32(gid)}
	groups, err := u.GroupIds()
	if err != nil {
		return account{}, fmt.Errorf("user %q: list groups: %w", name, err)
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
		advice = "it is not in the daemon's PATH; install it on this node, or use an absolute path"
	case errors.Is(err, fs.ErrNotExist) && fileExists(j.Argv[0]):
		advice = "the file exists, but its interpreter (the #! line) or dynamic loader does not; install that"
	case errors.Is(err, fs.ErrNotExist) && redact.Program(j.Argv[0]) != j.Argv[0]:
		advice = "it does not exist on this node; if the path includes arguments, make each of them a separate list item"
	case errors.Is(err, fs.ErrNotExist):
		advice = "it does not exist on this node; install it, or correct the path"
	case errors.Is(err, syscall.EPERM) && j.User != "":
		advice = "the daemon cannot switch users; run it as root with CAP_SETUID and CAP_SETGID, or omit user"
	case errors.Is(err, fs.ErrPermission):
		advice = "it cannot be executed" + as +
			"; run chmod +x, and check the permissions of its directories and the mount options"
	case errors.Is(err, syscall.ENOEXEC):
		advice = "it is neither a binary for this machine nor a script; install it again"
	case errors.Is(err, exec.ErrDot):
		advice = "use an absolute path"
	}
	cause := err // use the innermost error, because the outer ones repeat the path
	for inner := err; inner != nil; inner = errors.Unwrap(inner) {
		cause = inner
	}
	name := strings.ToValidUTF8(redact.Program(j.Argv[0]), "?")
	if advice == "" {
		return fmt.Errorf("cannot run %s: %w", name, cause)
	}
	return fmt.Errorf("cannot run %s: %w: %s", name, cause, advice)
}

func fileExists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}
