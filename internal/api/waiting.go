package api

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
)

// ErrWaiting means that the daemon's process runs, but waits for its node address before it starts. It wraps
// ErrNoDaemon, because most commands must treat such a host like one without a daemon.
var ErrWaiting = fmt.Errorf("the daemon waits for its address: %w", ErrNoDaemon)

// waitingHeader marks the responses of ServeWaiting.
const waitingHeader = "Quorate-Waiting"

// ServeWaiting answers every request on the socket at path with status 503 and the result of reason, until ctx is done.
func ServeWaiting(ctx context.Context, path string, reason func() string, opts Options) error {
	l, _, err := listenForGroup(path, socketGroup) // Listen logs any warning about the group later
	if err != nil {
		return err
	}
	return Serve(ctx, l, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set(VersionHeader, opts.Version)
		w.Header().Set(waitingHeader, "address")
		w.Header().Set("Content-Type", "application/json")
		w.WriteHeader(http.StatusServiceUnavailable)
		_ = json.NewEncoder(w).Encode(errorResponse{Error: reason()}) // fails only if the client has gone
	}), opts.Log)
}
