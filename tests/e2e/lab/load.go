package lab

import (
	"errors"
	"runtime"
)

// A CPULoad is a set of busy loops that compete with the daemons under test at normal priority.
type CPULoad struct{ loops []*Process }

// StartCPULoad starts two busy loops per CPU.
func (l *Lab) StartCPULoad() (*CPULoad, error) {
	ld := &CPULoad{}
	for range 2 * runtime.NumCPU() {
		p, err := l.start(l.bridge, Command{Name: "busy", Args: []string{"sh", "-c", "while :; do :; done"}})
		if err != nil {
			return nil, errors.Join(err, ld.Stop())
		}
		ld.loops = append(ld.loops, p)
	}
	return ld, nil
}

// Stop kills the busy loops. It is idempotent.
func (ld *CPULoad) Stop() error {
	var errs []error
	for _, p := range ld.loops {
		errs = append(errs, p.Kill())
	}
	return errors.Join(errs...)
}
