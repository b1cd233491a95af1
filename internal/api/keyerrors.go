package api

import (
	"errors"

	"github.com/quorate/quorate/internal/util/slicesx"
)

// CodeWouldTakeDown is the KeyError.Code for a valid change that would take down a group that is up,
// because its health checks or tracked interfaces fail. ApplyRequest.Force overrides it.
const CodeWouldTakeDown = "would-take-down"

// A KeyError is a reason for rejecting a cluster configuration that concerns one key.
type KeyError struct {
	Node string `json:"node,omitempty"` // the node that objects; empty if the key is invalid on any node
	Key  string `json:"key"`            // key path, such as vips.web.interface
	Text string `json:"text"`           // human-readable description
	Code string `json:"code,omitempty"` // kind of problem, such as config.CodeNoSubnet; can be empty
}

// Error returns the description.
func (e KeyError) Error() string { return e.Text }

// KeyErrorsWithCode returns the entries with the given code in an error that a Client has returned.
func KeyErrorsWithCode(err error, code string) []KeyError {
	rejected, ok := errors.AsType[*Error](err)
	if !ok {
		return nil
	}
	return slicesx.Filter(rejected.Keys, func(e KeyError) bool { return e.Code == code })
}

// maxKeyErrors limits the list in one response, which must stay below maxResponseSize.
const maxKeyErrors = 10_000

// keyErrors returns the errors in the tree of err that concern a key. Packages that cannot import
// this one mark such an error with the method ConfigKey.
func keyErrors(err error) (all []KeyError) {
	switch e := err.(type) {
	case KeyError:
		if e.Key != "" {
			return []KeyError{e}
		}
	case interface{ ConfigKey() string }:
		return keyErrors(KeyError{Key: e.ConfigKey(), Text: err.Error()})
	case interface{ Unwrap() error }:
		return keyErrors(e.Unwrap())
	case interface{ Unwrap() []error }:
		for _, inner := range e.Unwrap() {
			all = append(all, keyErrors(inner)...)
		}
	}
	return all[:min(len(all), maxKeyErrors)]
}

// A rejection is an errorResponse that also lists the offending keys of a configuration, if any.
type rejection struct {
	errorResponse
	Keys []KeyError `json:"keys,omitempty"`
}
