package fileperm

import (
	"encoding/binary"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"
	"testing/fstest"

	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/tests/testutil/must"
)

var testAccounts = fstest.MapFS{
	"etc/passwd": {Data: []byte("root:x:0:0::/:\ndeploy:x:1000:1000::/:\nvip:x:900:900::/:\n")},
	"etc/group":  {Data: []byte("root:x:0:deploy\nstaff:x:50:\ndev:x:60:vip,deploy\nvip:x:900:\ndeploy:x:1000:\n")},
}

// newTree returns a Checker for a daemon of the user vip, and a directory of root with the file a/b/f.
func newTree(t *testing.T) (*Checker, string) {
	t.Helper()
	if os.Geteuid() != 0 {
		t.Skip("needs root")
	}
	dir := must.Get(filepath.EvalSymlinks(t.TempDir()))(t)
	runShell(t, dir, "chmod 755 . && mkdir -p a/b c && touch a/b/f")
	c := NewChecker(900)
	c.accounts = func() accounts { return loadAccounts(testAccounts) }
	return c, dir
}

func runShell(t *testing.T, dir, script string) {
	t.Helper()
	cmd := exec.Command("sh", "-ec", "umask 022; "+script)
	cmd.Dir = dir
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%q failed with %v, want success: %s", script, err, out)
	}
}

// writersIn returns the writers of dir/name that have a path inside dir, relative to it.
func writersIn(c *Checker, dir, name string) (inside []Writer) {
	writers, _ := c.Writers(dir + "/" + name)
	for _, w := range writers {
		if relative, ok := strings.CutPrefix(w.Path, dir+"/"); ok {
			inside = append(inside, Writer{w.Kind, w.Name, relative})
		}
	}
	return inside
}

func TestWriters(t *testing.T) {
	for _, tc := range []struct {
		setup, file string
		want        []Writer
	}{
		{":", "a/b/f", nil},
		{"chown -R 900:900 a; chmod -R g+w a", "a/b/f", nil},
		{"chown 1000 a/b/f; chmod 400 a/b/f", "a/b/f", []Writer{{Owner, "deploy", "a/b/f"}}},
		{"chown 1234 a", "a/b/f", []Writer{{Owner, "1234", "a"}}},
		{"chmod o+w a/b/f a", "a/b/f", []Writer{{Everyone, "", "a/b/f"}, {Everyone, "", "a"}}},
		{"chmod 752 a", "a/b/f", nil},
		{"chmod -R g+w a", "a/b/f", nil},
		{"chgrp -R 50 a; chmod 2775 a a/b", "a/b/f", nil},
		{"chgrp 60 a/b/f", "a/b/f", nil},
		{"chgrp 60 a; chmod g+w a", "a/b/f", []Writer{{Group, "dev", "a"}}},
		{"chgrp 1000 a; chmod g+w a", "a/b/f", []Writer{{Group, "deploy", "a"}}},
		{"chgrp 7777 a; chmod g+w a", "a/b/f", []Writer{{Group, "7777", "a"}}},
		{"chmod 1777 a a/b", "a/b/f", nil},
		{"chmod 1777 a; chown 1000 a", "a/b/f", []Writer{{Owner, "deploy", "a"}}},
		{"chmod 1777 a; chown 1000 a/b", "a/b/f", []Writer{{Owner, "deploy", "a/b"}}},
		{"ln -s ../a/b/f c/l; chown -h 1000 c/l", "c/l", nil},
		{"ln -s ../a/b/f c/l; chown -h 1000 c/l; chmod 1777 c", "c/l", []Writer{{LinkOwner, "deploy", "c/l"}}},
		{"ln -s ../a/b/f c/l; ln -s $PWD/c/l l; chown 1000 c", "l", []Writer{{Owner, "deploy", "c"}}},
		{"ln -s ../a/b c/l; chown 1000 a", "c/l/../b/f", []Writer{{Owner, "deploy", "a"}}},
		{"chown 1000 c; ln -s l c/l", "c/l", nil},
		{"chown 1000 c", "c/missing", nil},
		{"mkfifo -m 666 c/pipe", "c/pipe", nil},
	} {
		c, dir := newTree(t)
		runShell(t, dir, tc.setup)
		if got := writersIn(c, dir, tc.file); !slices.Equal(got, tc.want) {
			t.Errorf("after %q, Writers(%s) = %v, want %v", tc.setup, tc.file, got, tc.want)
		}
	}
}

func TestACL(t *testing.T) {
	const tagOwner, tagMask, tagOther = 0x01, 0x10, 0x20
	type entry struct {
		Tag, Perm uint16
		ID        uint32
	}
	for name, tc := range map[string]struct {
		entries []entry
		want    []Writer
	}{
		"user": {[]entry{{tagUser, 6, 1000}, {tagOwningGroup, 4, 0}, {tagMask, 6, 0}},
			[]Writer{{ACLUser, "deploy", "a/b/f"}}},
		"group": {[]entry{{tagOwningGroup, 4, 0}, {tagGroup, 6, 1000}, {tagMask, 6, 0}},
			[]Writer{{ACLGroup, "deploy", "a/b/f"}}},
		"owning group": {[]entry{{tagOwningGroup, 6, 0}, {tagGroup, 4, 1000}, {tagMask, 6, 0}},
			[]Writer{{ACLGroup, "dev", "a/b/f"}}},
		"masked":       {[]entry{{tagUser, 6, 1000}, {tagOwningGroup, 6, 0}, {tagMask, 4, 0}}, nil},
		"trusted user": {[]entry{{tagUser, 6, 900}, {tagOwningGroup, 4, 0}, {tagMask, 6, 0}}, nil},
	} {
		c, dir := newTree(t)
		runShell(t, dir, "chgrp 60 a/b/f")
		entries := slices.Concat([]entry{{tagOwner, 6, 0}}, tc.entries, []entry{{tagOther, 4, 0}})
		acl := must.Get(binary.Append([]byte{2, 0, 0, 0}, binary.LittleEndian, entries))(t)
		err := unix.Setxattr(dir+"/a/b/f", aclAttribute, acl, 0)
		if errors.Is(err, unix.ENOTSUP) {
			t.Skip("the file system has no ACLs")
		}
		must.Do(t, err)
		if got := writersIn(c, dir, "a/b/f"); !slices.Equal(got, tc.want) {
			t.Errorf("Writers() with the ACL %q = %v, want %v", name, got, tc.want)
		}
	}
}

func TestReadOnlyMount(t *testing.T) {
	c, dir := newTree(t)
	runShell(t, dir, "chown -R 1000 a; mkdir c/m; chmod 777 c; ln -s m/b/f c/l")
	runtime.LockOSThread() // the thread ends with the test, and so does its mount namespace
	if err := unix.Unshare(unix.CLONE_NEWNS); err != nil {
		t.Skipf("needs a mount namespace: %v", err)
	}
	must.Do(t, unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, ""))
	must.Do(t, unix.Mount(dir+"/a", dir+"/c/m", "", unix.MS_BIND, ""))
	defer func() { must.Do(t, unix.Unmount(dir+"/c/m", 0)) }()
	must.Do(t, unix.Mount("", dir+"/c/m", "", unix.MS_REMOUNT|unix.MS_BIND|unix.MS_RDONLY, ""))
	c.mounts = func() mountViews { return mountViews{} }
	for file, want := range map[string][]Writer{"c/m/b/f": nil, "c/l": {{Everyone, "", "c"}}} {
		if got := writersIn(c, dir, file); !slices.Equal(got, want) {
			t.Errorf("Writers(%s) with c/m mounted read-only = %v, want %v", file, got, want)
		}
	}
}

func TestIsWritableOutsideSandbox(t *testing.T) {
	const (
		hostRoot      = "1 0 8:1 / / rw - ext4 /dev/sda1 rw,errors=remount-ro\n"
		containerRoot = "1 0 0:40 / / rw - overlay overlay rw\n"
		protected     = `2 1 8:1 /my\040etc /my\040etc ro shared:1 - ext4 /dev/sda1 rw` + "\n"
		fromHome      = `2 1 8:1 /home/deploy /my\040etc ro - ext4 /dev/sda1 rw` + "\n"
	)
	for name, tc := range map[string]struct {
		own, init string
		want      bool
	}{
		"systemd sandbox":                {hostRoot + protected, hostRoot, true},
		"read-only on the host too":      {hostRoot + protected, hostRoot + protected, false},
		"mount of another directory":     {hostRoot + fromHome, hostRoot, false},
		"container":                      {containerRoot + protected, containerRoot + protected, false},
		"container with the host's PIDs": {containerRoot + protected, hostRoot, false},
		"process 1 is hidden":            {hostRoot + protected, "", false},
	} {
		views := loadMountViews(fstest.MapFS{
			"proc/self/mountinfo": {Data: []byte(tc.own)},
			"proc/1/mountinfo":    {Data: []byte(tc.init)},
		})
		if got := views.isWritableOutsideSandbox("/my etc/f"); got != tc.want {
			t.Errorf("%s: isWritableOutsideSandbox() = %t, want %t", name, got, tc.want)
		}
	}
}

func TestUnmappedOwner(t *testing.T) {
	for uidMap, want := range map[string]bool{"  0  0 4294967295\n": false, "0 1000 1\n": true} {
		a := loadAccounts(fstest.MapFS{"proc/self/uid_map": {Data: []byte(uidMap)}})
		if got := a.isUnmapped(overflowID); got != want {
			t.Errorf("isUnmapped(%d) with the map %q = %t, want %t", overflowID, uidMap, got, want)
		}
	}
}
