package fence

import (
	"crypto/sha256"
	"errors"
	"fmt"

	"github.com/cilium/ebpf"

	"github.com/quorate/quorate/internal/util/slicesx"
)

// This file takes over the programs that a previous run has left attached. With tcx, each detachment
// waits for an RCU grace period, about 20 ms, and blocks every network change on the machine
// meanwhile. Identical programs are therefore adopted, and others are replaced in place.

// A fingerprint is a hash of everything that determines the behavior of a copy of the programs: the
// object file, the settings, and the IDs of the maps. The zero value means unknown.
//
// The kernel's own hash, the program tag, is not enough, because the tag ignores which map or
// setting an instruction refers to.
type fingerprint [sha256.Size]byte

func fingerprintMapName(tag string) string { return namePrefix + "h_" + tag }

func computeFingerprint(settings map[string]bool, all mapSet) (fingerprint, error) {
	var ids [numMapKinds]ebpf.MapID
	for k, m := range all {
		info, err := m.Info()
		if err != nil {
			return fingerprint{}, err
		}
		ids[k], _ = info.ID()
	}
	h := sha256.New()
	h.Write(bpfObject)
	h.Write(fmt.Append(nil, settings, ids)) // fmt sorts the keys of a map
	return fingerprint(h.Sum(nil)), nil
}

// recordFingerprint computes p's fingerprint and stores it for later runs, in a map that is bound to
// the programs. Binding a map needs Linux 5.10.
func (p *programs) recordFingerprint(tag string, settings map[string]bool, all mapSet) (err error) {
	if p.fingerprint, err = computeFingerprint(settings, all); err != nil {
		return err
	}
	m, err := ebpf.NewMap(&ebpf.MapSpec{
		Name:       fingerprintMapName(tag),
		Type:       ebpf.Array,
		KeySize:    4,
		ValueSize:  sha256.Size,
		MaxEntries: 1,
		Contents:   []ebpf.MapKV{{Key: uint32(0), Value: p.fingerprint}},
	})
	if err != nil {
		return err
	}
	defer m.Close()
	for dir, byFraming := range programNames {
		for fr := range byFraming {
			err = errors.Join(err, p.variants[dir][fr].BindMap(m))
		}
	}
	return err
}

// isIdentical reports whether old behaves exactly like the program of p with the given name.
//
//quorate:rule adopt-only-identical-programs
func (p *programs) isIdentical(old existingProgram, name string) bool {
	isKnown := old.fingerprint != fingerprint{}
	return isKnown && old.fingerprint == p.fingerprint && old.name == name
}

// adopt exchanges each program of p, none of which may be attached yet, for an identical one of a
// previous run if there is one. New interfaces then get that program too, so that restarts do not
// accumulate copies in the kernel.
func (p *programs) adopt(tag string, existing []existingProgram) {
	for dir, byFraming := range programNames {
		for fr := range byFraming {
			name := programName(tag, dir, fr)
			old, found := slicesx.Find(existing, func(e existingProgram) bool { return p.isIdentical(e, name) })
			if !found {
				continue
			}
			prog, err := ebpf.NewProgramFromID(old.id)
			if err != nil {
				continue // the program's last interface has just been deleted
			}
			p.variants[dir][fr].Close()
			p.variants[dir][fr] = prog
			p.ids[dir][fr] = old.id
		}
	}
}

// takeOverDevice brings the programs that a previous run left on d up to date, and attaches no
// others. The VIPs of that run may still be on the host, so the fence must stay in effect
// throughout.
func (f *Fence) takeOverDevice(d device) error {
	for _, dir := range directions {
		if err := f.takeOverDirection(d, dir); err != nil && !errors.Is(err, errNoEgressHook) {
			return err
		}
	}
	attached, err := f.isAttached(d)
	f.tables.setAttached(d.index, attached)
	return err
}

func (f *Fence) takeOverDirection(d device, dir direction) error {
	own, err := f.listOwnPrograms(d, dir)
	if err != nil || len(own) == 0 {
		return err
	}
	if !f.isCurrent(own[0].id, dir) {
		// If this fails, attachFirst replaces the program in two steps.
		_ = f.attacher.replace(d, dir, own[0], f.progs[0].variants[dir][d.framing])
	}
	attached, err := f.attachFirst(d, dir)
	if err != nil || attached || len(own) == 1 {
		return err
	}
	// The previous run died between attaching a program and detaching its predecessor.
	own, err = f.listOwnPrograms(d, dir)
	if err != nil || len(own) == 0 {
		return err
	}
	return f.detachPrograms(d, dir, own[1:])
}
