package config

import (
	"errors"
	"regexp"
	"slices"
	"strings"

	"github.com/quorate/quorate/internal/config/values"
	"github.com/quorate/quorate/internal/config/yamlfile"
	"github.com/quorate/quorate/internal/util/redact"
	"github.com/quorate/quorate/internal/util/slicesx"
)

// This file removes secrets from the errors of a configuration file. Only a user who can read the file
// may see an error in full. The log, the status, the other nodes and the support bundle get the
// redacted form.

// WithoutSecrets applies RedactError to the errors of a configuration file in err. If that changes
// any of them, the result is the new Errors alone, because an error that wraps them repeats their text.
func WithoutSecrets(err error) error {
	all, _ := errors.AsType[Errors](err)
	redacted := Errors(slicesx.Map(all, RedactError))
	if slices.Equal(redacted, all) {
		return err
	}
	return redacted
}

// RedactError returns e without the parts that can quote a secret, or e itself if it has none.
//
// In a file that does not parse, a typo can have moved a secret anywhere: a missing space turns a
// password into a key, and a wrong indentation appends a token to the value above it. Such an error
// therefore keeps only its position, its description, and the part of its path that the key table
// knows. An error about a file that has parsed, such as a missing interface, quotes only values that
// are not secret, and loses only the excerpt.
func RedactError(e *Error) *Error {
	if !e.IsParseError {
		return e.WithoutExcerpt()
	}
	return &Error{
		File:   e.File,
		Line:   e.Line,
		Column: e.Column,
		Path:   resolvePath(e.Path).known,
		Text:   redact.Quoted(e.Text),
		Hint:   "run `quorate check` on the file for details",
	}
}

// markParseErrors sets IsParseError in each error in err, and returns err.
func markParseErrors(err error) error {
	all, _ := errors.AsType[Errors](err)
	for _, e := range all {
		e.IsParseError = true
	}
	return err
}

// A resolvedPath is a key path that has been looked up in the key table.
type resolvedPath struct {
	known string // the longest prefix that consists of defined keys, and valid names between them
	key   *key   // the last key in that prefix; nil if the prefix is empty
}

// resolvePath looks up a path such as vips.web.vrrp.id. It stops at the first element that the key
// table does not define, because that element is text from the file and can be a secret.
func resolvePath(path string) (out resolvedPath) {
	parts := strings.Split(path, ".")
	for s := topKeys; s != nil && len(parts) > 0; s = out.key.nested {
		name, index, _ := strings.Cut(parts[0], "[")
		k := s.find(name)
		if k == nil {
			break
		}
		if !listIndex.MatchString(index) {
			parts = []string{name}
		}
		out = resolvedPath{yamlfile.JoinPath(out.known, parts[0]), k}
		parts = parts[1:]
		if k.form != formMap {
			continue
		}
		// Any stray word in a mapping is read as a name. A name that has keys is a real one.
		if len(parts) < 2 || k.nested == nil || !isName(parts[0]) {
			break
		}
		out.known = yamlfile.JoinPath(out.known, parts[0])
		parts = parts[1:]
	}
	return out
}

// listIndex matches what follows the opening bracket in a path element such as peers[2].
var listIndex = regexp.MustCompile(`^(?:[0-9]{1,5}\])?$`)

func isName(s string) bool {
	problem, _ := values.CheckName(s)
	return problem == ""
}

// canHoldSecret reports whether the key's value can be a secret, or contain one.
func (k *key) canHoldSecret() bool {
	return k.kind == kindSecret || k.kind == kindWitness || k.kind == kindURL || k.form == formCommand
}
