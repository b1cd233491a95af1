package kernel

import (
	"errors"
	"fmt"
	"slices"

	"golang.org/x/sys/unix"
)

// An entry is a route or a rule with our mark.
type routeOrRule interface {
	fmt.Stringer
	delete(*Kernel) error
}

// noFamily reports whether the kernel was built or started without IPv6.
func isFamilyUnsupported(err error) bool {
	return errors.Is(err, unix.EAFNOSUPPORT) || errors.Is(err, unix.EOPNOTSUPP)
}

// takeOut deletes routes or rules, beginning with the last one. The caller must hold k.addrs.
func deleteEntries[E routeOrRule](k *Kernel, entries []E) error {
	var errs []error
	for _, e := range slices.Backward(entries) {
		err := e.delete(k)
		gone := errors.Is(err, unix.ESRCH) || errors.Is(err, unix.ENOENT) || errors.Is(err, unix.ENODEV) // it went away with its device or source address
		if err != nil && !gone {
			errs = append(errs, fmt.Errorf("take out the %s: %w", e, err))
		}
	}
	return joinErrors(errs)
}

// takeAll deletes what find finds, until it finds nothing more.
func deleteUntilGone[E routeOrRule](k *Kernel, find func() ([]E, error)) error {
	k.configMu.Lock()
	defer k.configMu.Unlock()
	const maxAttempts = 3
	for attempt := 0; ; attempt++ {
		found, err := find()
		if err != nil || len(found) == 0 {
			return err
		}
		if attempt == maxAttempts {
			return fmt.Errorf("take out the %s: it came back each of %d times", found[0], maxAttempts)
		}
		if err := deleteEntries(k, found); err != nil {
			return err
		}
	}
}
