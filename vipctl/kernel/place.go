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
func (k *Kernel) AddAddresses(addrs []vipctl.Address, lifetime time.Duration) error {
	k.configMu.Lock()
	defer k.configMu.Unlock()
	v, err := k.Look()
	if err != nil {
		return err
	}
	return k.addAddresses(v, addrs, lifetime)
}

// RenewAddresses does the same as AddAddresses, but uses a View that is at most a second old. So the renewals of many
// groups need only one look. Addresses that the View does not have are added.
func (k *Kernel) RenewAddresses(v *View, addrs []vipctl.Address, lifetime time.Duration) error {
	k.configMu.Lock()
	defer k.configMu.Unlock()
	err := k.addAddresses(v, addrs, lifetime)
	if errors.Is(err, unix.EEXIST) || errors.Is(err, ErrNoLink) { // it has appeared since then, or the device was made anew
		if v, err = k.Look(); err == nil {
			err = k.addAddresses(v, addrs, lifetime)
		}
	}
	return err
}

// A placing has what one call of AddAddresses is about to do.
type addPlan struct {
	v           *View
	renewed     []vipctl.Address
	missing     []vipctl.Address // addresses that are not there yet
	renewBatch  rtnetlink.Batch
	addBatch    rtnetlink.Batch
	stale       []address // ours with wrong settings, which are removed first
	promote     map[string]bool
	newNetworks map[linkNetwork]bool // the networks that get their first IPv4 address by this call
}

// A network is one on a device.
type linkNetwork struct {
	link   string
	prefix netip.Prefix
}

func (k *Kernel) addAddresses(v *View, addrs []vipctl.Address, lifetime time.Duration) error {
	p := &addPlan{v: v, promote: map[string]bool{}, newNetworks: map[linkNetwork]bool{}}
	for _, a := range addrs {
		if err := p.planAddress(a, lifetime); err != nil {
			return p.explainError(a, err)
		}
	}
	for link := range p.promote {
		if err := k.enablePromoteSecondaries(link); err != nil {
			return err
		}
	}
	if err := k.deleteAddresses(v, p.stale); err != nil {
		return err
	}
	if err := p.firstError(p.renewed, k.conn.Run(&p.renewBatch, true)); err != nil {
		return err
	}
	results := k.conn.Run(&p.addBatch, true)
	if err := p.firstError(p.missing, results); err != nil {
		return errors.Join(err, k.rollBack(p, results))
	}
	for _, a := range addrs {
		k.recordAdded(v, a)
	}
	k.restoreHostRoutes()
	return nil
}

// firstOf returns the first error that the kernel gave.
func (p *addPlan) firstError(addrs []vipctl.Address, results []error) error {
	for i, err := range results {
		if err != nil {
			return p.explainError(addrs[i], err)
		}
	}
	return nil
}

// failed says why an address could not be added, if that can be known.
func (p *addPlan) explainError(a vipctl.Address, err error) error {
	switch {
	case errors.Is(err, ErrNoLink):
	case errors.Is(err, unix.ENODEV):
		err = fmt.Errorf("%w: %w", ErrNoLink, err)
	case errors.Is(err, unix.EEXIST):
		err = fmt.Errorf("another program has put it there meanwhile: %w", err)
	case errors.Is(err, unix.EINVAL) && p.hasScopeConflict(a):
		err = fmt.Errorf("on one device all IPv4 addresses of one network have one scope, and those that are there have another than %s; "+
			"give it a length of 32, or their scope: %w", cmp.Or(a.Spec.Scope, fsm.ScopeGlobal), err)
	case errors.Is(err, unix.EACCES) && a.Prefix.Addr().Is6():
		err = fmt.Errorf("IPv6 is switched off there; set sysctl net.ipv6.conf.%s.disable_ipv6=0, %s: %w", a.Link, splitGroupHint, err)
	case errors.Is(err, unix.EOPNOTSUPP) && a.Prefix.Addr().Is6():
		err = fmt.Errorf("this kernel has no IPv6; have one that has, %s: %w", splitGroupHint, err)
	}
	return fmt.Errorf("add %s to %s: %w", a.Prefix, a.Link, err)
}

// ipv4AtLeast is the way out for a host that cannot have IPv6, because a host has all addresses of a group or none.
const splitGroupHint = "or give the IPv6 addresses a group of their own, so that IPv4 at least is served"

// otherScope reports whether an address of the same network has another scope on the device. The kernel refuses that,
// but only newer versions say why.
func (p *addPlan) hasScopeConflict(a vipctl.Address) bool {
	d, scope, network := p.v.linkStates[a.Link], kernelScope(a.Spec.Scope), a.Prefix.Masked()
	if d == nil || !a.Prefix.Addr().Is4() {
		return false
	}
	return slices.ContainsFunc(p.v.addresses, func(have address) bool {
		return have.index == d.Index && have.prefix.Masked() == network && have.scope != scope
	}) || slices.ContainsFunc(p.missing, func(o vipctl.Address) bool {
		return o.Link == a.Link && o.Prefix.Masked() == network && kernelScope(o.Spec.Scope) != scope
	})
}

// undo removes the addresses that were added, and those that may have been.
func (k *Kernel) rollBack(p *addPlan, results []error) error {
	var toDelete []address
	var addrs []vipctl.Address
	for i, a := range p.missing {
		if results[i] == nil || errors.Is(results[i], rtnetlink.ErrUnanswered) {
			toDelete, addrs = append(toDelete, address{index: p.v.linkStates[a.Link].Index, prefix: a.Prefix}), append(addrs, a)
		}
	}
	if err := k.deleteAddresses(p.v, toDelete); err != nil {
		for _, a := range addrs {
			k.recordAdded(p.v, a)
		}
		return fmt.Errorf("and what was added could not be taken off again: %w", err)
	}
	return nil
}

// note keeps in mind that this Kernel has added an address. The caller must hold k.addrs.
func (k *Kernel) recordAdded(v *View, a vipctl.Address) {
	index := v.linkStates[a.Link].Index
	k.added[identityKey(index, a.Prefix.Addr())] = addedAddr{index, a.Link}
}

// forget is called when an address is gone from its device. The caller must hold k.addrs.
func (k *Kernel) forgetAdded(a vipctl.Address) {
	addr := a.Prefix.Addr()
	if !fsm.OneLink(addr) {
		delete(k.added, identityKey(0, addr))
		return
	}
	maps.DeleteFunc(k.added, func(h addrKey, prev addedAddr) bool { return h.addr == addr && (a.Link == "" || prev.link == a.Link) })
}

// plan finds out with which settings the address has to be there, and what has to be done for it.
func (p *addPlan) planAddress(a vipctl.Address, lifetime time.Duration) error {
	if !a.Prefix.IsValid() {
		return errors.New("not a valid prefix")
	}
	d, err := p.v.lookupLink(a.Link)
	if err != nil {
		return err
	}
	want := address{index: d.Index, prefix: a.Prefix, protocol: Protocol, lifetime: lifetime}
	if a.Prefix.Addr().Is4() {
		want.scope, want.label = kernelScope(a.Spec.Scope), a.Spec.Label
	} else {
		want.flags = unix.IFA_F_NODAD
	}
	var old *address
	for _, have := range p.v.entriesOn(d.Index, a.Prefix.Addr()) {
		switch {
		case !p.v.isOurs(have):
			return errors.New(foreignReason(have))
		case p.v.matchesSpec(have, a, d):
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
		want.appendAdd(&p.renewBatch, unix.NLM_F_REPLACE)
		p.renewed = append(p.renewed, a)
		if ipv4 && old.flags&unix.IFA_F_SECONDARY == 0 {
			p.promote[a.Link] = true
		}
		return nil
	}
	if p.v.needsNoPrefixRoute(a, d) {
		want.flags |= unix.IFA_F_NOPREFIXROUTE
	}
	want.appendAdd(&p.addBatch, unix.NLM_F_EXCL)
	p.missing = append(p.missing, a)
	if n := (linkNetwork{a.Link, a.Prefix.Masked()}); ipv4 && !d.ipv4Networks[n.prefix] && !p.newNetworks[n] {
		p.newNetworks[n], p.promote[a.Link] = true, true
	}
	return nil
}

// promoteSecondaries keeps the kernel from deleting other addresses together with ours. If an IPv4 address is the first
// one of its network on a device and goes away, by hand or because its time is over, all later ones of that network go
// too, even the host's own, unless this setting is on. Most distributions have it on.
func (k *Kernel) enablePromoteSecondaries(link string) error {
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
func (k *Kernel) RemoveAddresses(addrs []vipctl.Address) error {
	k.configMu.Lock()
	defer k.configMu.Unlock()
	const maxAttempts = 3
	for attempt := 0; ; attempt++ {
		v, err := k.Look()
		if err != nil {
			return err
		}
		ours, errs, err := v.findRemovable(addrs)
		if err != nil {
			return err
		}
		if len(ours) == 0 || attempt == maxAttempts {
			for _, a := range ours {
				errs = append(errs, fmt.Errorf("remove %s: it came back each of %d times; another program puts it there", a.prefix, maxAttempts))
			}
			return joinErrors(errs)
		}
		if err := k.deleteAddresses(v, ours); err != nil {
			return joinErrors(append(errs, err))
		}
	}
}

// RemoveLeftovers removes what Leftovers returns for these addresses, and returns those that were seen to be gone.
// After an error it goes on, and the error says what is left.
func (k *Kernel) RemoveLeftovers(addrs []netip.Addr) (removed []Found, err error) {
	set := slicesx.Set(addrs)
	match := func(a netip.Addr) bool { return set[a] }
	found, err := k.Leftovers(match)
	if err != nil || len(found) == 0 {
		return nil, err
	}
	var toRemove []vipctl.Address
	for _, f := range found {
		toRemove = append(toRemove, vipctl.Address{Link: f.Link, Prefix: f.Prefix})
	}
	err = k.RemoveAddresses(toRemove)
	remaining, listErr := k.Leftovers(match)
	if listErr != nil {
		return nil, errors.Join(err, listErr)
	}
	return slices.DeleteFunc(found, func(f Found) bool {
		return slices.ContainsFunc(remaining, func(l Found) bool { return l.Link == f.Link && l.Prefix == f.Prefix })
	}), err
}

// standing returns those of the addresses that are there and are ours. For others on their own devices it says why they
// stay. It forgets those that are gone.
func (v *View) findRemovable(addrs []vipctl.Address) (ours []address, foreignErrs []error, err error) {
	indices := map[string]int{}
	for _, a := range addrs {
		index, known := indices[a.Link]
		if !known {
			if index, err = v.k.linkIndex(a.Link); err != nil && !errors.Is(err, ErrNoLink) {
				return nil, nil, err
			}
			indices[a.Link] = index // 0 if there is no device, and so nothing on it
		}
		gone := true
		for _, i := range v.positions(a.Prefix.Addr()) {
			switch have := v.addresses[i]; {
			case a.Link != "" && have.index != index && fsm.OneLink(a.Prefix.Addr()) && v.k.added[identityKey(have.index, a.Prefix.Addr())].link != a.Link:
			case v.isOurs(have):
				ours, gone = append(ours, have), false
			case have.index == index:
				foreignErrs, gone = append(foreignErrs, fmt.Errorf("remove %s from %s: %s", a.Prefix, a.Link, foreignReason(have))), false
			}
		}
		if gone {
			v.k.forgetAdded(a)
		}
	}
	return ours, foreignErrs, nil
}

// takeOff deletes the addresses, beginning with the last one. If it began with the first IPv4 address of a network, the
// kernel would make the next one the first, and make all routes anew, for each address. v has what was there before.
func (k *Kernel) deleteAddresses(v *View, addrs []address) error {
	if len(addrs) == 0 {
		return nil
	}
	k.saveHostRoutes(v.linksLosingIPv4(addrs))
	defer k.restoreHostRoutes()
	var b rtnetlink.Batch
	for _, a := range slices.Backward(addrs) {
		a.appendDelete(&b)
	}
	var errs []error
	for i, err := range k.conn.Run(&b, false) {
		if err != nil && !errors.Is(err, unix.EADDRNOTAVAIL) && !errors.Is(err, unix.ENODEV) { // or it has gone by itself in the meantime
			errs = append(errs, fmt.Errorf("delete %s: %w", addrs[len(addrs)-1-i].prefix, err))
		}
	}
	return joinErrors(errs)
}
