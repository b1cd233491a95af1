package kernel

import (
	"errors"
	"fmt"
	"slices"

	"golang.org/x/sys/unix"
)

// A routeOrRule is a kernel route or policy routing rule that quorate added, as shown by its
// protocol number (see Protocol).
type routeOrRule interface {
	fmt.Stringer
	delete(*Kernel) error
}

// isFamilyUnsupported reports whether err means that the kernel was built or booted without IPv6.
func isFamilyUnsupported(err error) bool {
	return errors.Is(err, unix.EAFNOSUPPORT) || errors.Is(err, unix.EOPNOTSUPP)
}

// deleteEntries deletes routes or rules in reverse order. The caller must hold k.configMu.
func deleteEntries[E routeOrRule](k *Kernel, entries []E) error {
	var errs []error
	for _, e := range slices.Backward(entries) {
		err := e.delete(k)
		// The entry may have been removed along with its interface or source address.
		gone := errors.Is(err, unix.ESRCH) || errors.Is(err, unix.ENOENT) || errors.Is(err, unix.ENODEV)
		if err != nil && !gone {
			errs = append(errs, fmt.Errorf("delete the %s: %w", e, err))
		}
	}
	return joinErrors(errs)
}

// deleteUntilGone deletes the entries that find returns until it returns none. It gives up after
// three attempts. The caller must hold k.configMu.
func deleteUntilGone[E routeOrRule](k *Kernel, find func() ([]E, error)) error {
	const maxAttempts = 3
	for attempt := 0; ; attempt++ {
		found, err := find()
		if err != nil || len(found) == 0 {
			return err
		}
		if attempt == maxAttempts {
			return fmt.Errorf("delete the %s: it reappeared %d times", found[0], maxAttempts)
		}
		if err := deleteEntries(k, found); err != nil {
			return err
		}
	}
}
