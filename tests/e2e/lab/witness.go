package lab

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"path/filepath"
	"slices"
	"strings"

	"github.com/quorate/quorate/tests/testutil/eventually"
)

// A Witness is a shared witness: `quorate witness` on one host. Its fields apply to the next Start.
type Witness struct {
	Host    *Host
	Address netip.AddrPort // at which the nodes reach it
	Dir     string         // path of the data directory
	Program []string       // see NewWitness

	proc *Process
}

// NewWitness returns a witness at the host's IPv4 address, and does not start it. program is the
// path of the quorate binary, which may follow the command line of an emulator.
func (h *Host) NewWitness(program ...string) *Witness {
	return &Witness{
		Host:    h,
		Address: netip.AddrPortFrom(h.IPv4, 7950),
		Dir:     filepath.Join(h.lab.dir, h.Name+"-witness"),
		Program: program,
	}
}

func (w *Witness) commandLine(flags ...string) []string {
	return slices.Concat(w.Program, []string{"witness", "--dir", w.Dir}, flags)
}

// Start starts the witness, which must not be running already.
func (w *Witness) Start() error {
	if w.proc != nil && w.proc.Running() {
		return fmt.Errorf("start the witness on %s: it is already running (pid %d)", w.Host.Name, w.proc.Pid())
	}
	args := w.commandLine("--address", w.Address.String())
	p, err := w.Host.Start(Command{Name: "witness", Args: args, Nice: PackagedNice})
	if err != nil {
		return err
	}
	w.proc = p
	return nil
}

// Process returns the most recently started process, or nil before the first Start.
func (w *Witness) Process() *Process { return w.proc }

// Token waits until the started witness has created its witness token, and returns the token.
func (w *Witness) Token(ctx context.Context) (string, error) {
	args := w.commandLine("--token")
	for deadline := Now().Add(eventually.Slack); ; {
		out, err := RunCLIOn(ctx, w.Host, args[0], args[1:]...)
		switch {
		case err == nil:
			return strings.TrimSpace(string(out)), nil
		case !w.proc.Running():
			return "", fmt.Errorf("the witness has exited (%v); its log is %s", w.proc.Wait(0), w.proc.Log)
		case Now() > deadline:
			return "", fmt.Errorf("the witness has no token after %v: %w", eventually.Slack, err)
		}
		if serr := Sleep(ctx, pollInterval); serr != nil {
			return "", errors.Join(serr, err)
		}
	}
}
