package api

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"os/user"
	"time"

	"golang.org/x/net/netutil"
	"golang.org/x/sync/errgroup"

	"github.com/quorate/quorate/internal/doctor"
	"github.com/quorate/quorate/internal/nodestatus"
)

// An Agent is the node as seen by the API server. It must be safe for concurrent use.
type Agent interface {
	// Status returns the node's current status. It fails if ctx is done first.
	Status(ctx context.Context) (nodestatus.Status, error)
	// VRRP returns the node's virtual routers and VRRP neighbours. It fails if ctx is done first.
	VRRP(ctx context.Context) (VRRP, error)
	// Move assigns a group to a node and returns once the assignment is committed. endsLoss means that
	// the node has lost its own address, and forgets that because of the move.
	Move(ctx context.Context, group, node string) (nodestatus.MoveEffects, error)
	// Release makes this node release all its groups. It does not wait for completion.
	Release()
	// Doctor runs probes on every node and evaluates the results.
	Doctor(ctx context.Context, req DoctorRequest) (doctor.Report, error)
	// Try runs a failover drill on behalf of user: it injects a fault and measures the outage.
	Try(ctx context.Context, req TryRequest, user string) (TryReport, error)
	Admin
}

// Options configures a server. Version and Log are required.
type Options struct {
	Version string // the daemon's version, sent with every response
	Log     *slog.Logger
	// CoreTrace, if not nil, returns the agent's recent events as text without querying its loop.
	CoreTrace func() []byte
}

const (
	// maxConns is the maximum number of concurrent connections per listener. Further clients wait.
	maxConns = 64
	// shutdownTimeout is how long in-flight requests have to finish when the server stops.
	shutdownTimeout = 500 * time.Millisecond
)

// A Server serves the API on one or more listeners.
type Server struct {
	log       *slog.Logger
	endpoints []endpoint
}

// An endpoint is a listener with its handler.
type endpoint struct {
	net.Listener
	handler http.Handler
}

// Listen creates the API socket at path with mode 0660, owned by the quorate group if that group
// exists. If the quorate-read group exists, Listen also creates a read-only socket in the same
// directory. It replaces a stale socket, and fails with ErrInUse if another process is listening.
// Requests are not served until Run is called.
func Listen(path string, agent Agent, opts Options) (*Server, error) {
	l, warning, err := listenForGroup(path, socketGroup)
	if err != nil {
		return nil, err
	}
	if warning != nil {
		opts.Log.Warn("only the daemon's user can use the socket", "socket", path, "error", warning)
	}
	operators := handler{agent: agent, opts: opts, clientAccess: socketAccess}
	s := &Server{opts.Log, []endpoint{{&socket{path: path, group: socketGroup, log: opts.Log, listener: l}, operators.mux()}}}
	if _, err := user.LookupGroup(readGroup); err != nil {
		return s, nil
	}
	path = readOnlySocketPath(path)
	l, warning, err = listenForGroup(path, readGroup)
	if warning != nil {
		err = errors.Join(warning, l.Close())
	}
	if err != nil {
		opts.Log.Warn("cannot create the read-only socket for group "+readGroup, "error", err)
		return s, nil
	}
	readers := handler{agent: newThrottledAgent(agent), opts: opts, clientAccess: fixedAccess(accessReader)}
	readOnly := &socket{path: path, group: readGroup, log: opts.Log, listener: l}
	s.endpoints = append(s.endpoints, endpoint{readOnly, readers.mux()})
	return s, nil
}

// Address returns the address of the server's main listener.
func (s *Server) Address() string { return s.endpoints[0].Addr().String() }

// Run serves requests until ctx is done, and then removes the sockets. It returns an error only if
// a listener fails. It must be called at most once.
func (s *Server) Run(ctx context.Context) error {
	g, ctx := errgroup.WithContext(ctx)
	for _, e := range s.endpoints {
		g.Go(func() error { return Serve(ctx, e, e.handler, s.log) })
	}
	return g.Wait()
}

// Serve serves HTTP on l until ctx is done, and then closes l.
func Serve(ctx context.Context, l net.Listener, h http.Handler, log *slog.Logger) error {
	srv := &http.Server{
		Handler:           h,
		BaseContext:       func(net.Listener) context.Context { return ctx },
		ReadHeaderTimeout: 5 * time.Second,
		ReadTimeout:       10 * time.Second,
		WriteTimeout:      max(MoveTimeout, AdminTimeout, rotateKeyTimeout) + 10*time.Second,
		IdleTimeout:       30 * time.Second,
		MaxHeaderBytes:    16 << 10,
		ErrorLog:          slog.NewLogLogger(log.Handler(), slog.LevelWarn),
	}
	done := make(chan error, 1)
	go func() { done <- srv.Serve(netutil.LimitListener(l, maxConns)) }()
	select {
	case err := <-done:
		return fmt.Errorf("serve requests on %s: %w", l.Addr(), err)
	case <-ctx.Done():
	}
	shutdownCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), shutdownTimeout)
	defer cancel()
	if srv.Shutdown(shutdownCtx) != nil {
		_ = srv.Close() // the grace period is over; drop the remaining connections
	}
	<-done
	return nil
}

// Close closes the listeners of a server whose Run method will not be called.
func (s *Server) Close() (err error) {
	for _, e := range s.endpoints {
		err = errors.Join(err, e.Close())
	}
	return err
}
