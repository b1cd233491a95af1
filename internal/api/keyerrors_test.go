package api

import (
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"slices"
	"testing"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/tests/testutil/must"
)

// TestKeyErrorsReachClient covers each stage at which a configuration can be rejected.
func TestKeyErrorsReachClient(t *testing.T) {
	_, parseErr := config.ParseDocument("f", []byte("vips: {web: {addresses: [10.0.0.200/24], weight: x}}"))
	doc := fsm.Document{MaxHold: 1, Groups: []fsm.Group{{Name: "db"}}}
	_, partErr := doc.WithPart(fsm.Document{Part: "p", Groups: []fsm.Group{{Name: "db", Part: "p"}}})
	nodeErr := fmt.Errorf("n2: %w", KeyError{Node: "n2", Key: "vips.web.interface", Text: "is missing"})
	all := errors.Join(parseErr, partErr, doc.Check(), nodeErr, errors.New("vips.mail: only text"))

	socket := filepath.Join(t.TempDir(), "s")
	listener := must.Get(net.Listen("unix", socket))(t)
	server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		new(handler).writeResponse(w, 0, nil, all)
	})}
	go func() { _ = server.Serve(listener) }() // returns an error after Close
	defer server.Close()
	client := NewClient(socket, "")
	defer client.Close()

	_, err := client.Apply(t.Context(), ApplyRequest{})
	rejected, ok := errors.AsType[*Error](err)
	if !ok {
		t.Fatalf("Apply() = %v, want an *Error", err)
	}
	var got []string
	for _, k := range rejected.Keys {
		got = append(got, k.Key+"@"+k.Node)
	}
	want := []string{"vips.web.weight@", "vips.db@", "vips.db.addresses@", "vips.web.interface@n2"}
	if !slices.Equal(got, want) {
		t.Errorf("keys and nodes in the error of Apply() = %q, want %q", got, want)
	}
}

func TestWouldTakeDownReachesClient(t *testing.T) {
	outage := KeyError{Node: "n2", Key: "vips.web", Text: "web: check app fails on n2", Code: CodeWouldTakeDown}
	response := httptest.NewRecorder()
	refusal := errors.Join(outage, KeyError{Key: "vips.db", Text: "would-take-down"})
	new(handler).writeResponse(response, 0, nil, fmt.Errorf("apply: %w", refusal))
	if response.Code != http.StatusConflict {
		t.Errorf("the status of a refused change = %d, want %d", response.Code, http.StatusConflict)
	}
	err := new(Client).decodeResponse(response.Result(), response.Body.Bytes(), new(Applied))
	if got := KeyErrorsWithCode(err, "would-take-down"); !slices.Equal(got, []KeyError{outage}) {
		t.Errorf("KeyErrorsWithCode() = %+v, want only %+v", got, outage)
	}
}
