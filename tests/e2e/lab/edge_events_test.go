package lab

import (
	"encoding/json"
	"io"
	"net/http"
	"testing"

	"github.com/quorate/quorate/internal/api"
)

// fetch sends a GET request to a node's HTTP server from the node's own host.
func fetch(t *testing.T, n *Node, path string) (int, string) {
	t.Helper()
	web := http.Client{
		Timeout:   commandTimeout,
		Transport: &http.Transport{DisableKeepAlives: true, DialContext: n.dial},
	}
	req := need(http.NewRequestWithContext(t.Context(), http.MethodGet, n.httpURL().String()+path, nil))(t)
	answer := need(web.Do(req))(t)
	defer func() { _ = answer.Body.Close() }()
	body := need(io.ReadAll(answer.Body))(t)
	return answer.StatusCode, string(body)
}

// told is the history as a node's command line tells it.
func told(t *testing.T, n *Node, args ...string) (out api.Events) {
	t.Helper()
	text := need(runCLI(t.Context(), n.binary,
		append([]string{"events", "--json", "--socket", n.Socket}, args...)...))(t)
	must(t, json.Unmarshal(text, &out))
	return out
}
