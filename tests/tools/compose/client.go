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
	requestInterval = 20 * time.Millisecond
	// requestTimeout allows for the kernel's retransmission of an unanswered SYN after one second.
	requestTimeout = 3 * time.Second
	// The old owner resets connections for 20 ms, or longer on a busy machine. retryDelay must
	// exceed that, or the retry could be reset too.
	retryDelay = 100 * time.Millisecond
)

// A client repeatedly fetches a page from a host outside the cluster, each time on a new
// connection. Like a browser, it retries a request once if the connection is reset. A planned move
// resets all connections, so that clients reconnect to the new owner.
type client struct {
	url  string
	http *http.Client
	done chan struct{}
	wg   sync.WaitGroup

	mu       sync.Mutex
	requests []*request
}

// A request records one fetch of the page.
type request struct {
	at      lab.Instant
	took    time.Duration
	retried bool // the connection was reset, and the request was sent again
	err     error
	done    chan struct{}
}

// startClient starts fetching url. dns is the server that resolves the URL's host name, or "" if
// the URL contains an IP address.
func startClient(h *lab.Host, url, dns string) *client {
	nsDialer := dialer{namespace: "/run/netns/" + h.Namespace()}
	if dns != "" {
		nsDialer.Resolver = &net.Resolver{
			PreferGo: true,
			Dial: func(ctx context.Context, network, _ string) (net.Conn, error) {
				return dialer{namespace: nsDialer.namespace}.dial(ctx, network, dns)
			},
		}
	}
	c := &client{url: url, done: make(chan struct{}), http: &http.Client{
		Timeout:   requestTimeout,
		Transport: &http.Transport{DialContext: nsDialer.dial, DisableKeepAlives: true},
	}}
	c.wg.Go(c.loop)
	return c
}

func (c *client) close() {
	close(c.done)
	c.wg.Wait()
}

func (c *client) loop() {
	tick := time.NewTicker(requestInterval)
	defer tick.Stop()
	for {
		r := &request{at: lab.Now(), done: make(chan struct{})}
		c.mu.Lock()
		c.requests = append(c.requests, r)
		c.mu.Unlock()
		c.wg.Go(func() {
			defer close(r.done)
			r.err = c.get()
			r.retried = errors.Is(r.err, syscall.ECONNRESET) || errors.Is(r.err, io.EOF)
			if r.retried {
				time.Sleep(retryDelay)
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
	resp, err := c.http.Get(c.url)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return errors.New(resp.Status)
	}
	_, err = io.Copy(io.Discard, resp.Body)
	return err
}

// between waits for the requests that started in [from, to] to finish, and returns them.
func (c *client) between(from, to lab.Instant) (out []*request) {
	c.mu.Lock()
	for _, r := range c.requests {
		if from <= r.at && r.at <= to {
			out = append(out, r)
		}
	}
	c.mu.Unlock()
	for _, r := range out {
		<-r.done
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
		// The thread is never unlocked, so it exits with this goroutine and no other goroutine runs
		// in the client's namespace.
		runtime.LockOSThread()
		if err = enterNamespace(d.namespace); err == nil {
			conn, err = d.DialContext(ctx, network, address)
		}
	}()
	<-done
	return conn, err
}

func enterNamespace(namespace string) error {
	f, err := os.Open(namespace)
	if err != nil {
		return fmt.Errorf("enter the client's namespace: %w", err)
	}
	defer f.Close()
	return unix.Setns(int(f.Fd()), unix.CLONE_NEWNET)
}
