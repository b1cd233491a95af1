package kernel

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/util/slicesx"
	"github.com/quorate/quorate/vipctl"
	"github.com/quorate/quorate/vipctl/rtnetlink"
)

// AddAddresses puts the addresses on their devices, in order, or renews the lifetimes of those that are there. After
// valid, rounded up to whole seconds and at least one, the kernel removes them by itself. A thousand addresses need one
// look and a few system calls.
//
// All or nothing: after an error, everything that this call has added is removed again, in reverse order. If that
// failed too, the error says so. Addresses that were there before may have been renewed or not.
//
// The host keeps its own source address and routes where possible. If it has an address in a network that contains a
// new one, the new one comes without a route for that network, so that no route goes away with it. A new IPv6 address
// is never preferred as a source. There is no Duplicate Address Detection for IPv6: the lease has excluded others, and
// an address that is tentative for a second does not answer.
//
// If an IPv4 address is the first one of its network on the device, the sysctl promote_secondaries is switched on for
// that device, for good. Otherwise the kernel would delete the later ones together with it.
//
// An address that is there and is not ours (see Leftovers) is an error. One of ours with another prefix length, label
// or scope is from before a change of the configuration, and is replaced.
//
// The error wraps ErrNoLink if a device does not exist.
func (k *Kernel) AddAddresses(at []vipctl.Address, valid time.Duration) error {
	k.addrs.Lock()
	defer k.addrs.Unlock()
	v, err := k.Look()
	if err != nil {
		return err
	}
	return k.addAddresses(v, at, valid)
}

// RenewAddresses does the same as AddAddresses, but uses a View that is at most a second old. So the renewals of many
// groups need only one look. Addresses that the View does not have are added.
func (k *Kernel) RenewAddresses(v *View, at []vipctl.Address, valid time.Duration) error {
	k.addrs.Lock()
	defer k.addrs.Unlock()
	err := k.addAddresses(v, at, valid)
	if errors.Is(err, unix.EEXIST) || errors.Is(err, ErrNoLink) { // it has appeared since then, or the device was made anew
		if v, err = k.Look(); err == nil {
			err = k.addAddresses(v, at, valid)
		}
	}
	return err
}

// A placing has what one call of AddAddresses is about to do.
type placing struct {
	v        *View
	renewed  []vipctl.Address
	fresh    []vipctl.Address // addresses that are not there yet
	renewing rtnetlink.Batch
	adding   rtnetlink.Batch
	stale    []address // ours with wrong settings, which are removed first
	promote  map[string]bool
	first    map[network]bool // the networks that get their first IPv4 address by this call
}

// A network is one on a device.
type network struct {
	link   string
	prefix netip.Prefix
}

func (k *Kernel) addAddresses(v *View, at []vipctl.Address, valid time.Duration) error {
	p := &placing{v: v, promote: map[string]bool{}, first: map[network]bool{}}
	for _, a := range at {
		if err := p.plan(a, valid); err != nil {
			return p.failed(a, err)
		}
	}
	for link := range p.promote {
		if err := k.promoteSecondaries(link); err != nil {
			return err
		}
	}
	if err := k.takeOff(v, p.stale); err != nil {
		return err
	}
	if err := p.firstOf(p.renewed, k.conn.Run(&p.renewing, true)); err != nil {
		return err
	}
	answers := k.conn.Run(&p.adding, true)
	if err := p.firstOf(p.fresh, answers); err != nil {
		return errors.Join(err, k.undo(p, answers))
	}
	for _, a := range at {
		k.note(v, a)
	}
	k.putBack()
	return nil
}

// firstOf returns the first error that the kernel gave.
func (p *placing) firstOf(at []vipctl.Address, answers []error) error {
	for i, err := range answers {
		if err != nil {
			return p.failed(at[i], err)
		}
	}
	return nil
}

// failed says why an address could not be added, if that can be known.
func (p *placing) failed(a vipctl.Address, err error) error {
	switch {
	case errors.Is(err, ErrNoLink):
	case errors.Is(err, unix.ENODEV):
		err = fmt.Errorf("%w: %w", ErrNoLink, err)
	case errors.Is(err, unix.EEXIST):
		err = fmt.Errorf("another program has put it there meanwhile: %w", err)
	case errors.Is(err, unix.EINVAL) && p.otherScope(a):
		err = fmt.Errorf("on one device all IPv4 addresses of one network have one scope, and those that are there have another than %s; "+
			"give it a length of 32, or their scope: %w", cmp.Or(a.Spec.Scope, fsm.ScopeGlobal), err)
	case errors.Is(err, unix.EACCES) && a.Prefix.Addr().Is6():
		err = fmt.Errorf("IPv6 is switched off there; set sysctl net.ipv6.conf.%s.disable_ipv6=0, %s: %w", a.Link, ipv4AtLeast, err)
	case errors.Is(err, unix.EOPNOTSUPP) && a.Prefix.Addr().Is6():
		err = fmt.Errorf("this kernel has no IPv6; have one that has, %s: %w", ipv4AtLeast, err)
	}
	return fmt.Errorf("add %s to %s: %w", a.Prefix, a.Link, err)
}

// ipv4AtLeast is the way out for a host that cannot have IPv6, because a host has all addresses of a group or none.
const ipv4AtLeast = "or give the IPv6 addresses a group of their own, so that IPv4 at least is served"

// otherScope reports whether an address of the same network has another scope on the device. The kernel refuses that,
// but only newer versions say why.
func (p *placing) otherScope(a vipctl.Address) bool {
	d, scope, network := p.v.devices[a.Link], scopeOf(a.Spec.Scope), a.Prefix.Masked()
	if d == nil || !a.Prefix.Addr().Is4() {
		return false
	}
	return slices.ContainsFunc(p.v.addresses, func(have address) bool {
		return have.index == d.Index && have.prefix.Masked() == network && have.scope != scope
	}) || slices.ContainsFunc(p.fresh, func(o vipctl.Address) bool {
		return o.Link == a.Link && o.Prefix.Masked() == network && scopeOf(o.Spec.Scope) != scope
	})
}

// undo removes the addresses that were added, and those that may have been.
func (k *Kernel) undo(p *placing, answers []error) error {
	var off []address
	var at []vipctl.Address
	for i, a := range p.fresh {
		if answers[i] == nil || errors.Is(answers[i], rtnetlink.ErrUnanswered) {
			off, at = append(off, address{index: p.v.devices[a.Link].Index, prefix: a.Prefix}), append(at, a)
		}
	}
	if err := k.takeOff(p.v, off); err != nil {
		for _, a := range at {
			k.note(p.v, a)
		}
		return fmt.Errorf("and what was added could not be taken off again: %w", err)
	}
	return nil
}

// note keeps in mind that this Kernel has added an address. The caller must hold k.addrs.
func (k *Kernel) note(v *View, a vipctl.Address) {
	index := v.devices[a.Link].Index
	k.added[spot(index, a.Prefix.Addr())] = added{index, a.Link}
}

// forget is called when an address is gone from its device. The caller must hold k.addrs.
func (k *Kernel) forget(a vipctl.Address) {
	addr := a.Prefix.Addr()
	if !fsm.OneLink(addr) {
		delete(k.added, spot(0, addr))
		return
	}
	maps.DeleteFunc(k.added, func(h held, was added) bool { return h.addr == addr && (a.Link == "" || was.link == a.Link) })
}

// plan finds out with which settings the address has to be there, and what has to be done for it.
func (p *placing) plan(a vipctl.Address, valid time.Duration) error {
	if !a.Prefix.IsValid() {
		return errors.New("not a valid prefix")
	}
	d, err := p.v.device(a.Link)
	if err != nil {
		return err
	}
	want := address{index: d.Index, prefix: a.Prefix, protocol: Protocol, valid: valid}
	if a.Prefix.Addr().Is4() {
		want.scope, want.label = scopeOf(a.Spec.Scope), a.Spec.Label
	} else {
		want.flags = unix.IFA_F_NODAD
	}
	var old *address
	for _, have := range p.v.on(d.Index, a.Prefix.Addr()) {
		switch {
		case !p.v.ours(have):
			return errors.New(notOurs(have))
		case p.v.asWanted(have, a, d):
			old = &have
		default:
			p.stale = append(p.stale, have)
			if have.addr().Is4() && have.flags&unix.IFA_F_SECONDARY == 0 {
				p.promote[a.Link] = true
			}
		}
	}
	ipv4 := a.Prefix.Addr().Is4() && !a.Prefix.IsSingleIP()
	if old != nil { // a renewal must not touch routes
		want.flags |= old.flags & unix.IFA_F_NOPREFIXROUTE
		want.add(&p.renewing, unix.NLM_F_REPLACE)
		p.renewed = append(p.renewed, a)
		if ipv4 && old.flags&unix.IFA_F_SECONDARY == 0 {
			p.promote[a.Link] = true
		}
		return nil
	}
	if p.v.routeless(a, d) {
		want.flags |= unix.IFA_F_NOPREFIXROUTE
	}
	want.add(&p.adding, unix.NLM_F_EXCL)
	p.fresh = append(p.fresh, a)
	if n := (network{a.Link, a.Prefix.Masked()}); ipv4 && !d.ipv4[n.prefix] && !p.first[n] {
		p.first[n], p.promote[a.Link] = true, true
	}
	return nil
}

// promoteSecondaries keeps the kernel from deleting other addresses together with ours. If an IPv4 address is the first
// one of its network on a device and goes away, by hand or because its time is over, all later ones of that network go
// too, even the host's own, unless this setting is on. Most distributions have it on.
func (k *Kernel) promoteSecondaries(link string) error {
	const name = "promote_secondaries"
	for _, scope := range []string{"all", link} {
		value, err := k.Setting("ipv4", scope, name)
		if err != nil {
			return fmt.Errorf("see whether other addresses of %s would go with ours: %w", link, err)
		}
		if value != "0" {
			return nil
		}
	}
	if err := k.Set("ipv4", link, name, "1"); err != nil {
		return fmt.Errorf("when one of ours goes, the kernel would remove later addresses of the same network from %s with it; "+
			"write net.ipv4.conf.all.%s=1 into /etc/sysctl.d/90-quorate.conf, of the host itself if this is a container, and run `sysctl --system` there: %w",
			link, name, err)
	}
	return nil
}

// RemoveAddresses removes the addresses from their devices, whatever their prefix length there is. It also removes them
// from any other device on which they are ours, because a device that is renamed while it is up keeps its addresses. So an
// address without a device is removed from wherever it is ours. A link-local one stays on other links, where it is another address.
//
// It returns nil only if another look shows that all of them are gone. An address or a device that does not exist is
// gone. An address on its device that is not ours (see Leftovers) is left alone, and that is an error. After an error
// it goes on, and the error says what is left.
func (k *Kernel) RemoveAddresses(at []vipctl.Address) error {
	k.addrs.Lock()
	defer k.addrs.Unlock()
	const looks = 3
	for look := 0; ; look++ {
		v, err := k.Look()
		if err != nil {
			return err
		}
		ours, left, err := v.standing(at)
		if err != nil {
			return err
		}
		if len(ours) == 0 || look == looks {
			for _, a := range ours {
				left = append(left, fmt.Errorf("remove %s: it came back each of %d times; another program puts it there", a.prefix, looks))
			}
			return several(left)
		}
		if err := k.takeOff(v, ours); err != nil {
			return several(append(left, err))
		}
	}
}

// RemoveLeftovers removes what Leftovers returns for these addresses, and returns those that were seen to be gone.
// After an error it goes on, and the error says what is left.
func (k *Kernel) RemoveLeftovers(addrs []netip.Addr) (removed []Found, err error) {
	these := slicesx.Set(addrs)
	among := func(a netip.Addr) bool { return these[a] }
	found, err := k.Leftovers(among)
	if err != nil || len(found) == 0 {
		return nil, err
	}
	var at []vipctl.Address
	for _, f := range found {
		at = append(at, vipctl.Address{Link: f.Link, Prefix: f.Prefix})
	}
	err = k.RemoveAddresses(at)
	left, lookErr := k.Leftovers(among)
	if lookErr != nil {
		return nil, errors.Join(err, lookErr)
	}
	return slices.DeleteFunc(found, func(f Found) bool {
		return slices.ContainsFunc(left, func(l Found) bool { return l.Link == f.Link && l.Prefix == f.Prefix })
	}), err
}

// standing returns those of the addresses that are there and are ours. For others on their own devices it says why they
// stay. It forgets those that are gone.
func (v *View) standing(at []vipctl.Address) (ours []address, stay []error, err error) {
	indices := map[string]int{}
	for _, a := range at {
		index, known := indices[a.Link]
		if !known {
			if index, err = v.k.index(a.Link); err != nil && !errors.Is(err, ErrNoLink) {
				return nil, nil, err
			}
			indices[a.Link] = index // 0 if there is no device, and so nothing on it
		}
		gone := true
		for _, i := range v.of(a.Prefix.Addr()) {
			switch have := v.addresses[i]; {
			case a.Link != "" && have.index != index && fsm.OneLink(a.Prefix.Addr()) && v.k.added[spot(have.index, a.Prefix.Addr())].link != a.Link:
			case v.ours(have):
				ours, gone = append(ours, have), false
			case have.index == index:
				stay, gone = append(stay, fmt.Errorf("remove %s from %s: %s", a.Prefix, a.Link, notOurs(have))), false
			}
		}
		if gone {
			v.k.forget(a)
		}
	}
	return ours, stay, nil
}

// takeOff deletes the addresses, beginning with the last one. If it began with the first IPv4 address of a network, the
// kernel would make the next one the first, and make all routes anew, for each address. v has what was there before.
func (k *Kernel) takeOff(v *View, off []address) error {
	if len(off) == 0 {
		return nil
	}
	k.remember(v.emptied(off))
	defer k.putBack()
	var b rtnetlink.Batch
	for _, a := range slices.Backward(off) {
		a.delete(&b)
	}
	var errs []error
	for i, err := range k.conn.Run(&b, false) {
		if err != nil && !errors.Is(err, unix.EADDRNOTAVAIL) && !errors.Is(err, unix.ENODEV) { // or it has gone by itself in the meantime
			errs = append(errs, fmt.Errorf("delete %s: %w", off[len(off)-1-i].prefix, err))
		}
	}
	return several(errs)
}
