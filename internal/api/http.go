package api

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"
)

// ListenHTTP opens a TCP address for metrics, health, and the part of the API that changes nothing and tells no secrets. There is
// no password. Nobody gets an answer before Run.
func ListenHTTP(address string, agent Agent, metrics http.Handler, opts Options) (*Server, error) {
	l, err := new(net.ListenConfig).Listen(context.Background(), "tcp", address)
	if err != nil {
		return nil, fmt.Errorf("http: listen on %s: %w; write a port that no other program has (ss -ltnp shows them) and that is above 1023, and an address "+
			"that this host has at boot, never one of its VIPs", address, err)
	}
	h := handler{agent: newThrottledAgent(redactingAgent{agent}), opts: opts, clientAccess: fixedAccess(accessAnonymous), metrics: metrics}
	return &Server{opts.Log, []endpoint{{l, h.mux()}}}, nil
}

// httpRetry is the time between two attempts to open the address for HTTP.
const httpRetryInterval = 5 * time.Second

// A Web serves a node's metrics and status over TCP, at an address that may change. This must not keep the node from serving its
// groups. So if the address cannot be opened, for instance because its device is missing, that is tried again.
type WebServer struct {
	listen      func(address string) (*Server, error)
	log         *slog.Logger
	pendingAddr string                 // the address, as long as it is not served; empty if there is none
	current     *Server                // nil if there is none
	next        chan *Server           // the server that replaces it; nil for none
	lastError   atomic.Pointer[string] // why the address is not served; nil if it is
}

// NewWeb opens the address if that is possible now. Nobody gets an answer before Run.
func NewWebServer(address string, agent Agent, metrics http.Handler, opts Options) *WebServer {
	w := &WebServer{pendingAddr: address, log: opts.Log, next: make(chan *Server), listen: func(address string) (*Server, error) {
		return ListenHTTP(address, agent, metrics, opts)
	}}
	w.tryListen()
	return w
}

// Problems says why the address is not served.
func (w *WebServer) Problems() []string {
	if msg := w.lastError.Load(); msg != nil {
		return []string{*msg}
	}
	return nil
}

func (w *WebServer) tryListen() {
	if w.pendingAddr == "" {
		return
	}
	s, err := w.listen(w.pendingAddr)
	w.current = s
	if err == nil {
		w.lastError.Store(nil)
	} else {
		w.recordError(err)
	}
}

// failed notes why the address is not served.
func (w *WebServer) recordError(err error) {
	problem := "metrics, health and the reading API are not served: " + err.Error()
	if prev := w.lastError.Swap(&problem); prev == nil || *prev != problem {
		w.log.Error("metrics, health and the reading API are not served; it is tried again", "error", err)
	}
}

// Move replaces the address by another one. If it is empty, none is served.
func (w *WebServer) SetAddress(ctx context.Context, address string) (err error) {
	var s *Server
	if address != "" {
		if s, err = w.listen(address); err != nil {
			return err
		}
	}
	select {
	case w.next <- s:
		return nil
	case <-ctx.Done():
		if s != nil {
			return s.Close()
		}
		return nil
	}
}

// Run answers until ctx ends.
func (w *WebServer) Run(ctx context.Context) error {
	for ctx.Err() == nil {
		serveCtx, cancel := context.WithCancel(ctx)
		var wg sync.WaitGroup
		var retry <-chan time.Time // nil for never
		failed := make(chan error, 1)
		if srv := w.current; srv != nil {
			wg.Go(func() {
				w.log.Info("metrics, health and the reading API are served", "http", srv.Address())
				if err := srv.Run(serveCtx); err != nil {
					failed <- err
				}
			})
		} else if w.pendingAddr != "" {
			retry = time.After(httpRetryInterval)
		}
		select {
		case w.current = <-w.next:
			w.pendingAddr = ""
			w.lastError.Store(nil)
		case err := <-failed:
			w.current, w.pendingAddr = nil, w.current.Address()
			w.recordError(err)
		case <-retry:
			w.tryListen()
		case <-ctx.Done():
		}
		cancel()
		wg.Wait()
	}
	return nil
}
