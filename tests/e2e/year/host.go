package year

import (
	"context"
	"errors"
	"time"

	"github.com/quorate/quorate/tests/e2e/lab"
)

// A host is one of the two servers, or the host of the witness.
type host struct {
	*lab.Host
	start  func() (*lab.Process, error) // nil if the host runs no daemon
	daemon *lab.Process                 // likewise
	isOff  bool
}

func (h *host) startDaemon() (err error) {
	if h.start != nil {
		h.daemon, err = h.start()
	}
	return err
}

func (h *host) stopDaemon() error { return h.daemon.Stop(10 * time.Second) }

// signal calls f for the host's daemon, if it has one.
func (h *host) signal(f func(*lab.Process) error) error {
	if h.daemon == nil {
		return nil
	}
	return f(h.daemon)
}

func (h *host) suspend() error { return errors.Join(h.DisablePort(), h.signal((*lab.Process).Freeze)) }

func (h *host) resume() error { return errors.Join(h.EnablePort(), h.signal((*lab.Process).Thaw)) }

func (h *host) powerOff() error {
	h.isOff = true
	return errors.Join(h.signal((*lab.Process).Kill), h.PowerOff())
}

// powerOn starts the host and its service, but not its daemon.
func (h *host) powerOn(ctx context.Context) error {
	if err := h.PowerOn(ctx); err != nil {
		return err
	}
	h.isOff = false
	return h.ServeTCP()
}
