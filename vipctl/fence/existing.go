package fence

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/cilium/ebpf"
)

// InboundDropPeriod is how long after a VIP's deadline this host still drops packets to the VIP
// instead of forwarding them to the new owner. Forwarding then resumes, even if the stale state of
// a dead daemon has not been cleaned up, except for a permanent VIP (see MarkPermanent).
const InboundDropPeriod = 15 * time.Second

// An existingFence describes the BPF programs and maps found in the kernel for one cluster tag,
// whether they belong to a running daemon or were left by a previous run.
type existingFence struct {
	devices  []device // interfaces that have its programs attached
	maps     [numMapKinds][]*ebpf.Map
	programs []existingProgram
	// seen has the maps that were inspected. The value is zero unless the map holds a fingerprint.
	seen map[ebpf.MapID]fingerprint
}

// An existingProgram is a program of an existingFence, which may be on many interfaces.
type existingProgram struct {
	id          ebpf.ProgramID
	name        string
	fingerprint fingerprint
}

// findExisting finds this cluster's BPF programs that are already attached to the given interfaces,
// and opens their maps. The caller must close the result.
func (f *Fence) findExisting(devices []device) (*existingFence, error) {
	existing := &existingFence{seen: map[ebpf.MapID]fingerprint{}}
	for _, d := range devices {
		for _, dir := range directions {
			if err := f.findExistingOn(d, dir, existing); err != nil {
				existing.close()
				return nil, fmt.Errorf("inspect the fence on %s: %w", d.name, err)
			}
		}
	}
	return existing, nil
}

func (f *Fence) findExistingOn(d device, dir direction, existing *existingFence) error {
	own, err := f.listOwnPrograms(d, dir)
	if len(own) > 0 && !slices.Contains(existing.devices, d) {
		existing.devices = append(existing.devices, d)
	}
	for _, a := range own {
		if err := existing.addProgram(f.tag, a.id); err != nil {
			return err
		}
	}
	return err
}

// addProgram records a program and its maps, unless the program is already known.
func (e *existingFence) addProgram(tag string, id ebpf.ProgramID) error {
	if slices.ContainsFunc(e.programs, func(p existingProgram) bool { return p.id == id }) {
		return nil
	}
	info, err := programInfo(id)
	if err != nil {
		return err
	}
	prog := existingProgram{id: id, name: info.Name}
	mapIDs, _ := info.MapIDs()
	for _, mapID := range mapIDs {
		if err := e.addMap(tag, mapID); err != nil {
			return fmt.Errorf("map %d: %w", mapID, err)
		}
		prog.fingerprint = cmp.Or(prog.fingerprint, e.seen[mapID])
	}
	e.programs = append(e.programs, prog)
	return nil
}

func (e *existingFence) addMap(tag string, id ebpf.MapID) error {
	if _, ok := e.seen[id]; ok {
		return nil
	}
	m, err := ebpf.NewMapFromID(id)
	if err != nil {
		return err
	}
	var stored fingerprint
	info, err := m.Info()
	if err == nil && info.Name == fingerprintMapName(tag) {
		_ = m.Lookup(uint32(0), &stored) // a program without a fingerprint is replaced
	}
	e.seen[id] = stored
	for k := range numMapKinds {
		if err == nil && info.Name == mapName(tag, k) {
			e.maps[k] = append(e.maps[k], m)
			return nil
		}
	}
	return errors.Join(err, m.Close())
}

// mergeMaps returns the BPF maps of a previous run for this process to reuse. There can be two
// deadline maps if an earlier process exited partway. They are merged using the earlier deadline of
// each address, so that merging never unblocks an address.
func (e *existingFence) mergeMaps() (have mapSet, err error) {
	for k, all := range e.maps {
		if len(all) > 0 {
			have[k] = all[0]
		}
	}
	if len(e.maps[deadlinesMap]) < 2 {
		return have, nil
	}
	entries, err := readDeadlines(e.maps[deadlinesMap]...)
	for a, until := range entries {
		err = errors.Join(err, have[deadlinesMap].Put(a.As16(), uint64(until)))
	}
	return have, err
}

func (e *existingFence) close() {
	for _, m := range slices.Concat(e.maps[:]...) {
		_ = m.Close() // best effort
	}
}
