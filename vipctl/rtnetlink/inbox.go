package rtnetlink

import (
	"errors"
	"fmt"

	"golang.org/x/sys/unix"
)

// An Inbox collects notifications in a socket until its user asks for them. Unlike a Subscriber it
// never wakes the process, and never lags behind the kernel. It is not safe for concurrent use.
type Inbox struct {
	fd  int
	buf []byte
}

// inboxMessageSize is how much of each notification an Inbox reads. It covers the netlink header
// and the fixed-size header of every rtnetlink message.
const inboxMessageSize = 64

// OpenInbox subscribes to multicast groups, such as unix.RTNLGRP_LINK, in the calling thread's
// network namespace.
func OpenInbox(groups ...uint) (*Inbox, error) {
	fd, err := openMulticastSocket(groups, nil)
	if err != nil {
		return nil, fmt.Errorf("subscribe to netlink notifications: %w", err)
	}
	return &Inbox{fd: fd, buf: make([]byte, inboxMessageSize)}, nil
}

// Close ends the subscription.
func (in *Inbox) Close() error { return unix.Close(in.fd) }

// maxDrained is the most notifications that one call to Drain reads. The socket holds fewer.
const maxDrained = 10_000

// Drain calls fn with the fixed-size header, such as struct ifaddrmsg, of each notification that has
// arrived since the last call. It returns false if notifications may have been lost.
func (in *Inbox) Drain(fn func(header []byte)) (complete bool) {
	complete = true
	for range maxDrained {
		n, err := unix.Read(in.fd, in.buf)
		switch {
		case errors.Is(err, unix.EAGAIN):
			return complete
		case errors.Is(err, unix.ENOBUFS):
			complete = false // the kernel resumes delivery only when the socket is empty
		case err != nil:
			return false
		case n > unix.SizeofNlMsghdr:
			fn(in.buf[unix.SizeofNlMsghdr:n])
		}
	}
	return false
}
