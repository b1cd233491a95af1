package subprocess

import (
	"context"
	"os"
	"os/exec"
	"os/signal"
	"strconv"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// reapRetryDelay is the delay before another attempt if orphans could not be told from programs.
const reapRetryDelay = 50 * time.Millisecond

// ReapOrphans reaps orphaned processes until ctx is done, if this is process 1. The kernel makes
// process 1 of a container the parent of every orphan, and an orphan that has exited keeps its
// process ID until it is reaped. In any other process, ReapOrphans returns at once.
//
// ReapOrphans never takes the exit status of a program that Run has started, or of a child in this
// process's own group, which is where os/exec starts a command by default. A caller must therefore
// use Run for any child that has a different process group and whose exit status matters.
func ReapOrphans(ctx context.Context) {
	if os.Getpid() != 1 {
		return
	}
	exited := make(chan os.Signal, 1)
	signal.Notify(exited, unix.SIGCHLD)
	defer signal.Stop(exited)
	for {
		var retry <-chan time.Time
		if done := children.reapOthers(listProcesses()); !done {
			retry = time.After(reapRetryDelay)
		}
		select {
		case <-ctx.Done():
			return
		case <-exited:
		case <-retry:
		}
	}
}

// listProcesses returns the IDs of all processes, or nil if /proc cannot be read. Asking waitid for
// any child would not do: it keeps returning the same zombie until that one is reaped.
func listProcesses() []int {
	entries, _ := os.ReadDir("/proc")
	var pids []int
	for _, e := range entries {
		if pid, err := strconv.Atoi(e.Name()); err == nil {
			pids = append(pids, pid)
		}
	}
	return pids
}

// children holds the programs that Run waits for. It is global because child processes belong to
// the whole process.
var children = childSet{pids: map[*exec.Cmd]int{}}

// A childSet tracks child processes from before they are started until they have been reaped.
type childSet struct {
	mu   sync.Mutex
	pids map[*exec.Cmd]int // 0 while the command is being started
}

// start is like cmd.Start. If it succeeds, the caller must call wait.
func (s *childSet) start(cmd *exec.Cmd) error {
	s.set(cmd, 0)
	if err := cmd.Start(); err != nil { // may block on a file system, so s.mu is not held
		s.remove(cmd)
		return err
	}
	s.set(cmd, cmd.Process.Pid)
	return nil
}

// wait is like cmd.Wait.
func (s *childSet) wait(cmd *exec.Cmd) error {
	defer s.remove(cmd)
	return cmd.Wait()
}

func (s *childSet) set(cmd *exec.Cmd, pid int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.pids[cmd] = pid
}

func (s *childSet) remove(cmd *exec.Cmd) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.pids, cmd)
}

// reapOthers reaps each of pids that is a zombie child of this process, unless it is in s or in
// this process's own group. While a command is being started, any of pids may be that command, so
// reapOthers does nothing and returns false.
func (s *childSet) reapOthers(pids []int) (done bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	awaited := map[int]bool{}
	for _, pid := range s.pids {
		if pid == 0 {
			return false
		}
		awaited[pid] = true
	}
	ownGroup := unix.Getpgrp()
	for _, pid := range pids {
		group, err := unix.Getpgid(pid)
		if err != nil || group == ownGroup || awaited[pid] {
			continue
		}
		_, _ = unix.Wait4(pid, nil, unix.WNOHANG, nil) // fails if the process is not a child
	}
	return true
}
