// Package values parses, validates and normalizes single configuration values: names, paths,
// commands, URLs, interface names, addresses, networks and durations.
//
// Instead of an error, the Parse and Check functions return two strings: a description of the
// problem and a hint on how to fix it. The caller adds the key and the file position. The Normalize
// functions rewrite unambiguous alternative spellings into the canonical form.
package values

import (
	"cmp"
	"fmt"
	"net"
	"net/netip"
	"net/url"
	"path"
	"path/filepath"
	"regexp"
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
		return "must not be empty", "write a name of 1 to 63 letters, digits, - or _"
	case len(s) > maxName:
		return fmt.Sprintf("must have at most %d characters, has %d", maxName, len(s)), "write a shorter name"
	case hasInvalidChars(s, extra) || s[0] == '-' || s[0] == '.':
		return "must be letters, digits, - and _, and begin with no -", "write a name such as " + cmp.Or(sanitizeName(s, extra), "web or n1")
	}
	return "", ""
}

// CheckReference validates a reference to a name defined elsewhere in the file. It only detects
// copy-and-paste artifacts; undefined names are reported by a separate rule.
func CheckReference(s string) (text, hint string) {
	if pasted, _ := yamlfile.FindPasteArtifact(s); pasted != "" || strings.TrimRight(strings.TrimSpace(s), ".,;") != s {
		return "must be the name alone", "write the name as it is defined"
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
		return "must be a path without a zero byte", "write an absolute path"
	case !filepath.IsAbs(s):
		return "must be an absolute path", "write all of it, from / on"
	case filepath.Clean(s) == "/":
		return "must not be the root directory", "write a path below it"
	}
	return "", ""
}

func CheckSocketPath(s string) (text, hint string) {
	if len(s) > maxSocketPath {
		return fmt.Sprintf("must have at most %d bytes, the kernel's limit for a socket's path, has %d",
			maxSocketPath, len(s)), "write a shorter path"
	}
	return CheckPath(s)
}

// CheckArgument validates one word of a command. If the word is the program, it must be an absolute
// path, so that it does not depend on the daemon's working directory or environment.
func CheckArgument(s string, isProgram bool) (text, hint string) {
	switch {
	case strings.ContainsRune(s, 0):
		return "has a zero byte, which no argument can have", "remove it"
	case !isProgram:
	case s == "":
		return "is empty, and should be the program", "write its absolute path"
	case !strings.HasPrefix(s, "/"):
		return "must be the absolute path of the program: the daemon searches no directories",
			"write the absolute path, as command -v " + yamlfile.Printable(path.Base(s)) + " may show it"
	case strings.HasSuffix(s, "/"):
		return "must be the path of a program, not of a directory", "write the path of the program in it"
	}
	return "", ""
}

func CheckVRRPPassword(s string) (text, hint string) {
	switch {
	case s == "":
		return "is empty", "leave the key out for adverts without a password"
	case len(s) > fsm.MaxVRRPPassword:
		return fmt.Sprintf("must have at most %d bytes, has %d: version 2 carries no more (RFC 2338, section 5.3.6), "+
				"and what is not sent protects nothing", fsm.MaxVRRPPassword, len(s)),
			fmt.Sprintf("write the first %d bytes, which is what keepalived sends of a longer one", fsm.MaxVRRPPassword)
	case strings.ContainsRune(s, 0):
		return "has a zero byte, with which the packet fills up shorter ones", "write printable characters"
	}
	return "", ""
}

func CheckURL(s string) (text, hint string) {
	const example = "write a URL such as http://127.0.0.1:8080/health or \"https://[::1]/\""
	if !strings.HasPrefix(s, "http://") && !strings.HasPrefix(s, "https://") {
		return checkScheme(s)
	}
	u, err := url.Parse(s)
	if err != nil {
		if inner, ok := err.(*url.Error); ok {
			err = inner.Err
		}
		return "must be a URL: " + err.Error(), example
	}
	switch port := u.Port(); {
	case u.Hostname() == "" && port == "": // a port without a host refers to the node address
		return "names no host", example
	case strings.ContainsFunc(s, unicode.IsSpace):
		return "must not have a space in it", "write " + yamlfile.Literal(strings.Join(strings.Fields(s), "%20"))
	case port != "" && !isPort(port):
		return "must have a port from 1 to 65535", example
	}
	return "", ""
}

// checkScheme returns the error text and hint for a URL that starts with neither http:// nor
// https://.
func checkScheme(s string) (text, hint string) {
	text = "must begin with http:// or https://"
	scheme, _, ok := strings.Cut(strings.ToLower(s), "://")
	switch {
	case ok && strings.HasPrefix(scheme, "http"):
		return text + ", in small letters", "write " + yamlfile.Literal(scheme+s[len(scheme):])
	case ok || s == "":
		return text, "write a URL such as http://127.0.0.1:8080/health; for another service there is tcp: HOST:PORT"
	}
	return text, "write " + yamlfile.Literal("http://"+strings.TrimLeft(s, "/"))
}

func isPort(s string) bool {
	n, err := strconv.ParseUint(s, 10, 16)
	return err == nil && n != 0
}

func CheckHostHeader(s string) (text, hint string) {
	if u, err := url.Parse("http://" + s); s == "" || err != nil || u.Host != s || u.Hostname() == "" {
		return "must be the name of a host, as a browser would send it",
			"write one such as www.example.org, or leave the key out for that of the URL"
	}
	return "", ""
}

// servicePort matches common informal ways of writing a port, with or without a host.
var servicePort = regexp.MustCompile(`^(?:[a-z]+://)?(?:([^\s:/]+)[\s:]+|:)?([0-9]+)(?:/[a-z]*)?$`)

func CheckHostPort(s string) (text, hint string) {
	host, port, err := net.SplitHostPort(s)
	hint = "write one such as 127.0.0.1:5432, \"[::1]:5432\" or db.example.org:5432"
	if m := servicePort.FindStringSubmatch(s); m != nil {
		if addr := net.JoinHostPort(cmp.Or(m[1], "127.0.0.1"), m[2]); addr != s {
			if problem, _ := CheckHostPort(addr); problem == "" {
				hint = "write " + yamlfile.Literal(addr)
			}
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
		return "must be an address or the name of a host: an echo request has no port",
			"write " + yamlfile.Printable(host)
	}
	return checkUnicastHost(s)
}

// checkUnicastHost validates a host name, or an IP address that identifies a single host.
func checkUnicastHost(s string) (text, hint string) {
	a, err := netip.ParseAddr(s)
	switch {
	case err == nil && (a.IsMulticast() || a.IsUnspecified() || a == limitedBroadcast):
		return "must be the address of one host", "write 127.0.0.1 or ::1 for this one"
	case err != nil && !isHostName(s):
		return "must be an address or the name of a host", "write one such as 10.0.0.8, fe80::8%eth0 or db.example.org"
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
		return "must be the name of a user, 1 to 32 characters without space, comma, : or /",
			"write one such as nobody, or leave the key out for the daemon's own"
	}
	return "", ""
}

func CheckProcessName(s string) (text, hint string) {
	switch {
	case s == "":
		return "is empty", "write the name of the program, such as nginx"
	case strings.ContainsAny(s, "/\r\n\x00") || len(s) > 255:
		return "must be the name of a program, without directory",
			"write " + yamlfile.Printable(s[strings.LastIndex(s, "/")+1:])
	case strings.TrimRight(s, ".,;") != s:
		return "ends with a character that ends no program's name", "write the name of the program, such as nginx"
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
	name, lowerExt := strings.TrimSuffix(s, ext), strings.ToLower(ext)
	switch {
	case len(s) > 255 || !unitName.MatchString(s):
		return "must be the name of a unit, at most 255 letters, digits and :-_.\\@", "write one such as nginx.service"
	case slices.Contains(unitTypes, lowerExt) && ext != lowerExt:
		return "must have its type in small letters", "write " + name + lowerExt
	case !slices.Contains(unitTypes, ext):
		return "must be the whole name of a unit, with its type", "write " + s + ".service"
	case name == "":
		return "must have a name before its type", "write one such as nginx.service"
	case strings.HasSuffix(name, "@"):
		return "is a template, of which only instances can be active", "write " + name + "NAME" + ext
	}
	return "", ""
}

// CheckRegexp validates a regular expression, which must not be empty.
func CheckRegexp(s string) (text, hint string) {
	if s == "" {
		return "is empty, which everything matches", "write what the content must have, or leave the key out"
	}
	if _, err := regexp.Compile(s); err != nil {
		return "must be a regular expression (RE2): " + strings.TrimPrefix(err.Error(), "error parsing regexp: "),
			`write \ before a character of ()[]{}.*+?|^$\ that stands for itself, and put the whole in single quotes`
	}
	return "", ""
}

// MaxInterfaceNameLen is the maximum length of an interface name in bytes: IFNAMSIZ minus the
// terminating NUL.
const MaxInterfaceNameLen = 15

// IsInterfaceName reports whether s is a valid network interface name.
func IsInterfaceName(s string) bool {
	return s != "" && strings.TrimRight(s, ".,;") == s && len(s) <= MaxInterfaceNameLen && !strings.ContainsAny(s, "/: \t\r\n\v\f\x00%")
}

const msgBadInterface = "must be the name of a network device, 1 to 15 characters without space, / or :"

// CheckInterface validates the name of an interface for VIPs or routes. It rejects the loopback
// interface.
func CheckInterface(s string) (text, hint string) {
	switch {
	case !IsInterfaceName(s):
		return msgBadInterface, "write one that ip link shows, such as eth0"
	case s == "lo":
		return "must not be the loopback device, which no other host can reach",
			"write the device of the clients' network"
	}
	return "", ""
}

func CheckTrackedInterface(s string) (text, hint string) {
	switch {
	case !IsInterfaceName(s):
		return msgBadInterface, "write one that ip link shows, such as eth1"
	case s == "lo":
		return "must not be the loopback device, which is always there", "write a device that can lose its carrier"
	}
	return "", ""
}

// CheckIncomingInterface validates the name of the input interface that a routing rule matches.
func CheckIncomingInterface(s string) (text, hint string) {
	if !IsInterfaceName(s) {
		return msgBadInterface,
			"write the device that the traffic comes in by, such as eth0; lo is for that of the host itself"
	}
	return "", ""
}

// CheckLabel validates an address label, the name under which older tools show the address. If
// device is not empty, the label must start with that interface name.
func CheckLabel(s, device string) (text, hint string) {
	named, rest, has := strings.Cut(s, ":")
	invalid := strings.ContainsFunc(rest, func(r rune) bool { return r <= ' ' || r > '~' || r == '/' })
	hint = "write one such as " + cmp.Or(device, "eth0") + ":web"
	emptySuffix := has && rest == ""
	switch {
	case len(s) > MaxInterfaceNameLen || !IsInterfaceName(named) || emptySuffix || invalid:
		return fmt.Sprintf("must be DEVICE or DEVICE:TEXT, at most %d bytes", MaxInterfaceNameLen), hint
	case device != "" && named != device:
		return "must begin with the device of the address, " + device, hint
	}
	return "", ""
}

// maxMD5KeyLen is the maximum length of a TCP MD5 key on Linux (TCP_MD5SIG_MAXKEYLEN).
const maxMD5KeyLen = 80

// CheckBGPPassword validates the TCP MD5 password for BGP sessions.
func CheckBGPPassword(s string) (text, hint string) {
	switch {
	case s == "":
		return "is empty", "leave the key out for sessions without a password"
	case len(s) > maxMD5KeyLen:
		return fmt.Sprintf("must have at most %d bytes, has %d", maxMD5KeyLen, len(s)), "write a shorter one, at the neighbors too"
	}
	return "", ""
}
