package lab

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"net/http/httputil"
	"net/url"
	"time"
)

// HTTPPort is where a node serves `http`, if [ClusterOptions].HTTP says so.
const HTTPPort = "7951"

// webTime bounds how long a connection to a node's port may take.
const httpTimeout = time.Second

// web is where the node serves `http`, in the network of its host.
func (n *Node) httpURL() *url.URL {
	return &url.URL{Scheme: "http", Host: net.JoinHostPort(n.Host.IPv4.String(), HTTPPort)}
}

// dial connects from the node's own host.
func (n *Node) dial(_ context.Context, network, address string) (conn net.Conn, err error) {
	err = n.Host.Do(func() error {
		conn, err = net.DialTimeout(network, address, httpTimeout) //nolint:noctx // the namespace is the thread's
		return err
	})
	return conn, err
}

// ServeWeb has a browser of this machine reach what the node serves in the lab's network. It returns the address for
// that, which is good until end is called.
func (n *Node) ProxyHTTP() (address string, stop func(), err error) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return "", nil, fmt.Errorf("serve the page of %s: %w", n.Name, err)
	}
	proxy := httputil.NewSingleHostReverseProxy(n.httpURL())
	proxy.Transport = &http.Transport{DialContext: n.dial}
	proxy.ErrorHandler = func(w http.ResponseWriter, _ *http.Request, _ error) { w.WriteHeader(http.StatusBadGateway) }
	s := &http.Server{Handler: proxy, ReadHeaderTimeout: httpTimeout}
	go func() { _ = s.Serve(l) }() // until it is closed
	return "http://" + l.Addr().String() + "/", func() { _ = s.Close() }, nil
}
