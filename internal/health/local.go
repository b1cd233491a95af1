package health

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/util/subprocess"
)

// commandProbe runs a program. The check passes if the program exits with 0.
func commandProbe(s spec, node string) probe {
	job := subprocess.Job{
		Argv: s.check.Command.Argv, User: s.check.Command.User, KillOrphans: true,
		Env: []string{"QUORATE_CHECK=" + s.check.Name, "QUORATE_NODE=" + node, "QUORATE_GROUP=" + s.groups},
	}
	return func(ctx context.Context) error { return programError(subprocess.Run(ctx, job)) }
}

// systemdProbe asks systemd through systemctl, which exists wherever systemd runs.
func systemdProbe(unit string) probe {
	job := subprocess.Job{Argv: []string{"systemctl", "is-active", "--", unit}, KillOrphans: true, Env: []string{"LC_ALL=C", "SYSTEMD_COLORS=0"}}
	return func(ctx context.Context) error {
		output, err := subprocess.Run(ctx, job)
		if state := strings.TrimSpace(output); err != nil && !errors.Is(err, subprocess.ErrKilled) && state != "" {
			return fmt.Errorf("unit %s: %s", unit, state)
		}
		return programError(output, err)
	}
}

// programError adds the last output of the program to the error, if the output explains the failure.
func programError(output string, err error) error {
	if errors.Is(err, subprocess.ErrKilled) {
		err = fmt.Errorf("it was still running and was %w", err)
	}
	return subprocess.WithOutput(err, output, maxReasonLen-100)
}

// maxComm is how many bytes of a program's name the kernel keeps (TASK_COMM_LEN without the final zero).
const maxCommLen = 15

// processProbe looks for a process by the name of its program. It first looks at the process that it found last time, and reads
// all the others only if that one is gone.
func processProbe(proc, name string) probe {
	last := ""
	return func(ctx context.Context) error {
		if last != "" && isLiveProcessNamed(filepath.Join(proc, last), name) {
			return nil
		}
		dir, err := os.Open(proc)
		if err != nil {
			return err
		}
		defer dir.Close()
		for {
			names, err := dir.Readdirnames(256)
			if errors.Is(err, io.EOF) {
				return fmt.Errorf("no process named %s runs", name)
			}
			if err != nil {
				return fmt.Errorf("read %s: %w", proc, err)
			}
			for _, pid := range names {
				if _, err := strconv.ParseUint(pid, 10, 32); err == nil && isLiveProcessNamed(filepath.Join(proc, pid), name) {
					last = pid
					return nil
				}
			}
			if ctx.Err() != nil {
				return errTimeout
			}
		}
	}
}

// isProcess reports whether the process in that directory has the name and is alive.
func isLiveProcessNamed(dir, name string) bool {
	stat, err := os.ReadFile(dir + "/stat")
	if err != nil {
		return false
	}
	// The format is “123 (comm) S …”. The name may contain anything, brackets included (proc_pid_stat(5)).
	open, end := bytes.IndexByte(stat, '('), bytes.LastIndexByte(stat, ')')
	if open < 0 || end < open || end+2 >= len(stat) {
		return false
	}
	if state := stat[end+2]; state == 'Z' || state == 'X' {
		return false // dead, but its parent has not waited for it yet
	}
	comm := string(stat[open+1 : end])
	if comm == name {
		return true
	}
	// The name in stat may be cut by the kernel or changed by the process itself. For a script, the name on the command line
	// comes after the interpreter.
	truncated := len(name) > maxCommLen && comm == name[:maxCommLen]
	command, err := os.ReadFile(dir + "/cmdline")
	if err != nil {
		return false
	}
	argv := strings.SplitN(string(command), "\x00", 3)
	return filepath.Base(argv[0]) == name || truncated && len(argv) > 1 && filepath.Base(argv[1]) == name
}

// fileProbe reads a file, and matches its beginning.
func fileProbe(c fsm.FileCheck) (probe, error) {
	match, err := compilePattern(c.Match)
	if err != nil {
		return nil, err
	}
	return func(context.Context) error {
		// Without O_NONBLOCK, opening a named pipe would wait for a writer.
		f, err := os.OpenFile(c.Path, os.O_RDONLY|unix.O_NONBLOCK, 0)
		if err != nil {
			return err
		}
		defer f.Close()
		if info, err := f.Stat(); err != nil {
			return err
		} else if mode := info.Mode(); !mode.IsRegular() {
			return fmt.Errorf("%s is %s, want a plain file", c.Path, describeFileType(mode))
		}
		b, err := io.ReadAll(io.LimitReader(f, maxReadBytes))
		if err != nil {
			return err
		}
		if match != nil && !match.Match(b) {
			return fmt.Errorf("%s does not match %q: %d bytes were read", c.Path, c.Match, len(b))
		}
		return nil
	}, nil
}

func describeFileType(mode fs.FileMode) string {
	switch {
	case mode.IsDir():
		return "a directory"
	case mode&fs.ModeNamedPipe != 0:
		return "a pipe"
	case mode&fs.ModeSocket != 0:
		return "a socket"
	}
	return "a device"
}
