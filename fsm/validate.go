package fsm

import (
	"strconv"
	"strings"
	"time"
)

// validate reports the problems of one health check, regardless of the rest of the configuration.
func (c Check) validate(s section) {
	checkRange(s, "interval", c.Interval, minInterval, maxDelay)
	checkRange(s, "timeout", c.Timeout, minTimeout, maxTimeout)
	checkRange(s, "rise", c.Rise, 1, maxRiseFall)
	checkRange(s, "fall", c.Fall, 1, maxRiseFall)
	checkRange(s, "weight", c.Weight, -maxScore, maxScore)
	c.validateMode(s)
	kinds := c.kinds()
	for i, k := range kinds {
		k.validate(s.child(k.key))
		if i > 0 {
			s.addCodedProblem(ProblemCheckMultipleTypes, k.key, "", "cannot be combined with %s: a health check has "+
				"exactly one type", kinds[0].key)
		}
	}
	if len(kinds) == 0 {
		s.addCodedProblem(ProblemCheckWithoutType, "", "", "has no health check type")
	}
}

// UsesNodeAddress reports whether the URL has a port but no host. Each node then sends the request
// to its own node address.
func (h HTTPCheck) UsesNodeAddress() bool {
	_, rest, _ := strings.Cut(h.URL, "://")
	return strings.HasPrefix(rest, ":")
}

func (h HTTPCheck) validate(s section) {
	secure := strings.HasPrefix(h.URL, "https://")
	hasScheme := secure || strings.HasPrefix(h.URL, "http://")
	if !hasScheme || h.URL == "http://" || h.URL == "https://" {
		s.addProblem("url", h.URL, "must start with http:// or https:// and include a host")
	}
	s.checkWord("url", h.URL)
	if h.Host != "" {
		s.checkWord("host", h.Host)
	}
	if h.StatusMin < 100 || h.StatusMax > 599 || h.StatusMin > h.StatusMax {
		s.addProblem("status", []int{h.StatusMin, h.StatusMax},
			"must be 100 to 599, with the lower bound of a range first")
	}
	s.checkText("match", h.Match, "")
	if h.CA != "" {
		s.checkPath("ca", h.CA)
	}
	switch {
	case h.CA != "" && !secure:
		s.addCodedProblem(ProblemCAWithoutTLS, "ca", h.CA, "requires an https URL")
	case h.Insecure && !secure:
		s.addCodedProblem(ProblemInsecureWithoutTLS, "insecure", true, "requires an https URL")
	case h.CA != "" && h.Insecure:
		s.addCodedProblem(ProblemInsecureWithCA, "insecure", true, "cannot be combined with ca, which enables "+
			"certificate verification")
	}
}

func (c CommandCheck) validate(s section) {
	if c.User != "" {
		s.checkWord("user", c.User)
	}
	s.checkArgv("argv", c.Argv)
}

func (f FileCheck) validate(s section) {
	s.checkText("match", f.Match, "")
	s.checkPath("path", f.Path)
}

// The helpers below validate single values. They enforce only the rules on which all nodes must
// agree. Suggestions and stricter validation belong to the code that reads configuration files.

func checkRange[T int | time.Duration](s section, key string, v, lo, hi T) {
	if v < lo || v > hi {
		s.addProblem(key, v, "must be %v to %v", lo, hi)
	}
}

// checkEnum reports a problem if v is not one of the enumerated values from lo to hi.
func checkEnum[T ~uint8](s section, key string, v, lo, hi T) {
	if v < lo || v > hi {
		s.addProblem(key, v, "is not a valid value")
	}
}

// checkText reports a problem if text is too long or contains a forbidden character. Empty text is
// valid.
func (s section) checkText(key, text, forbidden string) {
	if len(text) > maxTextLen {
		s.addCodedProblem(ProblemTooLong, key, text, "must be at most %d bytes long", maxTextLen)
	}
	if strings.ContainsAny(text, forbidden) {
		s.addProblem(key, text, "must not contain any of %q", forbidden)
	}
}

// checkWord validates a non-empty string without whitespace, such as a host, unit or user name.
func (s section) checkWord(key, text string) {
	if text == "" {
		s.addProblem(key, "", "is empty")
	}
	s.checkText(key, text, " \t\r\n\x00")
}

// checkPath validates a file path. The path must be absolute, because a health check has no working
// directory of its own.
func (s section) checkPath(key, path string) {
	if !strings.HasPrefix(path, "/") {
		s.addProblem(key, path, "must be an absolute path")
	}
	s.checkText(key, path, "\x00")
}

func (s section) checkArgv(key string, argv []string) {
	if len(argv) == 0 || argv[0] == "" || len(argv) > maxArgs {
		s.addProblem(key, argv, "must be a program and its arguments, at most %d elements", maxArgs)
		return
	}
	for i, word := range argv {
		s.item(key, i).checkText("", word, "\x00")
	}
}

func (s section) checkHostPort(text string) {
	i := strings.LastIndexByte(text, ':')
	host := text[:max(i, 0)]
	port, err := strconv.ParseUint(text[i+1:], 10, 16)
	bare := strings.Contains(host, ":") && (host[0] != '[' || host[len(host)-1] != ']')
	if host == "" || bare || err != nil || port == 0 {
		s.addProblem("", text, "must be HOST:PORT, with an IPv6 address in brackets")
	}
	s.checkWord("", text)
}

func (s section) checkInterfaceName(key, name string) {
	if !isInterfaceName(name) {
		s.addProblem(key, name, "must be an interface name of 1 to %d bytes without spaces or /", maxInterfaceNameLen)
	}
}

func isInterfaceName(name string) bool {
	return name != "" && len(name) <= maxInterfaceNameLen && !strings.ContainsAny(name, "/ \t\n\x00")
}
