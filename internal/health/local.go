package health

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/util/regularfile"
	"github.com/quorate/quorate/internal/util/subprocess"
)

// commandProbe returns a probe that runs a program and passes if it exits with status 0.
func commandProbe(s spec, node string) probe {
	job := subprocess.Job{
		Argv:        s.check.Command.Argv,
		User:        s.check.Command.User,
		KillOrphans: !s.check.Command.KeepChildren,
		Env:         []string{"QUORATE_CHECK=" + s.check.Name, "QUORATE_NODE=" + node, "QUORATE_GROUP=" + s.groups},
	}
	return func(ctx context.Context) error { return programError(subprocess.Run(ctx, job)) }
}

// systemdProbe returns a probe that passes if the unit is active. It uses systemctl, which is
// available wherever systemd runs.
func systemdProbe(unit string) probe {
	job := subprocess.Job{
		Argv:        []string{"systemctl", "is-active", "--", unit},
		KillOrphans: true,
		Env:         []string{"LC_ALL=C", "SYSTEMD_COLORS=0"},
	}
	return func(ctx context.Context) error {
		output, err := subprocess.Run(ctx, job)
		if state := strings.TrimSpace(output); err != nil && !errors.Is(err, subprocess.ErrKilled) && state != "" {
			return fmt.Errorf("unit %s: %s", unit, state)
		}
		return programError(output, err)
	}
}

// An outputError carries the end of a failed program's output, which is not part of its message.
type outputError struct {
	error
	output string
}

func (e outputError) Unwrap() error { return e.error }

// describeFailure converts the error of a probe.
func describeFailure(err error) nodestatus.Failure {
	program, _ := errors.AsType[outputError](err)
	return nodestatus.Failure{Text: subprocess.OneLine(err.Error(), maxReasonLen), Output: program.output}
}

// programError attaches the end of a failed program's output to err. It returns nil if err is nil.
func programError(output string, err error) error {
	if err == nil {
		return nil
	}
	if errors.Is(err, subprocess.ErrKilled) {
		err = fmt.Errorf("it was still running and was %w", err)
	}
	return outputError{err, subprocess.OneLine(output, maxOutputLen)}
}

// maxCommLen is the length in bytes to which the kernel truncates a process name (TASK_COMM_LEN
// minus the terminating NUL).
const maxCommLen = 15

// processProbe returns a probe that passes if a process with the given name is running. The probe
// checks the PID that it found last time first, and scans the proc directory only if that process
// is gone.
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
				return fmt.Errorf("no process named %s is running", name)
			}
			if err != nil {
				return fmt.Errorf("read %s: %w", proc, err)
			}
			for _, pid := range names {
				if _, err := strconv.ParseUint(pid, 10, 32); err == nil &&
					isLiveProcessNamed(filepath.Join(proc, pid), name) {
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

// isLiveProcessNamed reports whether the process with the /proc directory dir is alive and has the
// given name.
func isLiveProcessNamed(dir, name string) bool {
	stat, err := os.ReadFile(dir + "/stat")
	if err != nil {
		return false
	}
	// The format is "123 (comm) S ...". comm may contain any character, including parentheses
	// (proc_pid_stat(5)).
	open := bytes.IndexByte(stat, '(')
	end := bytes.LastIndexByte(stat, ')')
	if open < 0 || end < open || end+2 >= len(stat) {
		return false
	}
	if state := stat[end+2]; state == 'Z' || state == 'X' {
		return false // exited, but not yet reaped by its parent
	}
	comm := string(stat[open+1 : end])
	if comm == name {
		return true
	}
	// The kernel may have truncated comm, or the process may have changed it, so check the command
	// line too. The name of a script follows that of its interpreter.
	truncated := len(name) > maxCommLen && comm == name[:maxCommLen]
	command, err := os.ReadFile(dir + "/cmdline")
	if err != nil {
		return false
	}
	argv := strings.SplitN(string(command), "\x00", 3)
	if filepath.Base(argv[0]) == name {
		return true
	}
	return truncated && len(argv) > 1 && filepath.Base(argv[1]) == name
}

// fileProbe returns a probe that passes if a regular file is readable and its first maxReadBytes
// bytes match the pattern, if there is one.
func fileProbe(c fsm.FileCheck) (probe, error) {
	match, err := compilePattern(c.Match)
	if err != nil {
		return nil, err
	}
	return func(context.Context) error {
		f, err := regularfile.Open(c.Path)
		if err != nil {
			return err
		}
		defer f.Close()
		b, err := io.ReadAll(io.LimitReader(f, maxReadBytes))
		if err != nil {
			return err
		}
		if match != nil && !match.Match(b) {
			return fmt.Errorf("%s does not match %q (read %d bytes)", c.Path, c.Match, len(b))
		}
		return nil
	}, nil
}
