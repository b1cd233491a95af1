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

// HTTPPort is the port on which a node serves `http` if [ClusterOptions].HTTP is set.
const HTTPPort = "7951"

// httpTimeout limits how long the proxy waits to connect to a node or to read a request header. It
// is long because a browser on a busy machine can stall between connecting and sending its request,
// and does not retry a script that failed to load.
const httpTimeout = time.Minute

// HTTPURL returns the URL of the node's HTTP server on the lab's LAN.
func (n *Node) HTTPURL() *url.URL {
	return &url.URL{Scheme: "http", Host: net.JoinHostPort(n.Host.IPv4.String(), HTTPPort)}
}

// Dial opens a connection from the node's network namespace.
func (n *Node) Dial(_ context.Context, network, address string) (conn net.Conn, err error) {
	err = n.Host.Do(func() error {
		conn, err = net.DialTimeout(network, address, httpTimeout) //nolint:noctx // the namespace is the thread's
		return err
	})
	return conn, err
}

// ProxyHTTP starts a reverse proxy on the loopback interface, so that a browser outside the lab can
// reach the node's HTTP server. It returns the proxy's URL, which is valid until stop is called.
func (n *Node) ProxyHTTP() (address string, stop func(), err error) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return "", nil, fmt.Errorf("serve the page of %s: %w", n.Name, err)
	}
	proxy := httputil.NewSingleHostReverseProxy(n.HTTPURL())
	proxy.Transport = &http.Transport{DialContext: n.Dial}
	proxy.ErrorHandler = func(w http.ResponseWriter, _ *http.Request, _ error) { w.WriteHeader(http.StatusBadGateway) }
	s := &http.Server{Handler: proxy, ReadHeaderTimeout: httpTimeout}
	go func() { _ = s.Serve(l) }() // returns when the server is closed
	return "http://" + l.Addr().String() + "/", func() { _ = s.Close() }, nil
}
