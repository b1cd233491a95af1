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

// ServeTCP returns whatever comes over a connection to EchoPort. Like the service of [Host.ServeEcho] it belongs to the lab.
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
				_, _ = io.Copy(c, c) // the other end says whether that was right
				_ = c.Close()
			}()
		}
	}()
	return nil
}

// Talks are open connections. Over each of them bytes go there and back, which is checked.
type Talks struct {
	wg     sync.WaitGroup
	conns  []net.Conn
	over   atomic.Bool
	Passed atomic.Int64 // bytes that came back right

	mu     sync.Mutex
	Broken []error
}

// MovedWhileTalking is a planned move during a transfer that is checked. The group must have keep_connections, and the transfer goes on.
func MovedWhileTalking() Fault {
	return Fault{Name: "move-talking", Text: "planned move, a transfer goes on", At: Owner, Effect: HandOver, Layer: CommandLayer, Hold: 2 * time.Second,
		Do: func(ctx context.Context, k *Case) (func() error, error) {
			talks, err := k.Cluster.Talk(1, 1<<16, 0)
			if err != nil {
				return nil, err
			}
			_, err = moved(ctx, k)
			before := talks.Passed.Load()
			return func() error {
				after := talks.Passed.Load()
				if err := talks.End(); err != nil || after > before {
					return err
				}
				return errors.New("nothing has passed since the move")
			}, err
		}}
}

// Talk has the cluster's client open connections: see [Host.Talk].
func (c *Cluster) Talk(each, size int, every time.Duration) (*Talks, error) {
	return c.Client.host.Talk(c.vipAddrs(), each, size, every)
}

// Talk opens so many connections to each address, and sends a block of that size over each of them again and again.
func (h *Host) Talk(to []netip.Addr, each, size int, every time.Duration) (*Talks, error) {
	t := &Talks{}
	err := h.Do(func() error {
		for i := range each * len(to) {
			c, err := net.DialTimeout("tcp", netip.AddrPortFrom(to[i%len(to)], EchoPort).String(), 10*time.Second)
			if err != nil {
				return fmt.Errorf("connection %d: %w", i, err)
			}
			t.conns = append(t.conns, c)
		}
		return nil
	})
	if err != nil {
		return t, errors.Join(err, t.End())
	}
	for _, c := range t.conns {
		t.wg.Go(func() {
			if err := t.talk(c, size, every); !t.over.Load() {
				t.mu.Lock()
				defer t.mu.Unlock()
				t.Broken = append(t.Broken, err)
			}
		})
	}
	return t, nil
}

// talk returns why the connection has ended.
func (t *Talks) talk(c net.Conn, size int, every time.Duration) error {
	block, back := make([]byte, size), make([]byte, size)
	for n := byte(1); ; n++ {
		for i := range block {
			block[i] = n + byte(i)
		}
		if err := c.SetDeadline(time.Now().Add(time.Minute)); err != nil {
			return err
		}
		if _, err := c.Write(block); err != nil {
			return err
		}
		if _, err := io.ReadFull(c, back); err != nil {
			return err
		}
		if !bytes.Equal(block, back) {
			return errors.New("other bytes came back")
		}
		t.Passed.Add(int64(size))
		<-time.After(every)
	}
}

// Ended returns how many connections have ended.
func (t *Talks) Ended() int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.Broken)
}

// End closes what is still open, and returns why the others have ended.
func (t *Talks) End() error {
	t.over.Store(true)
	for _, c := range t.conns {
		_ = c.Close()
	}
	t.wg.Wait()
	return errors.Join(t.Broken...)
}
