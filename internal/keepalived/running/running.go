// Package running finds the keepalived that runs on this host. It only reads /proc and the
// configuration that the process was started with.
package running

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/internal/keepalived"
)

// Addresses returns the addresses in the configuration of a running keepalived. It may hold them now or not.
func Addresses() []netip.Addr { return addressesInProc("/proc") }

func addressesInProc(proc string) (out []netip.Addr) {
	own, _ := os.Readlink(proc + "/thread-self/ns/net")
	names, _ := filepath.Glob(proc + "/[0-9]*/comm") // this fails only if the pattern is wrong
	for _, name := range names {
		dir := filepath.Dir(name)
		if comm, err := os.ReadFile(name); err != nil || string(bytes.TrimSpace(comm)) != "keepalived" {
			continue
		}
		// Only root may see the namespace. Other users assume that it is their own, since mostly there is only one.
		if net, err := os.Readlink(dir + "/ns/net"); err == nil && net != own {
			continue
		}
		line, err := os.ReadFile(dir + "/cmdline")
		if err != nil {
			continue // the process has ended
		}
		args := strings.Split(string(line), "\x00")
		root := dir + "/root" // the root directory of the process, which may be that of a container
		if _, err := os.Stat(root + "/"); err != nil {
			root = "/"
		}
		host, _ := os.Hostname() // keepalived's default for its config-id
		file := cmp.Or(flagValue(args, "-f", "--use-file"), "/etc/keepalived/keepalived.conf")
		out = append(out, keepalived.Addresses(regularFileFS(root), keepalived.Source{Path: strings.TrimPrefix(file, "/")},
			cmp.Or(flagValue(args, "-i", "--config-id"), host))...)
	}
	slices.SortFunc(out, netip.Addr.Compare)
	return slices.Compact(out) // keepalived runs as two processes, so each address was found twice
}

// option returns the value of an option on a command line. It is empty if the option is not there.
func flagValue(args []string, short, long string) string {
	for i, a := range args {
		if value, ok := strings.CutPrefix(a, long+"="); ok {
			return value
		}
		if (a == short || a == long) && i+1 < len(args) {
			return args[i+1]
		}
	}
	return ""
}

// files are the files below a directory. Any user may run a process that is called keepalived, and give it any path. So only regular
// files and directories are opened: a pipe would wait for ever, and opening a device may do something.
type regularFileFS string

// Open opens a file by its path below the directory.
func (root regularFileFS) Open(name string) (fs.File, error) {
	fd, err := unix.Open(filepath.Join(string(root), name), unix.O_PATH|unix.O_CLOEXEC, 0) // which only finds the file
	if err != nil {
		return nil, &fs.PathError{Op: "open", Path: name, Err: err}
	}
	defer unix.Close(fd)
	fdPath := fmt.Sprintf("/proc/self/fd/%d", fd)
	info, err := os.Stat(fdPath)
	if err == nil && !info.Mode().IsRegular() && !info.IsDir() {
		err = &fs.PathError{Op: "open", Path: name, Err: errors.New("is no regular file")}
	}
	if err != nil {
		return nil, err
	}
	return os.Open(fdPath)
}
