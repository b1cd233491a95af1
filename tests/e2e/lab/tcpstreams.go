package lab

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"strconv"
	"sync"
	"sync/atomic"
	"time"
)

// ServeTCP starts a TCP echo service on EchoPort. Like [Host.ServeEcho], it runs in the test
// process and is independent of the daemon.
func (h *Host) ServeTCP() error {
	var l net.Listener
	err := h.Do(func() (err error) {
		l, err = net.Listen("tcp", ":"+strconv.Itoa(EchoPort))
		return err
	})
	if err != nil {
		return fmt.Errorf("serve TCP on %s: %w", h.Name, err)
	}
	h.lab.onClose(func() { _ = l.Close() })
	go func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			go func() {
				_, _ = io.Copy(c, c) // the client detects any error
				_ = c.Close()
			}()
		}
	}()
	return nil
}

// TCPStreams is a set of open TCP connections, each of which continuously sends data to the echo
// service and verifies the response.
type TCPStreams struct {
	wg          sync.WaitGroup
	conns       []net.Conn
	closing     atomic.Bool
	BytesEchoed atomic.Int64 // total bytes echoed correctly

	mu           sync.Mutex
	Errors       []error
	longestPause time.Duration
}

// MoveDuringTransfer returns a fault that performs a planned move during a verified TCP transfer,
// which must continue. The group must have keep_connections set.
func MoveDuringTransfer() Fault {
	return Fault{
		Name:        "move-talking",
		Description: "planned move, a transfer goes on",
		Target:      TargetOwner,
		Effect:      Handover,
		Layer:       CommandLayer,
		Duration:    2 * time.Second,
		Inject: func(ctx context.Context, inj *Injection) (func() error, error) {
			streams, err := inj.Cluster.StartStreams(1, 1<<16, 0)
			if err != nil {
				return nil, err
			}
			_, err = moveToPeer(ctx, inj)
			before := streams.BytesEchoed.Load()
			return func() error {
				after := streams.BytesEchoed.Load()
				if err := streams.Close(); err != nil || after > before {
					return err
				}
				return errors.New("the TCP connection has transferred no data since the move, want it to continue")
			}, err
		},
	}
}

// StartStreams opens streams from the cluster's client host to the VIPs. See [Host.StartStreams].
func (c *Cluster) StartStreams(perAddr, size int, interval time.Duration) (*TCPStreams, error) {
	return c.Client.host.StartStreams(c.VIPAddrs(), perAddr, size, interval)
}

// StartStreams opens perAddr connections to each address. Each connection repeatedly sends a block
// of size bytes, verifies the echo, and pauses for interval.
func (h *Host) StartStreams(to []netip.Addr, perAddr, size int, interval time.Duration) (*TCPStreams, error) {
	s := &TCPStreams{}
	err := h.Do(func() error {
		for i := range perAddr * len(to) {
			c, err := net.DialTimeout("tcp", netip.AddrPortFrom(to[i%len(to)], EchoPort).String(), 10*time.Second)
			if err != nil {
				return fmt.Errorf("connection %d: %w", i, err)
			}
			s.conns = append(s.conns, c)
		}
		return nil
	})
	if err != nil {
		return s, errors.Join(err, s.Close())
	}
	for _, c := range s.conns {
		s.wg.Go(func() {
			if err := s.echoLoop(c, size, interval); !s.closing.Load() {
				s.mu.Lock()
				defer s.mu.Unlock()
				s.Errors = append(s.Errors, err)
			}
		})
	}
	return s, nil
}

// echoLoop sends and verifies blocks until the connection fails, and returns the error.
func (s *TCPStreams) echoLoop(c net.Conn, size int, interval time.Duration) error {
	block := make([]byte, size)
	back := make([]byte, size)
	for n := byte(1); ; n++ {
		for i := range block {
			block[i] = n + byte(i)
		}
		if err := c.SetDeadline(time.Now().Add(time.Minute)); err != nil {
			return err
		}
		sent := Now()
		if _, err := c.Write(block); err != nil {
			return err
		}
		if _, err := io.ReadFull(c, back); err != nil {
			return err
		}
		if !bytes.Equal(block, back) {
			return errors.New("the echoed data differs from the data that was sent")
		}
		s.recordPause(Now().Sub(sent))
		s.BytesEchoed.Add(int64(size))
		<-time.After(interval)
	}
}

func (s *TCPStreams) recordPause(d time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.longestPause = max(s.longestPause, d)
}

// LongestPause returns the longest time from sending a block until its echo was complete. A block
// that is still unanswered does not count.
func (s *TCPStreams) LongestPause() time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.longestPause
}

// NumFailed returns the number of connections that have failed.
func (s *TCPStreams) NumFailed() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.Errors)
}

// Close closes all connections and returns the errors of those that failed earlier.
func (s *TCPStreams) Close() error {
	s.closing.Store(true)
	for _, c := range s.conns {
		_ = c.Close()
	}
	s.wg.Wait()
	return errors.Join(s.Errors...)
}
