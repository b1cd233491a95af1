package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"runtime"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/tests/e2e/lab"
)

const (
	clientPeriod = 20 * time.Millisecond
	// A connection that met nobody is tried again by the kernel after one second.
	patience = 3 * time.Second
	// The old owner resets connections for 20 ms, or longer on a busy machine: who comes again in
	// that time can be reset once more.
	pause = 100 * time.Millisecond
)

// A client gets a page again and again, each time on a new connection, from a host that is no node.
// As browsers do, it sends a request once more, a moment later, when the connection was reset: a
// planned move resets them all, for clients to connect to the new owner.
type client struct {
	url  string
	http *http.Client
	done chan struct{}
	asks sync.WaitGroup

	mu       sync.Mutex
	requests []*request
}

// A request is one page asked for.
type request struct {
	at    lab.Instant
	took  time.Duration
	again bool // its connection was reset, so it was sent once more
	err   error
	over  chan struct{}
}

// startClient begins to ask for the page. dns is the server that knows the name in the URL; empty:
// it has none.
func startClient(h *lab.Host, url, dns string) *client {
	within := dialer{namespace: "/run/netns/" + h.Namespace()}
	if dns != "" {
		within.Resolver = &net.Resolver{
			PreferGo: true,
			Dial: func(ctx context.Context, network, _ string) (net.Conn, error) {
				return dialer{namespace: within.namespace}.dial(ctx, network, dns)
			},
		}
	}
	c := &client{url: url, done: make(chan struct{}), http: &http.Client{
		Timeout:   patience,
		Transport: &http.Transport{DialContext: within.dial, DisableKeepAlives: true},
	}}
	c.asks.Go(c.ask)
	return c
}

func (c *client) close() {
	close(c.done)
	c.asks.Wait()
}

func (c *client) ask() {
	tick := time.NewTicker(clientPeriod)
	defer tick.Stop()
	for {
		r := &request{at: lab.Now(), over: make(chan struct{})}
		c.mu.Lock()
		c.requests = append(c.requests, r)
		c.mu.Unlock()
		c.asks.Go(func() {
			defer close(r.over)
			r.err = c.get()
			if r.again = errors.Is(r.err, syscall.ECONNRESET) || errors.Is(r.err, io.EOF); r.again {
				time.Sleep(pause)
				r.err = c.get()
			}
			r.took = lab.Now().Sub(r.at)
		})
		select {
		case <-c.done:
			return
		case <-tick.C:
		}
	}
}

func (c *client) get() error {
	answer, err := c.http.Get(c.url)
	if err != nil {
		return err
	}
	defer answer.Body.Close()
	if answer.StatusCode != http.StatusOK {
		return errors.New(answer.Status)
	}
	_, err = io.Copy(io.Discard, answer.Body)
	return err
}

// between returns the requests that began in [from, to], when all of them are over.
func (c *client) between(from, to lab.Instant) (out []*request) {
	c.mu.Lock()
	for _, r := range c.requests {
		if from <= r.at && r.at <= to {
			out = append(out, r)
		}
	}
	c.mu.Unlock()
	for _, r := range out {
		<-r.over
	}
	return out
}

// A dialer connects from a network namespace.
type dialer struct {
	net.Dialer
	namespace string
}

func (d dialer) dial(ctx context.Context, network, address string) (conn net.Conn, err error) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		// Never unlocked: the thread ends with the goroutine, and nobody else is in the wrong
		// namespace.
		runtime.LockOSThread()
		if err = enter(d.namespace); err == nil {
			conn, err = d.DialContext(ctx, network, address)
		}
	}()
	<-done
	return conn, err
}

func enter(namespace string) error {
	f, err := os.Open(namespace)
	if err != nil {
		return fmt.Errorf("enter the client's namespace: %w", err)
	}
	defer f.Close()
	return unix.Setns(int(f.Fd()), unix.CLONE_NEWNET)
}
