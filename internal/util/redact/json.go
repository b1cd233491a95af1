package redact

import (
	"encoding/json"
	"errors"
	"fmt"
)

// JSONError replaces an error of json.Unmarshal with one that quotes nothing from the input. The
// decoder of a field may quote its value, and in a damaged file that can be the secret of another field.
func JSONError(err error) error {
	if syntax, ok := errors.AsType[*json.SyntaxError](err); ok {
		return fmt.Errorf("invalid JSON at byte %d", syntax.Offset)
	}
	return errors.New("a field has an invalid value")
}
