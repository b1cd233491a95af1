package lab

import (
	"bytes"
	"debug/elf"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"time"
)

// ErrNoClockStep indicates that the wall clock of a single process cannot be stepped on this
// architecture.
var ErrNoClockStep = errors.New("the wall clock of a single process can be stepped only on amd64")

// clockGettimeStub is amd64 code that replaces clock_gettime in one process. Stepping the machine's
// wall clock would affect every process. However, programs read the clock through the vDSO (see
// vdso(7)), and a debugger may write to that mapping, which gives the process a private copy of the
// page. The stub is:
//
//	mov  eax, 228           clock_gettime, as an ordinary system call
//	syscall
//	test edi, edi           CLOCK_REALTIME is 0
//	jne  1f
//	add  qword [rsi], step  seconds
//	1: ret
//
// The patched process sees a stepped wall clock, while its other clocks are unchanged.
var clockGettimeStub = []byte{
	0xb8, 0xe4, 0, 0, 0, 0x0f, 0x05, 0x85, 0xff, 0x75, 0x07, 0x48, 0x81, 0x06, 0, 0, 0, 0, 0xc3,
}

// stubStepOffset is the offset in clockGettimeStub of the step, a signed 32-bit number of seconds.
const stubStepOffset = 14

// StepWallClock shifts the process's wall clock by a whole number of seconds, until the process
// exits or the clock is stepped back. It suspends the process briefly, so the caller must not
// freeze the process concurrently. It does nothing if the process has exited.
func (p *Process) StepWallClock(by time.Duration) error {
	if runtime.GOARCH != "amd64" {
		return ErrNoClockStep
	}
	const tries = 20
	for range tries {
		if !p.Running() {
			return nil
		}
		done, err := p.tryStepWallClock(int64(by / time.Second))
		if err != nil {
			return fmt.Errorf("step the wall clock of %s: %w", p.Name, err)
		}
		if done {
			return nil
		}
	}
	return fmt.Errorf("step the wall clock of %s: a thread was inside clock_gettime in all %d attempts", p.Name, tries)
}

// tryStepWallClock makes one attempt to patch the vDSO. It returns false if a thread was executing
// the code to be overwritten.
func (p *Process) tryStepWallClock(seconds int64) (done bool, err error) {
	if err := p.Freeze(); err != nil {
		return false, err
	}
	defer func() { err = errors.Join(err, p.Thaw()) }()
	if err := p.waitStopped(); err != nil {
		return false, err
	}
	start, err := vdsoStart(strconv.Itoa(p.Pid()))
	if err != nil {
		return false, err
	}
	offset, err := clockGettimeOffset()
	if err != nil {
		return false, err
	}
	addr := start + offset
	if busy, err := p.hasThreadIn(addr, addr+uint64(len(clockGettimeStub))); err != nil || busy {
		return false, err
	}
	mem, err := os.OpenFile(p.procPath("mem"), os.O_RDWR, 0)
	if err != nil {
		return false, err
	}
	defer func() { err = errors.Join(err, mem.Close()) }()
	code := bytes.Clone(clockGettimeStub)
	oldCode := make([]byte, len(code))
	if _, err := mem.ReadAt(oldCode, int64(addr)); err != nil {
		return false, err
	}
	// Already patched, so add to the earlier step.
	if bytes.Equal(oldCode[:stubStepOffset], code[:stubStepOffset]) {
		seconds += int64(int32(binary.LittleEndian.Uint32(oldCode[stubStepOffset:])))
	}
	if seconds < math.MinInt32 || seconds > math.MaxInt32 {
		return false, fmt.Errorf("%d seconds do not fit 32 bits", seconds)
	}
	binary.LittleEndian.PutUint32(code[stubStepOffset:], uint32(int32(seconds)))
	_, err = mem.WriteAt(code, int64(addr))
	return err == nil, err
}

func (p *Process) procPath(name string) string {
	return filepath.Join("/proc", strconv.Itoa(p.Pid()), name)
}

// waitStopped waits until every thread of the process has stopped after a SIGSTOP.
func (p *Process) waitStopped() error {
	deadline := Now().Add(5 * time.Second)
	for {
		all := true
		stats, err := filepath.Glob(p.procPath("task/*/stat"))
		if err != nil {
			return err
		}
		for _, path := range stats {
			b, err := os.ReadFile(path)
			if err != nil {
				continue // the thread has exited
			}
			_, rest, _ := strings.Cut(string(b), ") ")
			all = all && strings.HasPrefix(rest, "T")
		}
		if all && len(stats) > 0 {
			return nil
		}
		if Now() > deadline {
			return errors.New("some threads are still running 5 s after SIGSTOP")
		}
		time.Sleep(time.Millisecond)
	}
}

// hasThreadIn reports whether the program counter of any stopped thread is in [from, to).
func (p *Process) hasThreadIn(from, to uint64) (bool, error) {
	paths, err := filepath.Glob(p.procPath("task/*/syscall"))
	if err != nil {
		return false, err
	}
	for _, path := range paths {
		b, err := os.ReadFile(path)
		if err != nil {
			return false, err
		}
		words := strings.Fields(string(b)) // the last field is the program counter
		pc, err := strconv.ParseUint(words[len(words)-1], 0, 64)
		if err != nil {
			return false, fmt.Errorf("parse the program counter in %q: %w", b, err)
		}
		if from <= pc && pc < to {
			return true, nil
		}
	}
	return false, nil
}

// vdsoStart returns the start address of the vDSO in a process. pid may be "self".
func vdsoStart(pid string) (uint64, error) {
	maps, err := os.ReadFile(filepath.Join("/proc", pid, "maps"))
	if err != nil {
		return 0, err
	}
	for line := range strings.Lines(string(maps)) {
		if !strings.HasSuffix(strings.TrimSpace(line), "[vdso]") {
			continue
		}
		from, _, _ := strings.Cut(line, "-")
		return strconv.ParseUint(from, 16, 64)
	}
	return 0, errors.New("the process has no [vdso] mapping")
}

// clockGettimeOffset returns the offset of clock_gettime in the vDSO, which is the same in every
// process.
func clockGettimeOffset() (offset uint64, err error) {
	start, err := vdsoStart("self")
	if err != nil {
		return 0, err
	}
	mem, err := os.Open("/proc/self/mem")
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, mem.Close()) }()
	const maxImageSize = 1 << 20 // bytes; the actual image is two pages
	image, err := elf.NewFile(io.NewSectionReader(mem, int64(start), maxImageSize))
	if err != nil {
		return 0, err
	}
	symbols, err := image.DynamicSymbols()
	if err != nil {
		return 0, err
	}
	for _, s := range symbols {
		if s.Name == "__vdso_clock_gettime" {
			return s.Value, nil
		}
	}
	return 0, errors.New("the [vdso] has no __vdso_clock_gettime")
}
