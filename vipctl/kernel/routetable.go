package kernel

import (
	"errors"
	"maps"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/util/cputime"
	"github.com/quorate/quorate/vipctl/rtnetlink"
)

// The kernel walks a whole routing table for a dump, even if a filter leaves only our few routes.
// With a full BGP table, that takes longer than a planned move. The Kernel therefore remembers the
// managed routes and asks the kernel about each one (see confirmRoute). It dumps a table only if
// the answer is unexpected or inconclusive.

// A tableID identifies a routing table.
type tableID struct {
	family byte
	number uint32
}

func (key routeKey) tableID() tableID { return tableID{addrFamily(key.to.Addr()), key.table} }

// dumpRequest returns a request for the table's routes with the given protocol. A zero protocol or
// table number matches any.
func (id tableID) dumpRequest(protocol byte) *rtnetlink.Batch {
	body := make([]byte, unix.SizeofRtMsg)
	body[0] = id.family
	body[5] = protocol
	request := rtnetlink.DumpRequest(unix.RTM_GETROUTE, body)
	request.Attr32(unix.RTA_TABLE, id.number)
	return request
}

// A routeTable is what a Kernel knows about the managed routes of one routing table. Kernel.configMu
// guards it.
type routeTable struct {
	k  *Kernel
	id tableID
	// routes is the result of the last dump, with the Kernel's own changes since then.
	routes map[routeKey][]route
	// hidden has those of routes that confirmRoute could not see although a dump showed them.
	hidden        map[route]bool
	nextRefreshAt time.Time
}

// tableOf returns the table that holds the routes with the given key. The caller must hold
// k.configMu.
func (k *Kernel) tableOf(key routeKey) *routeTable {
	id := key.tableID()
	if k.tables[id] == nil {
		k.tables[id] = &routeTable{k: k, id: id, routes: map[routeKey][]route{}, hidden: map[route]bool{}}
	}
	return k.tables[id]
}

// reload dumps the table's managed routes.
func (t *routeTable) reload() error {
	found, err := dump(t.k, "routes", t.id.dumpRequest(Protocol), func(entry []byte) (route, bool) {
		r, ok := parseRoute(entry)
		return r, ok && r.key.tableID() == t.id
	})
	if err != nil && !isMissingTable(err) {
		return err
	}
	clear(t.routes)
	for _, r := range found {
		t.remember(r)
	}
	maps.DeleteFunc(t.hidden, func(r route, _ bool) bool { return !t.contains(r) })
	return nil
}

func (t *routeTable) contains(r route) bool { return slices.Contains(t.routes[r.key], r) }

// remember records that r exists.
func (t *routeTable) remember(r route) {
	if !t.contains(r) {
		t.routes[r.key] = append(t.routes[r.key], r)
	}
}

// forget records that r has been deleted.
func (t *routeTable) forget(r route) {
	t.routes[r.key] = slices.DeleteFunc(t.routes[r.key], func(have route) bool { return have == r })
	if len(t.routes[r.key]) == 0 {
		delete(t.routes, r.key)
	}
	delete(t.hidden, r)
}

// isMissingTable reports whether a dump failed because its table has never had a route.
func isMissingTable(err error) bool { return errors.Is(err, unix.ENOENT) }

const (
	// cheapDumpTime is the CPU time up to which refresh does not limit dumps. The kernel walks
	// tens of thousands of routes in that time.
	cheapDumpTime = 2 * time.Millisecond
	// refreshPauseFactor limits the rest to 0.5 % of one CPU.
	refreshPauseFactor = 200
)

// refresh is like reload, but does nothing if the table is large and was refreshed recently.
func (t *routeTable) refresh() error {
	if time.Now().Before(t.nextRefreshAt) {
		return nil
	}
	var err error
	cost := cputime.Measure(func() { err = t.reload() })
	if err == nil {
		t.nextRefreshAt = time.Now().Add((cost - cheapDumpTime) * refreshPauseFactor)
	}
	return err
}

// findGroupRoutes returns the known routes that were installed for r, with any settings. Earlier
// releases installed every route under its configured key.
func (t *routeTable) findGroupRoutes(r fsm.Route) (found []route) {
	for _, key := range slices.Compact([]routeKey{newRouteKey(r), configuredKey(r)}) {
		found = append(found, t.routes[key]...)
	}
	return slices.DeleteFunc(found, route.isPrefixRoute)
}

// A tableSet holds the tables that one operation has dumped, so that many routes share a dump.
type tableSet map[*routeTable]bool

// once calls update, which is reload or refresh, unless t is already in the set.
func (set tableSet) once(t *routeTable, update func() error) error {
	if set[t] {
		return nil
	}
	err := update()
	set[t] = err == nil
	return err
}

// hasRoute reports whether the managed route r exists. The caller must hold k.configMu.
func (s *Snapshot) hasRoute(r route) (exists bool, err error) {
	if _, asked := s.confirmedRoutes[r]; !asked { // a thousand VIPs can share one prefix route
		s.confirmedRoutes[r] = s.k.confirmRoute(r)
	}
	table := s.k.tableOf(r.key)
	switch {
	case s.confirmedRoutes[r]:
		table.remember(r)
		delete(table.hidden, r)
		return true, nil
	case table.contains(r) && !table.hidden[r]: // the route has probably just been deleted
		err = s.reloadedTables.once(table, table.reload)
	default:
		err = s.refreshedTables.once(table, table.refresh)
	}
	if err != nil || !table.contains(r) {
		return false, err
	}
	table.hidden[r] = true
	return true, nil
}
