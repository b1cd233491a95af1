package daemon

import (
	"errors"
	"os"
	"os/exec"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/tests/testutil/must"
)

func TestKillDeadline(t *testing.T) {
	const (
		s      = time.Second
		never  = time.Duration(0)
		hourly = time.Hour
	)
	type event = func(*killDeadline)
	var (
		beat     = (*killDeadline).onKeepalive
		stop     = (*killDeadline).onStop
		loopExit = (*killDeadline).onLoopExit
		extend   = func(d *killDeadline) { d.extend(stopExtension) }
		keeps    = func(d *killDeadline) { d.onStop(); d.extend(hourly + time.Minute) }
	)
	for name, tt := range map[string]struct {
		events []event // one every 10 s, beginning at 10 s
		want   time.Duration
	}{
		"a slow start":                      {[]event{extend, extend}, never},
		"frozen before the stop":            {[]event{beat, beat}, 40 * s},
		"frozen during the stop":            {[]event{beat, stop}, 30 * s},
		"frozen while it keeps connections": {[]event{beat, keeps, beat, beat, beat}, 70 * s},
		"a hung loop beside a slow hook":    {[]event{beat, stop, extend}, 30 * s},
		"a stop that makes no progress":     {[]event{stop, beat, stop}, 30 * s},
		"a slow hook without a watchdog":    {[]event{stop, extend, extend, extend}, 55 * s},
		"connections without a watchdog":    {[]event{stop, keeps, extend}, 80*s + hourly},
		"stuck after the connections":       {[]event{keeps, beat, loopExit}, 50 * s},
		"a slow detachment of the fence":    {[]event{beat, loopExit, extend, extend, extend}, 65 * s},
	} {
		synctest.Test(t, func(t *testing.T) {
			start := time.Now()
			var got time.Duration
			d := killDeadline{loopTimeout: stuckTimeout, killAfter: func(left time.Duration) { got = time.Since(start) + left }}
			for _, e := range tt.events {
				time.Sleep(10 * s)
				e(&d)
			}
			if got != tt.want {
				t.Errorf("%s: the process is killed after %v, want %v (0s means never)", name, got, tt.want)
			}
		})
	}
}

// TestKillTimerKillsStoppedProcess runs itself in a child process, which sets the timer and stops itself.
func TestKillTimerKillsStoppedProcess(t *testing.T) {
	const childVariable = "QUORATE_TEST_KILL_TIMER"
	if os.Getenv(childVariable) != "" {
		timer := must.Get(newKillTimer())(t)
		timer.set(time.Hour)
		timer.set(100 * time.Millisecond)
		must.Do(t, syscall.Kill(os.Getpid(), syscall.SIGSTOP))
		time.Sleep(time.Hour)
	}
	child := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$")
	child.Env = append(os.Environ(), childVariable+"=1")
	must.Do(t, child.Start())
	giveUp := time.AfterFunc(time.Minute, func() { _ = child.Process.Kill() })
	err := child.Wait()
	exit, _ := errors.AsType[*exec.ExitError](err)
	if inTime := giveUp.Stop(); !inTime || exit == nil || exit.Sys().(syscall.WaitStatus).Signal() != syscall.SIGKILL {
		t.Errorf("the stopped child ended with %v (within a minute: %t), want SIGKILL from its own timer", err, inTime)
	}
}
