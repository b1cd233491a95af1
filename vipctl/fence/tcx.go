package fence

import (
	"errors"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/link"
	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/internal/util/netns"
)

// newAttacher returns the attacher of the requested kind or, if want is zero, the best one that the
// kernel supports.
func newAttacher(want AttachMode) (attacher, error) {
	if want == Clsact {
		return clsact{}, nil
	}
	_, err := link.QueryPrograms(link.QueryOptions{Target: netns.LoopbackIndex, Attach: ebpf.AttachTCXIngress})
	switch {
	case err == nil:
		return tcx{}, nil
	case want == 0 && (errors.Is(err, unix.EINVAL) || errors.Is(err, ebpf.ErrNotSupported)):
		return clsact{}, nil // before Linux 6.6
	default:
		return nil, unavailableError("the kernel must allow attaching BPF programs to interfaces", err)
	}
}

// tcx is the attacher for Linux 6.6 and later. It attaches programs directly instead of through BPF
// links, because a link disappears with its last file descriptor or pin, and a pin disappears with
// its mount namespace.
type tcx struct{}

func (tcx) kind() AttachMode { return TCX }

func (tcx) attachType(dir direction) ebpf.AttachType {
	if dir == ingress {
		return ebpf.AttachTCXIngress
	}
	return ebpf.AttachTCXEgress
}

func (t tcx) listPrograms(d device, dir direction) ([]attachedProgram, error) {
	// Retry on ENOSPC, which means that the list grew after its size was queried.
	const maxAttempts = 5
	var err error
	for range maxAttempts {
		var res *link.QueryResult
		res, err = link.QueryPrograms(link.QueryOptions{Target: d.index, Attach: t.attachType(dir)})
		switch {
		case errors.Is(err, unix.ENODEV), errors.Is(err, unix.ENOENT):
			return nil, nil
		case errors.Is(err, unix.ENOSPC):
			continue
		case err != nil:
			return nil, err
		}
		list := make([]attachedProgram, 0, len(res.Programs))
		for _, p := range res.Programs {
			list = append(list, attachedProgram{id: p.ID})
		}
		return list, nil
	}
	return nil, err
}

func (t tcx) attach(d device, dir direction, prog *ebpf.Program, _ string) error {
	return link.RawAttachProgram(link.RawAttachProgramOptions{
		Target:  d.index,
		Program: prog,
		Attach:  t.attachType(dir),
		Anchor:  link.Head(),
	})
}

func (t tcx) replace(d device, dir direction, a attachedProgram, prog *ebpf.Program) error {
	old, err := ebpf.NewProgramFromID(a.id)
	if err != nil {
		return err
	}
	defer old.Close()
	return link.RawAttachProgram(link.RawAttachProgramOptions{
		Target:  d.index,
		Program: prog,
		Attach:  t.attachType(dir),
		Anchor:  link.ReplaceProgram(old),
	})
}

func (t tcx) detach(d device, dir direction, a attachedProgram) error {
	prog, err := ebpf.NewProgramFromID(a.id)
	if err != nil {
		return err
	}
	defer prog.Close()
	return link.RawDetachProgram(link.RawDetachProgramOptions{
		Target:  d.index,
		Program: prog,
		Attach:  t.attachType(dir),
	})
}

func (tcx) cleanup(device) error { return nil }
