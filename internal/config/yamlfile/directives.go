package yamlfile

import (
	"bytes"
	"fmt"
	"regexp"
)

// maxTagDirectives limits the %TAG directives of a file. The parser searches all of them for each tag.
const maxTagDirectives = 100

// tagDirective matches a %TAG directive, and captures its prefix. It also matches in comments and
// strings, where such text is too rare to reach a limit.
var tagDirective = regexp.MustCompile(`%TAG[ \t]+![\w-]*!?[ \t]+([!-~]+)`)

// checkTagDirectives reports whether the parser can read b within the cost of a file of MaxFile bytes,
// and records an error if not. The parser copies the prefix of a %TAG directive into every tag, before
// Parse can reject the tags.
func (r *Report) checkTagDirectives(b []byte) bool {
	directives := tagDirective.FindAllSubmatch(b, maxTagDirectives+1)
	longest := 0
	for _, d := range directives {
		longest = max(longest, len(d[1]))
	}
	const hint = "remove the %TAG directives and the tags"
	switch tags := bytes.Count(b, []byte("!")); {
	case len(directives) > maxTagDirectives:
		r.addFileError(Pos{}, fmt.Sprintf("the file has more than %d %%TAG directives", maxTagDirectives), hint)
	case int64(longest)*int64(tags) > MaxFile:
		r.addFileError(Pos{}, fmt.Sprintf("with its tags expanded, the file is larger than %d bytes", MaxFile), hint)
	default:
		return true
	}
	return false
}
