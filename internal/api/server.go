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

	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/doctor"
)

// An Agent runs this node. The server calls it from many goroutines.
type Agent interface {
	// Status describes the node as it is now. It fails if ctx ends first.
	Status(ctx context.Context) (core.Status, error)
	// VRRP describes which VRRP routers the node hears. It fails if ctx ends first.
	VRRP(ctx context.Context) (VRRP, error)
	// Move makes a node the owner of a group and returns when that is committed.
	Move(ctx context.Context, group, node string) error
	// Release makes this node let go of every group, and does not wait for that.
	Release()
	// Doctor makes every node measure, and judges the results.
	Doctor(ctx context.Context, req DoctorRequest) (doctor.Report, error)
	// Try causes a fault on purpose, and measures its effect. user is who asks.
	Try(ctx context.Context, req TryRequest, user string) (TryReport, error)
	Admin
}

// Options has what else a server needs. Only Version and Log are required.
type Options struct {
	Version string // the daemon's version, which every answer has
	Log     *slog.Logger
	// Record returns the last events of the agent as text, without asking its loop. It may be nil.
	CoreTrace func() []byte
}

const (
	// maxConns bounds how many connections there are at a time. Others wait until one is free.
	maxConns = 64
	// lastAnswers is how long running requests may take when the server ends.
	shutdownTimeout = 500 * time.Millisecond
)

// A Server answers at one or more endpoints.
type Server struct {
	log       *slog.Logger
	endpoints []endpoint
}

// An endpoint is a listener with its handler.
type endpoint struct {
	net.Listener
	handler http.Handler
}

// Listen makes the socket at path with mode 0660, for group quorate if the system has that. If the system has group quorate-read,
// it makes another socket beside it. It replaces the socket of a dead daemon, and fails with ErrInUse if somebody listens there.
// Nobody gets an answer before Run.
func Listen(path string, agent Agent, opts Options) (*Server, error) {
	l, warning, err := listenForGroup(path, socketGroup)
	if err != nil {
		return nil, err
	}
	if warning != nil {
		opts.Log.Warn("only the daemon's own user can use the socket", "socket", path, "error", warning)
	}
	operators := handler{agent: agent, opts: opts, clientAccess: socketAccess}
	s := &Server{opts.Log, []endpoint{{userListener{l}, operators.mux()}}}
	if _, err := user.LookupGroup(readGroup); err != nil {
		return s, nil
	}
	path = readOnlySocketPath(path)
	l, warning, err = listenForGroup(path, readGroup)
	if warning != nil {
		err = errors.Join(warning, l.Close())
	}
	if err != nil {
		opts.Log.Warn("group "+readGroup+" has no socket to ask on", "error", err)
		return s, nil
	}
	readers := handler{agent: newThrottledAgent(agent), opts: opts, clientAccess: fixedAccess(accessReader)}
	s.endpoints = append(s.endpoints, endpoint{userListener{l}, readers.mux()})
	return s, nil
}

// Address returns where the server listens.
func (s *Server) Address() string { return s.endpoints[0].Addr().String() }

// Run answers until ctx ends, and then removes the sockets. It only fails if a socket does. It may be called once.
func (s *Server) Run(ctx context.Context) error {
	g, ctx := errgroup.WithContext(ctx)
	for _, e := range s.endpoints {
		g.Go(func() error { return Serve(ctx, e, e.handler, s.log) })
	}
	return g.Wait()
}

// Serve answers what comes by a listener until ctx ends, and closes it.
func Serve(ctx context.Context, l net.Listener, h http.Handler, log *slog.Logger) error {
	srv := &http.Server{
		Handler:           h,
		BaseContext:       func(net.Listener) context.Context { return ctx },
		ReadHeaderTimeout: 5 * time.Second,
		ReadTimeout:       10 * time.Second,
		WriteTimeout:      max(MoveTimeout, AdminTimeout) + 10*time.Second,
		IdleTimeout:       30 * time.Second,
		MaxHeaderBytes:    16 << 10,
		ErrorLog:          slog.NewLogLogger(log.Handler(), slog.LevelWarn),
	}
	done := make(chan error, 1)
	go func() { done <- srv.Serve(netutil.LimitListener(l, maxConns)) }()
	select {
	case err := <-done:
		return fmt.Errorf("answer requests at %s: %w", l.Addr(), err)
	case <-ctx.Done():
	}
	shutdownCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), shutdownTimeout)
	defer cancel()
	if srv.Shutdown(shutdownCtx) != nil {
		_ = srv.Close() // clients that are still waiting have waited long enough
	}
	<-done
	return nil
}

// Close closes the sockets of a server that does not run after all.
func (s *Server) Close() (err error) {
	for _, e := range s.endpoints {
		err = errors.Join(err, e.Close())
	}
	return err
}
