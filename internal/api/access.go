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
type accessLevel uint8

const (
	// passer is anyone who reaches the port of http.
	accessAnonymous accessLevel = iota
	// reader is a member of group quorate-read, who also sees what the programs of checks print.
	accessReader
	// operator is a member of group quorate.
	accessOperator
	// owner is root, or the daemon's own user. Which documents an operator may not apply depends on the document: see mayHave in
	// internal/admin.
	accessRoot
)

// String returns who that is, for errors.
func (a accessLevel) String() string {
	return [...]string{"anyone", "group " + readGroup, "group " + socketGroup, "root and the daemon's user"}[a]
}

// A route is one thing that can be asked, as both the server and the client know it.
type route struct {
	method      string        // GET if it is empty
	path        string        // with {name} for a part that the client fills in
	minAccess   accessLevel   // who may ask
	timeout     time.Duration // how long the answer may take; zero for that of a question to the agent's loop
	bodyLimit   int64         // the longest body of a request; zero for maxBody
	successCode int           // the status of an answer that is no error; zero for 200
}

const post = http.MethodPost

var (
	routeStatus  = route{path: "/v1/status"}
	routeVRRP    = route{path: "/v1/vrrp"}
	routeEvents  = route{path: "/v1/events"}
	routeHistory = route{path: "/v1/history", timeout: AdminTimeout}
	routeExplain = route{path: "/v1/explain/{name}", timeout: AdminTimeout}
	routeHealth  = route{path: "/healthz"}
	routeReady   = route{path: "/readyz"}
	routeMetrics = route{path: "/metrics"} // the answer is not JSON
	routeLive    = route{path: "/v1/live"}

	routeKeys = route{path: "/v1/keys", minAccess: accessReader, timeout: AdminTimeout}

	routeRevision = route{path: "/v1/history/{name}", minAccess: accessOperator, timeout: AdminTimeout} // it has passwords of VRRP
	routeSnapshot = route{path: "/v1/snapshot", minAccess: accessOperator, timeout: AdminTimeout}
	routeMove     = route{post, "/v1/move", accessOperator, MoveTimeout, 0, 0}
	routeRelease  = route{post, "/v1/release", accessOperator, 0, 0, http.StatusAccepted}
	routeDoctor   = route{method: post, path: "/v1/doctor", minAccess: accessOperator} // the request says how long it takes
	routeTry      = route{method: post, path: "/v1/try", minAccess: accessOperator}    // and here too
	routeDrain    = route{post, "/v1/drain", accessOperator, AdminTimeout, 0, 0}
	routeUndrain  = route{post, "/v1/undrain", accessOperator, AdminTimeout, 0, 0}
	routeRemove   = route{post, "/v1/remove", accessOperator, AdminTimeout, 0, 0}
	routeApply    = route{post, "/v1/apply", accessOperator, AdminTimeout, maxDocumentSize, 0}
	routeRollback = route{post, "/v1/rollback", accessOperator, AdminTimeout, 0, 0}
	routeRestore  = route{post, "/v1/restore", accessOperator, AdminTimeout, maxSnapshotSize, 0}

	routeRotateKey = route{post, "/v1/keys-rotate", accessRoot, AdminTimeout, 0, 0}
	routeCoreTrace = route{path: "/debug/core", minAccess: accessRoot, timeout: debugTimeout}
	// These say what the process does, by the paths that `go tool pprof` knows.
	routeCPUProfile   = route{path: "/debug/pprof/profile", minAccess: accessRoot}
	routeExecTrace    = route{path: "/debug/pprof/trace", minAccess: accessRoot}
	routeNamedProfile = route{path: "/debug/pprof/{name}", minAccess: accessRoot, timeout: debugTimeout}
)

// of returns the route with the part that the client fills in.
func (rt route) withName(name string) route {
	rt.path = strings.Replace(rt.path, "{name}", url.PathEscape(name), 1)
	return rt
}

// in returns the route with another time.
func (rt route) withTimeout(timeout time.Duration) route {
	rt.timeout = timeout
	return rt
}

// routes returns what answers each route with JSON, and raw returns what answers the others.
func (h *handler) jsonRoutes() map[route]func(*http.Request) (any, error) {
	return map[route]func(*http.Request) (any, error){
		routeStatus: queryHandler(h.agent.Status), routeVRRP: queryHandler(h.agent.VRRP), routeEvents: h.handleEvents, routeHistory: h.handleHistory, routeExplain: h.handleExplain,
		routeHealth: h.handleHealth, routeReady: h.handleReady, routeKeys: h.handleKeys, routeRevision: h.handleRevision, routeSnapshot: h.handleSnapshot,
		routeMove: withJSONBody(h.handleMove), routeRelease: withJSONBody(h.handleRelease), routeDoctor: withJSONBody(h.handleDoctor), routeTry: withJSONBody(h.handleTry),
		routeDrain: withJSONBody(h.drainHandler("drain", true)), routeUndrain: withJSONBody(h.drainHandler("undrain", false)), routeRemove: withJSONBody(h.handleRemove),
		routeApply: withJSONBody(h.handleApply), routeRollback: withJSONBody(h.handleRollback), routeRestore: withJSONBody(h.handleRestore), routeRotateKey: withJSONBody(h.handleRotateKey),
	}
}

func (h *handler) rawRoutes() map[route]http.HandlerFunc {
	out := map[route]http.HandlerFunc{routeCoreTrace: h.handleCoreTrace, routeCPUProfile: pprof.Profile, routeExecTrace: pprof.Trace, routeNamedProfile: pprof.Index}
	if h.metrics != nil {
		out[routeMetrics], out[routeLive] = h.metrics.ServeHTTP, h.handleLive
		for path, file := range webui.Files() {
			out[route{path: path}] = file
		}
	}
	return out
}

// everybody is for a listener on which all clients have the same rights.
func fixedAccess(level accessLevel) func(*http.Request) accessLevel {
	return func(*http.Request) accessLevel { return level }
}

// bySocket returns the rights of a client of the socket that group quorate may use.
func socketAccess(r *http.Request) accessLevel {
	if IsPrivileged(requestUser(r)) {
		return accessRoot
	}
	return accessOperator
}

// readSocket returns the path of the socket for group quorate-read, which is beside the one for group quorate.
func readOnlySocketPath(path string) string {
	return strings.TrimSuffix(path, filepath.Ext(path)) + "-read" + filepath.Ext(path)
}
