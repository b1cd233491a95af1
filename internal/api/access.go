package api

import (
	"net/http"
	"net/http/pprof"
	"net/url"
	"path/filepath"
	"strings"
	"time"

	"github.com/quorate/quorate/internal/api/webui"
)

// An access says who asks. Each value allows what the ones before it allow, and more. The table below has what that is, and
// docs/security.md explains it to people.
type access uint8

const (
	// passer is anyone who reaches the port of http.
	passer access = iota
	// reader is a member of group quorate-read, who also sees what the programs of checks print.
	reader
	// operator is a member of group quorate.
	operator
	// owner is root, or the daemon's own user. Which documents an operator may not apply depends on the document: see mayHave in
	// internal/admin.
	owner
)

// String returns who that is, for errors.
func (a access) String() string {
	return [...]string{"anyone", "group " + readGroup, "group " + socketGroup, "root and the daemon's user"}[a]
}

// A route is one thing that can be asked, as both the server and the client know it.
type route struct {
	method string        // GET if it is empty
	path   string        // with {name} for a part that the client fills in
	least  access        // who may ask
	takes  time.Duration // how long the answer may take; zero for that of a question to the agent's loop
	body   int64         // the longest body of a request; zero for maxBody
	code   int           // the status of an answer that is no error; zero for 200
}

const post = http.MethodPost

var (
	toStatus  = route{path: "/v1/status"}
	toVRRP    = route{path: "/v1/vrrp"}
	toEvents  = route{path: "/v1/events"}
	toHistory = route{path: "/v1/history", takes: AdminTime}
	toExplain = route{path: "/v1/explain/{name}", takes: AdminTime}
	toHealth  = route{path: "/healthz"}
	toReady   = route{path: "/readyz"}
	toMetrics = route{path: "/metrics"} // the answer is not JSON
	toLive    = route{path: "/v1/live"}

	toKeys = route{path: "/v1/keys", least: reader, takes: AdminTime}

	toRevision = route{path: "/v1/history/{name}", least: operator, takes: AdminTime} // it has passwords of VRRP
	toSnapshot = route{path: "/v1/snapshot", least: operator, takes: AdminTime}
	toMove     = route{post, "/v1/move", operator, MoveTime, 0, 0}
	toRelease  = route{post, "/v1/release", operator, 0, 0, http.StatusAccepted}
	toDoctor   = route{method: post, path: "/v1/doctor", least: operator} // the request says how long it takes
	toTry      = route{method: post, path: "/v1/try", least: operator}    // and here too
	toDrain    = route{post, "/v1/drain", operator, AdminTime, 0, 0}
	toUndrain  = route{post, "/v1/undrain", operator, AdminTime, 0, 0}
	toRemove   = route{post, "/v1/remove", operator, AdminTime, 0, 0}
	toApply    = route{post, "/v1/apply", operator, AdminTime, maxDocument, 0}
	toRollback = route{post, "/v1/rollback", operator, AdminTime, 0, 0}
	toRestore  = route{post, "/v1/restore", operator, AdminTime, maxSnapshot, 0}

	toRotate = route{post, "/v1/keys-rotate", owner, AdminTime, 0, 0}
	toCore   = route{path: "/debug/core", least: owner, takes: debugTime}
	// These say what the process does, by the paths that `go tool pprof` knows.
	toProfile  = route{path: "/debug/pprof/profile", least: owner}
	toTrace    = route{path: "/debug/pprof/trace", least: owner}
	toProfiles = route{path: "/debug/pprof/{name}", least: owner, takes: debugTime}
)

// of returns the route with the part that the client fills in.
func (rt route) of(name string) route {
	rt.path = strings.Replace(rt.path, "{name}", url.PathEscape(name), 1)
	return rt
}

// in returns the route with another time.
func (rt route) in(takes time.Duration) route {
	rt.takes = takes
	return rt
}

// routes returns what answers each route with JSON, and raw returns what answers the others.
func (h *handler) routes() map[route]func(*http.Request) (any, error) {
	return map[route]func(*http.Request) (any, error){
		toStatus: asking(h.agent.Status), toVRRP: asking(h.agent.VRRP), toEvents: h.events, toHistory: h.history, toExplain: h.explain,
		toHealth: h.health, toReady: h.ready, toKeys: h.keys, toRevision: h.revision, toSnapshot: h.snapshot,
		toMove: reading(h.move), toRelease: reading(h.release), toDoctor: reading(h.doctor), toTry: reading(h.try),
		toDrain: reading(h.drain("drain", true)), toUndrain: reading(h.drain("undrain", false)), toRemove: reading(h.remove),
		toApply: reading(h.apply), toRollback: reading(h.rollback), toRestore: reading(h.restore), toRotate: reading(h.rotate),
	}
}

func (h *handler) raw() map[route]http.HandlerFunc {
	out := map[route]http.HandlerFunc{toCore: h.core, toProfile: pprof.Profile, toTrace: pprof.Trace, toProfiles: pprof.Index}
	if h.metrics != nil {
		out[toMetrics], out[toLive] = h.metrics.ServeHTTP, h.live
		for path, file := range webui.Files() {
			out[route{path: path}] = file
		}
	}
	return out
}

// everybody is for a listener on which all clients have the same rights.
func everybody(are access) func(*http.Request) access {
	return func(*http.Request) access { return are }
}

// bySocket returns the rights of a client of the socket that group quorate may use.
func bySocket(r *http.Request) access {
	if Trusted(userOf(r)) {
		return owner
	}
	return operator
}

// readSocket returns the path of the socket for group quorate-read, which is beside the one for group quorate.
func readSocket(path string) string {
	return strings.TrimSuffix(path, filepath.Ext(path)) + "-read" + filepath.Ext(path)
}
