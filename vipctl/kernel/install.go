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

// AddAddresses adds addrs to their interfaces in order, and renews the lifetime of those that
// already exist. The kernel removes them when lifetime expires; it is rounded up to whole seconds
// and limited to between one second and two minutes. A thousand addresses take one dump and a few
// system calls.
//
// An address with Spec.Permanent gets no lifetime and, for IPv6, is preferred. It outlives the
// process, so the caller must fence it. A renewal changes that setting in place.
//
// The call is all or nothing: on error, the addresses that it added are removed again in reverse
// order, and the error says so if that fails too. Addresses that existed before may or may not have
// been renewed.
//
// The host keeps its own source address and routes where possible. If the host has an address whose
// network contains a new address, the new one is added without a prefix route, so that removing it
// removes no route. Otherwise an IPv6 address gets a separate route, which leaves the host's routes
// to the same prefix unchanged. An IPv6 address with a lifetime is never preferred as a source.
// IPv6 Duplicate Address Detection is skipped, because the lease already excludes other owners and
// a tentative address would be unreachable for a second.
//
// If an IPv4 address is the first of its network on the interface, the sysctl promote_secondaries
// is enabled permanently for that interface. Otherwise the kernel would delete the later addresses
// along with it.
//
// It is an error if an address already exists and is not managed (see ManagedAddresses). A managed
// address with a different prefix length, label or scope predates a configuration change, and is
// replaced. So is one that is the primary address of its subnet in place of an earlier one in
// addrs.
//
// The error wraps ErrNoLink if an interface does not exist.
func (k *Kernel) AddAddresses(addrs []vipctl.Address, lifetime time.Duration) error {
	k.configMu.Lock()
	defer k.configMu.Unlock()
	s, err := k.Snapshot()
	if err != nil {
		return err
	}
	return k.addAddresses(s, addrs, lifetime)
}

// RenewAddresses is like AddAddresses, but uses the snapshot s, so that the renewals of many groups
// need only one dump. s must be at most a second old. Addresses that are not in s are added.
func (k *Kernel) RenewAddresses(s *Snapshot, addrs []vipctl.Address, lifetime time.Duration) error {
	k.configMu.Lock()
	defer k.configMu.Unlock()
	err := k.addAddresses(s, addrs, lifetime)
	// The snapshot is stale: an address has appeared or an interface was recreated.
	if errors.Is(err, unix.EEXIST) || errors.Is(err, ErrNoLink) {
		if s, err = k.Snapshot(); err == nil {
			err = k.addAddresses(s, addrs, lifetime)
		}
	}
	return err
}

// An addPlan holds the changes that one call to AddAddresses is about to make.
type addPlan struct {
	snapshot     *Snapshot
	renewed      []vipctl.Address
	missing      []vipctl.Address // addresses that do not exist yet
	renewBatch   rtnetlink.Batch
	addBatch     rtnetlink.Batch
	stale        []address           // managed addresses with wrong settings, removed first
	placeholders []address           // keep the stale IPv4 addresses on the host until they are added again
	displaced    map[netip.Addr]bool // see findDisplaced
	promote      map[string]bool
	newNetworks  map[linkNetwork]bool // networks that get their first IPv4 address in this call
}

// A linkNetwork is an IP network on a named interface.
type linkNetwork struct {
	link   string
	prefix netip.Prefix
}

func (k *Kernel) addAddresses(s *Snapshot, addrs []vipctl.Address, lifetime time.Duration) error {
	p := &addPlan{snapshot: s, promote: map[string]bool{}, newNetworks: map[linkNetwork]bool{}}
	p.displaced = s.findDisplaced(addrs)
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
	placeholders := k.addPlaceholders(p.placeholders)
	err := k.applyPlan(p, addrs, lifetime)
	return errors.Join(err, k.deleteAddresses(s, placeholders))
}

// applyPlan makes the changes that p holds for addrs.
func (k *Kernel) applyPlan(p *addPlan, addrs []vipctl.Address, lifetime time.Duration) error {
	s := p.snapshot
	if err := k.deleteAddresses(s, p.stale); err != nil {
		return err
	}
	if err := p.firstError(p.renewed, k.conn.Run(&p.renewBatch, true)); err != nil {
		return err
	}
	results := k.conn.Run(&p.addBatch, true)
	if err := p.firstError(p.missing, results); err != nil {
		return errors.Join(err, k.rollBack(p, results))
	}
	if err := k.renewPrefixRoutes(s, addrs, lifetime); err != nil {
		return errors.Join(err, k.rollBack(p, results))
	}
	withdrawn := k.findWithdrawnPrefixRoutes(s, addrs)
	for _, a := range addrs {
		k.recordAdded(s, a)
	}
	k.deletePrefixRoutes(s, withdrawn)
	k.restoreHostRoutes()
	return nil
}

// firstError returns the first error in results, explained for the corresponding address, or nil.
func (p *addPlan) firstError(addrs []vipctl.Address, results []error) error {
	for i, err := range results {
		if err != nil {
			return p.explainError(addrs[i], err)
		}
	}
	return nil
}

// explainError wraps the error from adding a, with the likely cause if it is known.
func (p *addPlan) explainError(a vipctl.Address, err error) error {
	switch {
	case errors.Is(err, ErrNoLink):
	case errors.Is(err, unix.ENODEV):
		err = fmt.Errorf("%w: %w", ErrNoLink, err)
	case errors.Is(err, unix.EEXIST):
		err = fmt.Errorf("another program added it concurrently: %w", err)
	case errors.Is(err, unix.EINVAL) && p.hasScopeConflict(a):
		err = fmt.Errorf("all IPv4 addresses of one subnet on an interface must have the same scope, and that of "+
			"the existing ones is not %s; use prefix length 32, or their scope: %w",
			cmp.Or(a.Spec.Scope, fsm.ScopeGlobal), err)
	case errors.Is(err, unix.EACCES) && a.Prefix.Addr().Is6():
		err = fmt.Errorf("IPv6 is disabled on the interface; set sysctl net.ipv6.conf.%s.disable_ipv6=0, %s: %w",
			a.Link, splitGroupHint, err)
	case errors.Is(err, unix.EOPNOTSUPP) && a.Prefix.Addr().Is6():
		err = fmt.Errorf("this kernel has no IPv6 support; use one that does, %s: %w", splitGroupHint, err)
	}
	return fmt.Errorf("add %s to %s: %w", a.Prefix, a.Link, err)
}

// splitGroupHint is appended to the error for adding an IPv6 address on a host without IPv6. It
// suggests a separate group because a host holds either all addresses of a group or none.
const splitGroupHint = "or move the IPv6 addresses to a separate group so that IPv4 is still served"

// hasScopeConflict reports whether another IPv4 address in the same network on the interface has a
// different scope. The kernel rejects that, but only newer versions give the reason.
func (p *addPlan) hasScopeConflict(a vipctl.Address) bool {
	d := p.snapshot.linkStates[a.Link]
	scope := kernelScope(a.Spec.Scope)
	network := a.Prefix.Masked()
	if d == nil || !a.Prefix.Addr().Is4() {
		return false
	}
	return slices.ContainsFunc(p.snapshot.addresses, func(have address) bool {
		return have.index == d.Index && have.prefix.Masked() == network && have.scope != scope
	}) || slices.ContainsFunc(p.missing, func(o vipctl.Address) bool {
		return o.Link == a.Link && o.Prefix.Masked() == network && kernelScope(o.Spec.Scope) != scope
	})
}

// rollBack removes the addresses that the plan added, including those whose reply was lost.
func (k *Kernel) rollBack(p *addPlan, results []error) error {
	var toDelete []address
	var addrs []vipctl.Address
	for i, a := range p.missing {
		if mayHaveSucceeded(results[i]) {
			toDelete = append(toDelete, address{index: p.snapshot.linkStates[a.Link].Index, prefix: a.Prefix})
			addrs = append(addrs, a)
		}
	}
	if err := k.deleteAddresses(p.snapshot, toDelete); err != nil {
		for _, a := range addrs {
			k.recordAdded(p.snapshot, a)
		}
		return fmt.Errorf("rolling back the added addresses also failed: %w", err)
	}
	return nil
}

// mayHaveSucceeded reports whether the kernel may have executed a request with the result err.
func mayHaveSucceeded(err error) bool { return err == nil || errors.Is(err, rtnetlink.ErrUnanswered) }

// recordAdded records that this Kernel added a. The caller must hold k.configMu.
func (k *Kernel) recordAdded(s *Snapshot, a vipctl.Address) {
	index := s.linkStates[a.Link].Index
	k.added[identityKey(index, a.Prefix.Addr())] = addedAddr{index, a.Link, a.Spec.NoPrefixRoute}
}

// forgetAdded deletes the record of an address that is gone from its interface. The caller must
// hold k.configMu.
func (k *Kernel) forgetAdded(a vipctl.Address) {
	addr := a.Prefix.Addr()
	if !fsm.IsIPv6LinkLocal(addr) {
		delete(k.added, identityKey(0, addr))
		return
	}
	maps.DeleteFunc(k.added, func(h addrKey, prev addedAddr) bool {
		return h.addr == addr && (a.Link == "" || prev.link == a.Link)
	})
}

// planAddress determines the settings that a needs, and adds the required changes to the plan.
func (p *addPlan) planAddress(a vipctl.Address, lifetime time.Duration) error {
	if !a.Prefix.IsValid() {
		return errors.New("not a valid prefix")
	}
	d, err := p.snapshot.lookupLink(a.Link)
	if err != nil {
		return err
	}
	want := address{index: d.Index, prefix: a.Prefix, protocol: Protocol, lifetime: lifetime}
	want.permanent = a.Spec.Permanent
	if a.Prefix.Addr().Is4() {
		want.scope = kernelScope(a.Spec.Scope)
		want.label = a.Spec.Label
	} else {
		want.flags = unix.IFA_F_NODAD | unix.IFA_F_NOPREFIXROUTE // see prefixroute.go
	}
	var old *address
	for _, have := range p.snapshot.entriesOn(d.Index, a.Prefix.Addr()) {
		switch {
		case !p.snapshot.isManaged(have):
			return errors.New(p.snapshot.foreignReason(have))
		case p.snapshot.matchesSpec(have, a, d) && !p.displaced[have.addr()]:
			old = &have
		default:
			p.stale = append(p.stale, have)
			if have.addr().Is4() {
				p.placeholders = append(p.placeholders, newPlaceholder(have, want, lifetime))
			}
			// A /32 has no secondaries. Do not ask for the sysctl, which a container cannot set.
			if have.addr().Is4() && !have.prefix.IsSingleIP() && have.flags&unix.IFA_F_SECONDARY == 0 {
				p.promote[a.Link] = true
			}
		}
	}
	ipv4 := a.Prefix.Addr().Is4() && !a.Prefix.IsSingleIP()
	if old != nil { // renew with the existing noprefixroute flag, so routes do not change
		want.flags |= old.flags & unix.IFA_F_NOPREFIXROUTE
		want.appendAdd(&p.renewBatch, unix.NLM_F_REPLACE)
		p.renewed = append(p.renewed, a)
		if ipv4 && old.flags&unix.IFA_F_SECONDARY == 0 {
			p.promote[a.Link] = true
		}
		return nil
	}
	if p.snapshot.needsNoPrefixRoute(a, d) {
		want.flags |= unix.IFA_F_NOPREFIXROUTE
	}
	want.appendAdd(&p.addBatch, unix.NLM_F_EXCL)
	p.missing = append(p.missing, a)
	if n := (linkNetwork{a.Link, a.Prefix.Masked()}); ipv4 && !d.ipv4Networks[n.prefix] && !p.newNetworks[n] {
		p.newNetworks[n] = true
		p.promote[a.Link] = true
	}
	return nil
}

// enablePromoteSecondaries stops the kernel from deleting other addresses along with a VIP. Without
// the sysctl promote_secondaries, when the primary IPv4 address of a network is deleted or expires,
// all secondary addresses of that network on the interface are deleted too, including the host's
// own. Most distributions enable it by default.
func (k *Kernel) enablePromoteSecondaries(link string) error {
	const name = "promote_secondaries"
	for _, scope := range []string{"all", link} {
		value, err := k.Sysctl("ipv4", scope, name)
		if err != nil {
			return fmt.Errorf("check promote_secondaries of %s: %w", link, err)
		}
		if value != "0" {
			return nil
		}
	}
	if err := k.SetSysctl("ipv4", link, name, "1"); err != nil {
		return fmt.Errorf("removing a VIP would make the kernel also remove the secondary addresses of its subnet "+
			"from %s; add net.ipv4.conf.all.%s=1 to /etc/sysctl.d/90-quorate.conf (on the host, if this is a "+
			"container), and run `sysctl --system` there: %w",
			link, name, err)
	}
	return nil
}

// RemoveAddresses removes addrs from their interfaces, regardless of prefix length. It also removes
// managed copies from any other interface, because an interface that is renamed while up keeps its
// addresses. An address with an empty Link is thus removed wherever it is managed. An IPv6
// link-local address is left alone on other links, where it is a different address.
//
// RemoveAddresses returns nil only after a new dump confirms that all addresses are gone. A
// nonexistent address or interface counts as gone. An unmanaged address (see ManagedAddresses) on
// the given interface is left in place and reported as an error. RemoveAddresses continues after an
// error, and the error lists what remains.
func (k *Kernel) RemoveAddresses(addrs []vipctl.Address) error {
	k.configMu.Lock()
	defer k.configMu.Unlock()
	const maxAttempts = 3
	for attempt := 0; ; attempt++ {
		s, err := k.Snapshot()
		if err != nil {
			return err
		}
		managed, errs, err := s.findRemovable(addrs)
		if err != nil {
			return err
		}
		if len(managed) == 0 || attempt == maxAttempts {
			for _, a := range managed {
				errs = append(errs, fmt.Errorf("remove %s: it reappeared %d times; another program keeps adding it",
					a.prefix, maxAttempts))
			}
			return joinErrors(errs)
		}
		if err := k.deleteAddresses(s, managed); err != nil {
			return joinErrors(append(errs, err))
		}
	}
}

// RemoveManagedAddresses removes the managed addresses (see ManagedAddresses) among addrs, and
// returns those that are confirmed to be gone. It continues after an error, and the error lists
// what remains.
func (k *Kernel) RemoveManagedAddresses(addrs []netip.Addr) (removed []InterfaceAddress, err error) {
	set := slicesx.Set(addrs)
	match := func(a netip.Addr) bool { return set[a] }
	found, err := k.ManagedAddresses(match)
	if err != nil || len(found) == 0 {
		return nil, err
	}
	var toRemove []vipctl.Address
	for _, f := range found {
		toRemove = append(toRemove, vipctl.Address{Link: f.Link, Prefix: f.Prefix})
	}
	err = k.RemoveAddresses(toRemove)
	remaining, listErr := k.ManagedAddresses(match)
	if listErr != nil {
		return nil, errors.Join(err, listErr)
	}
	return slices.DeleteFunc(found, func(f InterfaceAddress) bool {
		return slices.ContainsFunc(remaining, func(l InterfaceAddress) bool {
			return l.Link == f.Link && l.Prefix == f.Prefix
		})
	}), err
}

// findRemovable looks up addrs in the kernel and returns those that quorate manages. It also
// returns an error for each address that is on the requested interface but is not managed by
// quorate, and drops its records of addresses that no longer exist.
func (s *Snapshot) findRemovable(addrs []vipctl.Address) (managed []address, foreignErrs []error, err error) {
	indices := map[string]int{}
	for _, a := range addrs {
		index, known := indices[a.Link]
		if !known {
			if index, err = s.k.linkIndex(a.Link); err != nil && !errors.Is(err, ErrNoLink) {
				return nil, nil, err
			}
			// If the interface is missing, index is 0, which matches no address.
			indices[a.Link] = index
		}
		gone := true
		for _, i := range s.positions(a.Prefix.Addr()) {
			have := s.addresses[i]
			// The same link-local address on another interface is a different address, so skip it.
			// The exception is one that this Kernel added there while that interface was named
			// a.Link.
			elsewhere := a.Link != "" && have.index != index && fsm.IsIPv6LinkLocal(a.Prefix.Addr())
			if elsewhere && s.k.added[identityKey(have.index, a.Prefix.Addr())].link != a.Link {
				continue
			}
			switch {
			case s.isManaged(have):
				managed = append(managed, have)
				gone = false
			case have.index == index:
				foreignErrs = append(foreignErrs,
					fmt.Errorf("remove %s from %s: %s", a.Prefix, a.Link, s.foreignReason(have)))
				gone = false
			}
		}
		if gone {
			s.k.forgetAdded(a)
		}
	}
	return managed, foreignErrs, nil
}

// deleteAddresses deletes addrs in reverse order. If it started with the primary IPv4 address of a
// network, the kernel would promote the next address and rebuild all routes for every deletion. s
// is the snapshot from before the deletion.
func (k *Kernel) deleteAddresses(s *Snapshot, addrs []address) error {
	if len(addrs) == 0 {
		return nil
	}
	k.saveHostRoutes(s.linksLosingIPv4(addrs))
	defer k.restoreHostRoutes()
	var b rtnetlink.Batch
	for _, a := range slices.Backward(addrs) {
		a.appendDelete(&b)
	}
	var errs []error
	for i, err := range k.conn.Run(&b, false) {
		// These two errors mean that the address is already gone.
		if err != nil && !errors.Is(err, unix.EADDRNOTAVAIL) && !errors.Is(err, unix.ENODEV) {
			errs = append(errs, fmt.Errorf("delete %s: %w", addrs[len(addrs)-1-i].prefix, err))
		}
	}
	k.deletePrefixRoutes(s, addrs)
	return joinErrors(errs)
}
