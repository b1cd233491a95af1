// Package fileperm finds the users and groups that can replace a file, by writing to it or by
// changing a directory or symbolic link on its path.
package fileperm

import (
	"io/fs"
	"os"
	"slices"
	"sync"
	"syscall"
)

// A Kind is the permission that lets a Writer change a path.
type Kind uint8

// The kinds of Writer.
const (
	Owner     Kind = iota + 1 // the owner of a file or directory, who can change its mode
	LinkOwner                 // the owner of a symbolic link in a shared sticky directory
	Group                     // the write bit of the owning group, without an ACL
	Everyone                  // the write bit of all other users
	ACLUser                   // a user that the ACL names
	ACLGroup                  // a group that the ACL names, or the owning group of a file with an ACL
)

// A Writer is an untrusted user or group that can replace a file.
type Writer struct {
	Kind Kind
	Name string // of the user or group, or its ID if it has no name; empty for Everyone
	Path string // the file itself, or a directory or symbolic link on its path
}

// A Checker examines files. It caches the host's accounts and mounts, so use a new one for each review.
type Checker struct {
	trustedUID uint32
	accounts   func() accounts
	mounts     func() mountViews
}

// NewChecker returns a Checker that trusts root, the group root and one more user.
func NewChecker(trustedUID uint32) *Checker {
	root := os.DirFS("/")
	return &Checker{
		trustedUID: trustedUID,
		accounts:   sync.OnceValue(func() accounts { return loadAccounts(root) }),
		mounts:     sync.OnceValue(func() mountViews { return loadMountViews(root) }),
	}
}

// Writers returns who can replace the named regular file, beginning at the file and ending at the
// root directory. It also returns the file's path without symbolic links. Both are empty if this
// process cannot reach the file. Writers blocks for as long as a file system on the path does.
func (c *Checker) Writers(name string) (writers []Writer, resolved string) {
	steps, ok := resolve(name)
	if !ok {
		return nil, ""
	}
	file := steps[len(steps)-1].entry
	if found := c.writersOf(file); len(found) > 0 && !c.isReadOnly(file) {
		writers = found
	}
	for _, s := range slices.Backward(steps) {
		for _, w := range c.replacersOf(s) {
			if !slices.Contains(writers, w) {
				writers = append(writers, w)
			}
		}
	}
	return writers, file.path
}

// replacersOf returns who can put something else in the place of a directory entry.
func (c *Checker) replacersOf(s step) []Writer {
	found := c.writersOf(s.dir)
	// A read-only entry in a writable directory is a mount point, which cannot be renamed.
	if len(found) == 0 || c.isReadOnly(s.dir) || c.isReadOnly(s.entry) {
		return nil
	}
	if s.dir.mode&fs.ModeSticky == 0 {
		return found
	}
	// In a sticky directory, only its owner and the owner of an entry can rename that entry. The
	// owner of anything but a link is reported with the permissions of the entry itself.
	found = slices.DeleteFunc(found, func(w Writer) bool { return w.Kind != Owner })
	if s.entry.isLink() && !c.trustsUser(s.entry.uid) {
		found = append(found, Writer{LinkOwner, c.accounts().userName(s.entry.uid), s.entry.path})
	}
	return found
}

// writersOf returns who can write to a file, or change the entries of a directory.
func (c *Checker) writersOf(n node) (found []Writer) {
	if !c.trustsUser(n.uid) {
		found = append(found, Writer{Owner, c.accounts().userName(n.uid), n.path})
	}
	for _, g := range writeGrants(n) {
		switch {
		case g.kind == Everyone:
			found = append(found, Writer{Everyone, "", n.path})
		case g.kind == ACLUser && !c.trustsUser(g.id):
			found = append(found, Writer{ACLUser, c.accounts().userName(g.id), n.path})
		case g.kind != ACLUser && !c.trustsGroup(g.id):
			found = append(found, Writer{g.kind, c.accounts().groupName(g.id), n.path})
		}
	}
	return found
}

func (c *Checker) trustsUser(uid uint32) bool {
	return uid == 0 || uid == c.trustedUID || c.accounts().isUnmapped(uid)
}

// trustsGroup reports whether a group's write permission is harmless. Older Debian installations let
// the group staff write to /usr/local, but that group has no members unless somebody adds one.
func (c *Checker) trustsGroup(gid uint32) bool {
	return gid == 0 || c.accounts().isUnmapped(gid) || c.accounts().hasOnlyMembers(gid, c.trustsUser)
}

// isReadOnly reports whether n is on a read-only mount. A sandbox such as systemd's ProtectSystem does
// not count, because it restricts only this process and not the other users of the host.
func (c *Checker) isReadOnly(n node) bool {
	if n.isLink() {
		return false // statfs would follow it, and a link is on the mount of its directory
	}
	var stat syscall.Statfs_t
	if err := syscall.Statfs(n.path, &stat); err != nil || stat.Flags&syscall.MS_RDONLY == 0 {
		return false
	}
	return !c.mounts().isWritableOutsideSandbox(n.path)
}
