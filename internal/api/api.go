// Package api implements the daemon's local HTTP/JSON API: the server, which listens on a Unix
// socket, and its client. WebServer serves a read-only subset over TCP.
//
//	GET  /v1/status        nodestatus.Status
//	GET  /v1/vrrp          VRRP: the adverts that this node sends and receives
//	POST /v1/move          MoveRequest → Moved, once the move is committed
//	POST /v1/rerun         RerunRequest → RerunStarted, once the hook is queued
//	GET  /v1/groups/GROUP  nodestatus.VIPStatus, as one node sees it (?node=NODE)
//	POST /v1/release       → Released: the groups that this node will release
//	POST /v1/doctor        DoctorRequest → DoctorResponse, once all nodes have been probed
//	POST /v1/try           TryRequest → TryReport: runs a failover drill
//	POST /v1/drain         NodeRequest → Drained; an empty node means this node
//	POST /v1/undrain       NodeRequest → Drained
//	POST /v1/remove        NodeRequest → Removed
//	POST /v1/vote-priority VotePriorityRequest → the same
//	POST /v1/apply         ApplyRequest → Applied, if all nodes accept the configuration
//	POST /v1/rollback      RollbackRequest → Applied
//	GET  /v1/history       {"revisions"}, oldest first
//	GET  /v1/history/N     Revision, including its contents
//	GET  /v1/events        Events after a log index (?after=INDEX&wait=10s)
//	GET  /v1/explain/GROUP fsm.Explanation
//	GET  /v1/snapshot      Snapshot
//	POST /v1/restore       Snapshot → Restored
//	GET  /v1/subnets       {"nodes"}: the subnets of each node, by interface
//	GET  /v1/keys          {"nodes"}: the key fingerprints of each node
//	POST /v1/keys-rotate   → KeyRotated, once every node uses the new key
//	GET  /v1/live          LiveStatus and LiveEvents as server-sent events, for the
//	                       web UI at / (TCP only)
//	GET  /debug/core       the core's recent events and decisions, as text
//	GET  /debug/pprof/NAME a profile for go tool pprof
//	GET  /healthz          200 if the agent loop responds within a second
//	GET  /readyz           200 if this node's vote counts; rolling restarts wait for it.
//	                       With election: vrrp there is no vote, and the status is 200
//	                       shortly after startup.
//
// Cluster commands can be sent to any node. A successful response means that the command is
// committed. Its consequences, such as groups leaving a drained node or a removed node losing its
// vote, show up later in the status.
//
// Every non-2xx response has the body {"error"}. Status 409 means that the request was rejected,
// for the reason given. Status 503 or 504 means that it could not be carried out or that its
// outcome is unknown. Every response carries the daemon's version in the Quorate-Version header.
//
// The socket's file mode restricts access to the daemon's user and the quorate group. Only root and
// the daemon's user may add programs to the configuration, kill a daemon in a drill, rotate the
// cluster key, or use the debug endpoints.
package api

import "time"

// VersionHeader is the response header that carries the daemon's version. Every response has one.
const VersionHeader = "Quorate-Version"

// maxSocketPath is the maximum length of a path in sockaddr_un, excluding the trailing NUL.
const maxSocketPath = 107

const (
	// statusTimeout is the time limit for the agent loop to respond to a query.
	statusTimeout = time.Second
	// MoveTimeout is the time limit for a move to be committed and applied on this node.
	MoveTimeout = 5 * time.Second
)

// A MoveRequest is the body of POST /v1/move.
type MoveRequest struct {
	Group string `json:"group"`
	Node  string `json:"node"`
}

// Moved is the response to a committed move. The new owner starts serving the group once the
// previous owner has released it.
type Moved struct {
	// The log index of the entry that assigned the new owner.
	Epoch uint64 `json:"epoch"`
	From  string `json:"from"` // the previous owner; empty if there was none
	To    string `json:"to"`   // the new owner
	// The groups with a before_active hook that move along (together). If the service of one fails to stop,
	// all groups return.
	Followers []string `json:"followers,omitempty"`
	// A possible problem with the move, which was carried out regardless.
	Warning string `json:"warning,omitempty"`
}

// Released is the response to a release request. It lists the groups that this node owned at the
// time. They are released asynchronously, and the status shows when that is complete.
type Released struct {
	Groups []string `json:"groups"`
}

// Ready is the body of a 200 response from /readyz.
type Ready struct {
	Ready bool `json:"ready"` // always true
}

// An errorResponse is the body of every non-2xx response.
type errorResponse struct {
	Error string `json:"error"`
}
