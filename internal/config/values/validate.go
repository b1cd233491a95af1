// Package values parses, validates and normalizes single configuration values: names, paths,
// commands, URLs, interface names, addresses, networks and durations.
//
// Instead of an error, the Parse and Check functions return two strings: a description of the
// problem and a hint on how to fix it. The caller adds the key and the file position. The Normalize
// functions rewrite unambiguous alternative spellings into the canonical form.
package values

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"net/url"
	"path"
	"path/filepath"
	"regexp"
	"regexp/syntax"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/config/yamlfile"
	"github.com/quorate/quorate/internal/util/humanize"
)

// The Check functions in this file return a description of the problem and a hint. Both are empty
// if the value is valid.

// MaxArgs is the maximum number of words in a command, including the program.
const MaxArgs = 256

// maxSocketPath is the maximum length of a path in sockaddr_un, excluding the terminating NUL.
const maxSocketPath = 107

// CheckName validates the name of a cluster, group or health check. The character set is restricted
// because names appear in metrics, datagrams and file names.
func CheckName(s string) (text, hint string) { return checkNameChars(s, "-_") }

func CheckNodeName(s string) (text, hint string) { return checkNameChars(s, "-_.") }

// checkNameChars validates a name that may contain ASCII letters, digits and the characters in
// extra.
func checkNameChars(s, extra string) (text, hint string) {
	const maxName = 63
	switch {
	case s == "":
		return "must not be empty", "use a name of 1 to 63 letters, digits, - or _"
	case len(s) > maxName:
		return fmt.Sprintf("must be at most %d characters long, but has %d", maxName, len(s)), "use a shorter name"
	case hasInvalidChars(s, extra) || s[0] == '-' || s[0] == '.':
		return "must contain only letters, digits, - and _, and must not start with -",
			"use a name such as " + cmp.Or(sanitizeName(s, extra), "web or n1")
	}
	return "", ""
}

// CheckReference validates a reference to a name defined elsewhere in the file. It only detects
// copy-and-paste artifacts; undefined names are reported by a separate rule.
func CheckReference(s string) (text, hint string) {
	if pasted, _ := yamlfile.FindPasteArtifact(s); pasted != "" || strings.TrimRight(strings.TrimSpace(s), ".,;") != s {
		return "has extra characters around the name", "use the name exactly as it is defined"
	}
	return "", ""
}

// sanitizeName derives a name from s by replacing invalid characters with hyphens. The result may
// be empty.
func sanitizeName(s, extra string) string {
	return strings.Trim(strings.Map(func(r rune) rune {
		if hasInvalidChars(string(r), extra) {
			return '-'
		}
		return r
	}, s), "-.")
}

// hasInvalidChars reports whether s contains anything but ASCII letters, digits and the characters
// in extra.
func hasInvalidChars(s, extra string) bool {
	return strings.ContainsFunc(s, func(r rune) bool {
		return !humanize.IsAlnumOr(r, extra)
	})
}

// CheckPath validates a file path. It must be absolute, because a relative path would depend on the
// daemon's working directory.
func CheckPath(s string) (text, hint string) {
	switch {
	case strings.ContainsRune(s, 0):
		return "must not contain a NUL byte", "use an absolute path"
	case !filepath.IsAbs(s):
		return "must be an absolute path", "use the full path, starting with /"
	case filepath.Clean(s) == "/":
		return "must not be the root directory", "use a path below /"
	}
	return "", ""
}

func CheckSocketPath(s string) (text, hint string) {
	if len(s) > maxSocketPath {
		return fmt.Sprintf("must be at most %d bytes long (the kernel's limit for socket paths), but has %d",
			maxSocketPath, len(s)), "use a shorter path"
	}
	return CheckPath(s)
}

// clusterKey matches the text of a cluster key, which begins with a slash in one of 64 cases.
var clusterKey = regexp.MustCompile(`^[A-Za-z0-9+/]{43}=$`)

// CheckKeyFile is like CheckPath, but rejects a cluster key that was pasted in place of its path.
// The error for a missing file would otherwise show that key in the log and the status.
func CheckKeyFile(s string) (text, hint string) {
	if clusterKey.MatchString(s) {
		return "is a key, but must be the path of a file", "save the key in a file, and use that file's path"
	}
	return CheckPath(s)
}

// CheckArgument validates one word of a command. If the word is the program, it must be an absolute
// path, so that it does not depend on the daemon's working directory or environment.
func CheckArgument(s string, isProgram bool) (text, hint string) {
	switch {
	case strings.ContainsRune(s, 0):
		return "must not contain a NUL byte", "remove it"
	case !isProgram:
	case s == "":
		return "is empty, but must be the program", "use its absolute path"
	case !strings.HasPrefix(s, "/"):
		return "must be an absolute path, because the daemon does not search PATH",
			"use the path that command -v " + yamlfile.Printable(path.Base(s)) + " prints"
	case strings.HasSuffix(s, "/"):
		return "must be a program, not a directory", "use the full path of the program"
	}
	return "", ""
}

func CheckVRRPPassword(s string) (text, hint string) {
	switch {
	case s == "":
		return "is empty", "omit the key to send adverts without a password"
	case len(s) > fsm.MaxVRRPPassword:
		return fmt.Sprintf("must be at most %d bytes long, but has %d; VRRP version 2 sends no more (RFC 2338, section 5.3.6)",
				fsm.MaxVRRPPassword, len(s)),
			fmt.Sprintf("use the first %d bytes, to which keepalived truncates a longer password", fsm.MaxVRRPPassword)
	case strings.ContainsRune(s, 0):
		return "must not contain a NUL byte, which VRRP uses as padding", "use printable characters"
	}
	return "", ""
}

// suggestIfValid returns a hint to use a corrected value, or fallback if check rejects that too.
// If check calls suggestIfValid, each correction must remove a fault, so that the recursion ends.
func suggestIfValid(corrected string, check func(string) (text, hint string), fallback string) string {
	if problem, _ := check(corrected); problem != "" {
		return fallback
	}
	return "use " + yamlfile.Literal(corrected)
}

// Hints for values that have no valid correction.
const (
	hintURL     = "use a URL such as http://127.0.0.1:8080/health or \"https://[::1]/\""
	hintHost    = "use a value such as 10.0.0.8, fe80::8%eth0 or db.example.org"
	hintProcess = "use the program name, such as nginx"
	hintUnit    = "use a name such as nginx.service"
)

func CheckURL(s string) (text, hint string) {
	if !strings.HasPrefix(s, "http://") && !strings.HasPrefix(s, "https://") {
		return checkScheme(s)
	}
	u, err := url.Parse(s)
	if err != nil {
		if inner, ok := err.(*url.Error); ok {
			err = inner.Err
		}
		return "must be a URL: " + err.Error(), hintURL
	}
	switch port := u.Port(); {
	case u.Hostname() == "" && port == "": // a port without a host refers to the node address
		return "has no host", hintURL
	case strings.ContainsFunc(s, unicode.IsSpace):
		return "must not contain spaces", suggestIfValid(strings.Join(strings.Fields(s), "%20"), CheckURL, hintURL)
	case port != "" && !isPort(port):
		return "must have a port from 1 to 65535", hintURL
	}
	return "", ""
}

// checkScheme returns the error text and hint for a URL that starts with neither http:// nor
// https://.
func checkScheme(s string) (text, hint string) {
	text = "must start with http:// or https://"
	scheme, _, ok := strings.Cut(strings.ToLower(s), "://")
	switch {
	case ok && (scheme == "http" || scheme == "https"):
		return text + " in lower case", suggestIfValid(scheme+s[len(scheme):], CheckURL, hintURL)
	case ok || s == "":
		return text, "use a URL such as http://127.0.0.1:8080/health; for other protocols, use tcp: HOST:PORT"
	}
	return text, suggestIfValid("http://"+strings.TrimLeft(s, "/"), CheckURL, hintURL)
}

func isPort(s string) bool {
	n, err := strconv.ParseUint(s, 10, 16)
	return err == nil && n != 0
}

func CheckHostHeader(s string) (text, hint string) {
	if u, err := url.Parse("http://" + s); s == "" || err != nil || u.Host != s || u.Hostname() == "" {
		return "must be a valid Host header",
			"use a hostname such as www.example.org, or omit the key to use the host in the URL"
	}
	return "", ""
}

// servicePort matches common informal ways of writing a port, with or without a host.
var servicePort = regexp.MustCompile(`^(?:[a-z]+://)?(?:([^\s:/]+)[\s:]+|:)?([0-9]+)(?:/[a-z]*)?$`)

func CheckHostPort(s string) (text, hint string) {
	host, port, err := net.SplitHostPort(s)
	hint = "use a value such as 127.0.0.1:5432, \"[::1]:5432\" or db.example.org:5432"
	if m := servicePort.FindStringSubmatch(s); m != nil {
		if addr := net.JoinHostPort(cmp.Or(m[1], "127.0.0.1"), m[2]); addr != s {
			hint = suggestIfValid(addr, CheckHostPort, hint)
		}
	}
	switch {
	case err != nil:
		if a, err := netip.ParseAddr(s); err == nil {
			hint = "add the port: " + net.JoinHostPort(a.String(), "80")
		}
		return "must be HOST:PORT", hint
	case !isPort(port):
		return "must have a port from 1 to 65535", hint
	}
	text, _ = checkUnicastHost(host)
	if text == "" {
		return "", ""
	}
	return text, hint
}

func CheckHost(s string) (text, hint string) {
	if host, _, err := net.SplitHostPort(s); err == nil {
		return "must be an IP address or hostname without a port", suggestIfValid(host, checkUnicastHost, hintHost)
	}
	return checkUnicastHost(s)
}

// checkUnicastHost validates a host name, or an IP address that identifies a single host.
func checkUnicastHost(s string) (text, hint string) {
	a, err := netip.ParseAddr(s)
	switch {
	case err == nil && (a.IsMulticast() || a.IsUnspecified() || a == limitedBroadcast):
		return "must be a unicast address", "use 127.0.0.1 or ::1 for this host"
	case err != nil && !isHostName(s):
		return "must be an IP address or hostname", hintHost
	}
	return "", ""
}

// isHostName reports whether s is a valid host name. A name whose last label is numeric is rejected
// as a mistyped IP address.
func isHostName(s string) bool {
	s = strings.TrimSuffix(s, ".")
	labels := strings.Split(s, ".")
	for _, l := range labels {
		if l == "" || len(l) > 63 || l[0] == '-' || hasInvalidChars(l, "-_") {
			return false
		}
	}
	return len(s) <= 253 && strings.Trim(labels[len(labels)-1], "0123456789") != ""
}

// CheckUser validates the syntax of a user name by the rules of the login tools. Package installed
// checks whether the user exists.
func CheckUser(s string) (text, hint string) {
	invalid := func(r rune) bool { return r <= ' ' || r == ':' || r == '/' || r == 0x7f || r == ',' }
	if s == "" || len(s) > 32 || s[0] == '-' || strings.ContainsFunc(s, invalid) {
		return "must be a user name of 1 to 32 characters without spaces, commas, : or /",
			"use a name such as www-data, or omit the key to run as the daemon's user"
	}
	return "", ""
}

func CheckProcessName(s string) (text, hint string) {
	switch {
	case s == "":
		return "is empty", hintProcess
	case strings.Contains(s, "/"):
		return "must be a program name without a directory",
			suggestIfValid(s[strings.LastIndex(s, "/")+1:], CheckProcessName, hintProcess)
	case strings.ContainsAny(s, "\r\n\x00") || len(s) > 255:
		return "must be a program name of at most 255 bytes on one line", hintProcess
	case strings.TrimRight(s, ".,;") != s:
		return "must not end with punctuation", hintProcess
	}
	return "", ""
}

// unitTypes lists the suffixes of the systemd unit types that can be active.
var unitTypes = []string{
	".service", ".socket", ".target", ".timer", ".path", ".mount", ".automount", ".swap", ".slice", ".scope", ".device",
}

var unitName = regexp.MustCompile(`^[A-Za-z0-9:_.\\-]+(@[A-Za-z0-9:_.\\-]*)?$`)

func CheckUnit(s string) (text, hint string) {
	ext := path.Ext(s)
	name := strings.TrimSuffix(s, ext)
	lowerExt := strings.ToLower(ext)
	switch {
	case len(s) > 255 || !unitName.MatchString(s):
		return "must be a systemd unit name of at most 255 letters, digits and :-_.\\@", hintUnit
	case slices.Contains(unitTypes, lowerExt) && ext != lowerExt:
		return "must have a lower-case suffix", suggestIfValid(name+lowerExt, CheckUnit, hintUnit)
	case !slices.Contains(unitTypes, ext):
		return "must include the unit type suffix", suggestIfValid(s+".service", CheckUnit, hintUnit)
	case name == "":
		return "must have a name before the suffix", hintUnit
	case strings.HasSuffix(name, "@"):
		return "is a template unit, and only its instances can be active", "use " + name + "NAME" + ext
	}
	return "", ""
}

// CheckRegexp validates a regular expression, which must not be empty.
func CheckRegexp(s string) (text, hint string) {
	if s == "" {
		return "is empty, so it would match everything", "use a pattern that the content must match, or omit the key"
	}
	_, err := regexp.Compile(s)
	if invalid, ok := errors.AsType[*syntax.Error](err); ok { // Compile returns no other kind of error
		return "must be a regular expression (RE2): " + invalid.Code.String(), "correct `" + invalid.Expr + "`: " +
			`escape a literal ()[]{}.*+?|^$\ with a backslash, and put the expression in single quotes`
	}
	return "", ""
}

// MaxInterfaceNameLen is the maximum length of an interface name in bytes: IFNAMSIZ minus the
// terminating NUL.
const MaxInterfaceNameLen = 15

// IsInterfaceName reports whether s is a valid network interface name.
func IsInterfaceName(s string) bool {
	return s != "" && strings.TrimRight(s, ".,;") == s && len(s) <= MaxInterfaceNameLen &&
		!strings.ContainsAny(s, "/: \t\r\n\v\f\x00%")
}

const msgBadInterface = "must be an interface name of 1 to 15 characters without spaces, / or :"

// CheckInterface validates the name of an interface for VIPs or routes. It rejects the loopback
// interface.
func CheckInterface(s string) (text, hint string) {
	switch {
	case !IsInterfaceName(s):
		return msgBadInterface, "use a name that ip link shows, such as eth0"
	case s == "lo":
		return "must not be the loopback interface, which other hosts cannot reach",
			"use the interface that faces the clients"
	}
	return "", ""
}

func CheckTrackedInterface(s string) (text, hint string) {
	switch {
	case !IsInterfaceName(s):
		return msgBadInterface, "use a name that ip link shows, such as eth1"
	case s == "lo":
		return "must not be the loopback interface, which never goes down", "use an interface that can lose carrier"
	}
	return "", ""
}

// CheckIncomingInterface validates the name of the input interface that a routing rule matches.
func CheckIncomingInterface(s string) (text, hint string) {
	if !IsInterfaceName(s) {
		return msgBadInterface,
			"use the incoming interface, such as eth0, or lo for locally generated traffic"
	}
	return "", ""
}

// CheckLabel validates an address label, the name under which older tools show the address. If
// iface is not empty, the label must start with that interface name.
func CheckLabel(s, iface string) (text, hint string) {
	named, rest, has := strings.Cut(s, ":")
	invalid := strings.ContainsFunc(rest, func(r rune) bool { return r <= ' ' || r > '~' || r == '/' })
	hint = "use a label such as " + cmp.Or(iface, "eth0") + ":web"
	emptySuffix := has && rest == ""
	switch {
	case len(s) > MaxInterfaceNameLen || !IsInterfaceName(named) || emptySuffix || invalid:
		return fmt.Sprintf("must be INTERFACE or INTERFACE:TEXT, at most %d bytes", MaxInterfaceNameLen), hint
	case iface != "" && named != iface:
		return "must start with the name of the address's interface, " + iface, hint
	}
	return "", ""
}

// maxMD5KeyLen is the maximum length of a TCP MD5 key on Linux (TCP_MD5SIG_MAXKEYLEN).
const maxMD5KeyLen = 80

// CheckBGPPassword validates the TCP MD5 password for BGP sessions.
func CheckBGPPassword(s string) (text, hint string) {
	switch {
	case s == "":
		return "is empty", "omit the key for sessions without a password"
	case len(s) > maxMD5KeyLen:
		return fmt.Sprintf("must be at most %d bytes long, but has %d", maxMD5KeyLen, len(s)),
			"use a shorter password, here and on the neighbors"
	}
	return "", ""
}
