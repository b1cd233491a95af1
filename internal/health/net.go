package health

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/textproto"
	"net/url"
	"regexp"
	"sync"
	"sync/atomic"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/util/redact"
	"github.com/quorate/quorate/internal/util/regularfile"
	"github.com/quorate/quorate/vipctl/kernel"
)

// maxReadBytes is how much of a response body or file is matched against the pattern.
const maxReadBytes = 64 << 10

// dialer never connects from a permanent VIP, so that a result does not depend on the lease.
var dialer = net.Dialer{Control: kernel.BindHostSource}

// compilePattern compiles a regular expression. It returns nil if the pattern is empty.
func compilePattern(match string) (*regexp.Regexp, error) {
	if match == "" {
		return nil, nil
	}
	re, err := regexp.Compile(match)
	if err != nil {
		return nil, fmt.Errorf("match %q: %w", match, err)
	}
	return re, nil
}

// httpProbe returns a probe that sends a GET request. The probe does not follow redirects, because
// it would then check a different service.
func httpProbe(c fsm.HTTPCheck) (probe, error) {
	match, err := compilePattern(c.Match)
	if err != nil {
		return nil, err
	}
	target, err := url.Parse(c.URL)
	if err != nil || !isHTTPURL(target) {
		return nil, errors.New("invalid url: want http://host/path or https://host/path")
	}
	return func(ctx context.Context) error {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		response, conn, err := sendRequest(ctx, c, target)
		if err != nil {
			return err
		}
		result := checkResponse(ctx, c, match, response)
		defer limitDrain(ctx, cancel).Stop()
		drain(response.Body)
		_ = response.Body.Close()
		drain(conn) // TLS sends a close_notify alert after the body
		return result
	}, nil
}

// sendRequest sends the request of an HTTP check on a new connection, and returns the response and
// that connection. The connection is closed when ctx is done.
func sendRequest(ctx context.Context, c fsm.HTTPCheck, target *url.URL) (*http.Response, net.Conn, error) {
	config, err := tlsConfig(c)
	if err != nil {
		return nil, nil, err
	}
	var dialing dialRecord
	transport := &http.Transport{
		DialContext: func(_ context.Context, _, address string) (net.Conn, error) {
			return dialing.dial(ctx, address)
		},
		TLSClientConfig:        config,
		DisableKeepAlives:      true,
		DisableCompression:     true,
		MaxResponseHeaderBytes: maxReadBytes,
	}
	defer transport.CloseIdleConnections()
	var hasResponded atomic.Bool
	trace := &httptrace.ClientTrace{GotFirstResponseByte: func() { hasResponded.Store(true) }}
	request, err := http.NewRequestWithContext(httptrace.WithClientTrace(ctx, trace), http.MethodGet, target.String(), nil)
	if err != nil {
		return nil, nil, errors.New(redact.Quoted(err.Error()))
	}
	request.Host = c.Host // if empty, the URL's host is used
	request.Header.Set("User-Agent", "quorate")
	if password, ok := target.User.Password(); ok {
		request.SetBasicAuth(target.User.Username(), password)
	}
	response, err := transport.RoundTrip(request)
	conn, dialErr := dialing.result()
	switch {
	case err == nil:
		return response, conn, nil
	case hasResponded.Load():
		return nil, nil, responseError(ctx, err)
	}
	return nil, nil, connectError(ctx, target, cmp.Or(dialErr, err))
}

// A dialRecord keeps the result of a Transport's dial. After a timeout, the Transport itself does not tell
// whether the name lookup, the connection or the response has timed out. A Transport dials only once,
// because it retries only on connections that it has reused.
type dialRecord struct {
	mu   sync.Mutex // held during the dial
	conn net.Conn
	err  error
}

func (d *dialRecord) dial(ctx context.Context, address string) (net.Conn, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.conn, d.err = dial(ctx, address)
	return d.conn, d.err
}

// result waits for a dial that is in progress. Both results are nil if none has started.
func (d *dialRecord) result() (net.Conn, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.conn, d.err
}

// connectError is like netError, but does not name a host that may be a part of a password.
func connectError(ctx context.Context, target *url.URL, err error) error {
	if lookup, ok := errors.AsType[*net.DNSError](err); ok && redact.HostMayBeSecret(target) {
		return fmt.Errorf("look up the URL's host: %s; if its credentials contain /, ? or #, percent-encode them", lookup.Err)
	}
	return netError(ctx, err)
}

// responseError is like netError for an error in reading a response, and omits the bytes that the error
// quotes. A server can echo the request, including the secrets in its URL and its Authorization header.
func responseError(ctx context.Context, err error) error {
	err = netError(ctx, err)
	if _, ok := errors.AsType[textproto.ProtocolError](err); ok { // shows the line without quotes
		return errors.New("malformed HTTP header line")
	}
	if text := redact.Quoted(err.Error()); text != err.Error() {
		return errors.New(text)
	}
	return err
}

// describeRedirect returns the target of a redirect for a message. It omits all but the scheme and the
// host, because the rest usually repeats the request's path and query.
func describeRedirect(location string) string {
	if u, err := url.Parse(location); err == nil && isHTTPURL(u) {
		return u.Scheme + "://" + u.Host + "/…"
	}
	return "another path"
}

// isHTTPURL reports whether u is an http or https URL with a host.
func isHTTPURL(u *url.URL) bool {
	return u.Host != "" && (u.Scheme == "http" || u.Scheme == "https")
}

// checkResponse returns an error unless the response has the expected status code and body.
func checkResponse(ctx context.Context, c fsm.HTTPCheck, match *regexp.Regexp, r *http.Response) error {
	if r.StatusCode < c.StatusMin || r.StatusCode > c.StatusMax {
		want := fmt.Sprint(c.StatusMin)
		if c.StatusMax != c.StatusMin {
			want = fmt.Sprintf("%d to %d", c.StatusMin, c.StatusMax)
		}
		if to := r.Header.Get("Location"); to != "" {
			return fmt.Errorf("status %d, want %s: the redirect to %s is not followed", r.StatusCode, want,
				describeRedirect(to))
		}
		return fmt.Errorf("status %d, want %s", r.StatusCode, want)
	}
	if match == nil {
		return nil
	}
	body, err := io.ReadAll(io.LimitReader(r.Body, maxReadBytes))
	matches := match.Match(body)
	if err == nil && !matches {
		err = ctx.Err() // a server may end the body in reaction to the check's timeout
	}
	if err != nil {
		return fmt.Errorf("after %d bytes of the body: %w", len(body), responseError(ctx, err))
	}
	if !matches {
		return fmt.Errorf("the body does not match %q (read %d bytes)", c.Match, len(body))
	}
	return nil
}

// tlsConfig builds the TLS configuration of a check. It is called for every run, so that a replaced
// CA file takes effect.
func tlsConfig(c fsm.HTTPCheck) (*tls.Config, error) {
	config := &tls.Config{ServerName: c.Host, InsecureSkipVerify: c.Insecure, MinVersion: tls.VersionTLS12}
	if host, _, err := net.SplitHostPort(c.Host); err == nil {
		config.ServerName = host
	}
	if c.CA == "" {
		return config, nil
	}
	b, err := regularfile.Read(c.CA)
	if err != nil {
		return nil, fmt.Errorf("ca: %w", err)
	}
	config.RootCAs = x509.NewCertPool()
	if !config.RootCAs.AppendCertsFromPEM(b) {
		return nil, fmt.Errorf("ca: %s contains no PEM certificate", c.CA)
	}
	return config, nil
}

// tcpProbe returns a probe that passes if it can open a TCP connection to address.
func tcpProbe(address string) probe {
	return func(ctx context.Context) error {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		conn, err := dial(ctx, address)
		if err != nil {
			return netError(ctx, err)
		}
		defer limitDrain(ctx, cancel).Stop()
		_ = conn.Close() // the server has accepted the connection, whatever it does next
		drain(conn)      // the server may send a banner
		return nil
	}
}

// errTimeout is returned by a run that timed out while waiting for the network.
var errTimeout = errors.New("timed out")

// netError returns an error that matches errTimeout if ctx is done or err is a network timeout, and err
// otherwise. It keeps the error of a name lookup or a dial, which says what did not respond. The errors
// of later steps only repeat that the time is over.
func netError(ctx context.Context, err error) error {
	timeout, isNetError := errors.AsType[net.Error](err)
	isTimeout := isNetError && timeout.Timeout()
	_, isLookup := errors.AsType[*net.DNSError](err)
	op, isOp := errors.AsType[*net.OpError](err)
	isDial := isOp && op.Op == "dial"
	switch {
	case !isTimeout && ctx.Err() == nil:
		return err
	case (isLookup || isDial) && !errors.Is(err, context.Canceled):
		return fmt.Errorf("%w: %w", errTimeout, err)
	}
	return errTimeout
}
