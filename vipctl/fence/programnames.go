package fence

import (
	"cmp"
	"errors"
	"slices"
	"sync"

	"golang.org/x/sys/unix"
)

// A programNameCache holds the names of programs by ID. A program keeps its name, and the kernel reuses
// an ID only after two billion others. The cache is safe for concurrent use.
type programNameCache struct{ byID sync.Map }

// lookup is like lookupProgramName, but asks the kernel only once for each program, because each
// request copies the program's whole code.
func (c *programNameCache) lookup(a attachedProgram) (string, error) {
	if name, ok := c.byID.Load(a.id); ok {
		return name.(string), nil
	}
	name, err := lookupProgramName(a)
	if name != "" {
		c.byID.Store(a.id, name)
	}
	return name, err
}

// keepOnly forgets the names of all programs that are not in list.
func (c *programNameCache) keepOnly(list []attachedProgram) {
	for id := range c.byID.Range {
		if !slices.ContainsFunc(list, func(a attachedProgram) bool { return a.id == id }) {
			c.byID.Delete(id)
		}
	}
}

// lookupProgramName returns the name of a program, or "" if the program no longer exists.
func lookupProgramName(a attachedProgram) (string, error) {
	if a.id == 0 {
		return "classic BPF", nil // classic BPF programs have no names
	}
	info, err := programInfo(a.id)
	if errors.Is(err, unix.ENOENT) {
		return "", nil
	}
	if err != nil {
		return "", err
	}
	return cmp.Or(info.Name, "unnamed"), nil
}
