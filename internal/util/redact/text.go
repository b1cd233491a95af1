package redact

import (
	"net/netip"
	"net/url"
	"regexp"
	"strings"
	"unicode"
)

// quoted matches a string as the verb %q formats it, also if its end has been cut off.
var quoted = regexp.MustCompile(`""|"(?:[^"\\]|\\.?)+"?`)

// Quoted empties every double-quoted string in message. Parsers use %q for the input that they
// reject, so the result says what is wrong without showing the input.
func Quoted(message string) string { return quoted.ReplaceAllLiteralString(message, `"…"`) }

// Program returns the first element of a command for use in a message. After a typo, as in the list
// [/usr/bin/check --password x] without its commas, that element includes the arguments. The result
// therefore ends at the first white space, comma or equals sign.
func Program(path string) string {
	isSeparator := func(r rune) bool { return unicode.IsSpace(r) || r == ',' || r == '=' }
	if i := strings.IndexFunc(path, isSeparator); i >= 0 {
		return path[:i] + " …"
	}
	return path
}

// HostMayBeSecret reports whether the host of u may really be a part of its credentials. An unescaped
// "/", "?" or "#" in a password ends the host early, and the "@" then appears later in the URL.
func HostMayBeSecret(u *url.URL) bool {
	_, err := netip.ParseAddr(u.Hostname())
	isName := err != nil
	return isName && strings.Contains(u.EscapedPath()+u.RawQuery+u.Fragment, "@")
}
