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

// An accessLevel is the privilege level of an API client. Each level includes the ones before it.
// The routes below state the level they require, and docs/security.md describes the levels for
// operators.
type accessLevel uint8

const (
	// accessAnonymous is any client that can reach the TCP address configured as `http`.
	accessAnonymous accessLevel = iota
	// accessReader is a member of the quorate-read group. Readers also see health check output.
	accessReader
	// accessOperator is a member of the quorate group.
	accessOperator
	// accessRoot is root or the daemon's own user. Some configuration changes also require this
	// level, depending on their content: see checkUnprivilegedChange in internal/admin.
	accessRoot
)

// String describes the users at this level, for error messages.
func (a accessLevel) String() string {
	return [...]string{"anyone", "group " + readGroup, "group " + socketGroup, "root and the daemon's user"}[a]
}

// A route describes one API endpoint. The server and the client share the same definitions.
type route struct {
	method      string        // empty means GET
	path        string        // may contain a {name} placeholder
	minAccess   accessLevel   // lowest level that may use the route
	timeout     time.Duration // time limit for the response; zero if the handler sets its own
	bodyLimit   int64         // maximum request body in bytes; zero means maxBodySize
	successCode int           // HTTP status on success; zero means 200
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
	routeMetrics = route{path: "/metrics"} // the response is not JSON
	routeLive    = route{path: "/v1/live"}

	routeKeys = route{path: "/v1/keys", minAccess: accessReader, timeout: AdminTimeout}

	// The response contains VRRP passwords.
	routeRevision = route{path: "/v1/history/{name}", minAccess: accessOperator, timeout: AdminTimeout}
	routeSnapshot = route{path: "/v1/snapshot", minAccess: accessOperator, timeout: AdminTimeout}
	routeMove     = route{post, "/v1/move", accessOperator, MoveTimeout, 0, 0}
	routeRelease  = route{post, "/v1/release", accessOperator, 0, 0, http.StatusAccepted}
	// The timeout depends on the request.
	routeDoctor = route{method: post, path: "/v1/doctor", minAccess: accessOperator}
	// The timeout depends on the request.
	routeTry      = route{method: post, path: "/v1/try", minAccess: accessOperator}
	routeDrain    = route{post, "/v1/drain", accessOperator, AdminTimeout, 0, 0}
	routeUndrain  = route{post, "/v1/undrain", accessOperator, AdminTimeout, 0, 0}
	routeRemove   = route{post, "/v1/remove", accessOperator, AdminTimeout, 0, 0}
	routeApply    = route{post, "/v1/apply", accessOperator, AdminTimeout, maxDocumentSize, 0}
	routeRollback = route{post, "/v1/rollback", accessOperator, AdminTimeout, 0, 0}
	routeRestore  = route{post, "/v1/restore", accessOperator, AdminTimeout, maxSnapshotSize, 0}
	routeRerun    = route{post, "/v1/rerun", accessOperator, AdminTimeout, 0, http.StatusAccepted}
	// Each request can cause one to another node, without the limits of a throttledAgent.
	routeGroup = route{path: "/v1/groups/{name}", minAccess: accessOperator, timeout: AdminTimeout}

	routeSubnets      = route{path: "/v1/subnets", minAccess: accessOperator, timeout: AdminTimeout}
	routeVotePriority = route{post, "/v1/vote-priority", accessOperator, AdminTimeout, 0, 0}

	routeRotateKey = route{post, "/v1/keys-rotate", accessRoot, rotateKeyTimeout, 0, 0}
	routeCoreTrace = route{path: "/debug/core", minAccess: accessRoot, timeout: debugTimeout}
	// Profiling endpoints, at the paths that `go tool pprof` expects.
	routeCPUProfile   = route{path: "/debug/pprof/profile", minAccess: accessRoot}
	routeExecTrace    = route{path: "/debug/pprof/trace", minAccess: accessRoot}
	routeNamedProfile = route{path: "/debug/pprof/{name}", minAccess: accessRoot, timeout: debugTimeout}
)

// withName returns a copy of the route with the {name} placeholder filled in.
func (rt route) withName(name string) route {
	rt.path = strings.Replace(rt.path, "{name}", url.PathEscape(name), 1)
	return rt
}

// withTimeout returns a copy of the route with a different timeout.
func (rt route) withTimeout(timeout time.Duration) route {
	rt.timeout = timeout
	return rt
}

// jsonRoutes returns the handlers of the routes that respond with JSON. See rawRoutes for the rest.
func (h *handler) jsonRoutes() map[route]func(*http.Request) (any, error) {
	return map[route]func(*http.Request) (any, error){
		routeStatus:    queryHandler(h.agent.Status),
		routeVRRP:      queryHandler(h.agent.VRRP),
		routeEvents:    h.handleEvents,
		routeHistory:   h.handleHistory,
		routeExplain:   h.handleExplain,
		routeHealth:    h.handleHealth,
		routeReady:     h.handleReady,
		routeKeys:      h.handleKeys,
		routeSubnets:   h.handleSubnets,
		routeRevision:  h.handleRevision,
		routeSnapshot:  h.handleSnapshot,
		routeMove:      withJSONBody(h.handleMove),
		routeRerun:     withJSONBody(h.handleRerun),
		routeGroup:     h.handleGroup,
		routeRelease:   withJSONBody(h.handleRelease),
		routeDoctor:    withJSONBody(h.handleDoctor),
		routeTry:       withJSONBody(h.handleTry),
		routeDrain:     withJSONBody(h.drainHandler("drain", true)),
		routeUndrain:   withJSONBody(h.drainHandler("undrain", false)),
		routeRemove:    withJSONBody(h.handleRemove),
		routeApply:     withJSONBody(h.handleApply),
		routeRollback:  withJSONBody(h.handleRollback),
		routeRestore:   withJSONBody(h.handleRestore),
		routeRotateKey: withJSONBody(h.handleRotateKey),

		routeVotePriority: withJSONBody(h.handleVotePriority),
	}
}

func (h *handler) rawRoutes() map[route]http.HandlerFunc {
	out := map[route]http.HandlerFunc{
		routeCoreTrace:    h.handleCoreTrace,
		routeCPUProfile:   pprof.Profile,
		routeExecTrace:    pprof.Trace,
		routeNamedProfile: pprof.Index,
	}
	if h.metrics != nil {
		out[routeMetrics] = h.metrics.ServeHTTP
		out[routeLive] = h.handleLive
		for path, file := range webui.Files() {
			out[route{path: path}] = file
		}
	}
	return out
}

// fixedAccess returns an access function that grants the same level to every client of a listener.
func fixedAccess(level accessLevel) func(*http.Request) accessLevel {
	return func(*http.Request) accessLevel { return level }
}

// socketAccess returns the access level of a client on the main socket, which is open to the
// quorate group.
func socketAccess(r *http.Request) accessLevel {
	if IsPrivileged(requestUser(r)) {
		return accessRoot
	}
	return accessOperator
}

// readOnlySocketPath returns the path of the socket for the quorate-read group, given the path of
// the main socket. Both are in the same directory.
func readOnlySocketPath(path string) string {
	return strings.TrimSuffix(path, filepath.Ext(path)) + "-read" + filepath.Ext(path)
}
