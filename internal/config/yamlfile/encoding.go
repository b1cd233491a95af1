package yamlfile

import (
	"bytes"
	"fmt"
	"regexp"
	"strings"
	"unicode/utf8"

	"go.yaml.in/yaml/v4"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// utf32BOM is the little-endian UTF-32 byte order mark. It has the UTF-16 mark as a prefix.
var utf32BOM = []byte("\xff\xfe\x00\x00")

// decode returns the file's contents as valid UTF-8 without a byte order mark. If the encoding is
// unsupported or there is a control character, it reports an error and returns false. The YAML
// parser would report these without a position.
func (r *Report) decode(b []byte) ([]byte, bool) {
	b = DecodeBOM(b)
	if text, hint := CheckWideEncoding(b); text != "" {
		r.addFileError(Pos{}, text, hint)
		return nil, false
	}
	// Invalid bytes are harmless in comments; reportInvalidUTF8 finds the others.
	valid := bytes.ToValidUTF8(b, []byte("\ufffd"))
	r.src = newSource(string(valid))
	if loc := controlChars.FindIndex(valid); loc != nil {
		c, _ := utf8.DecodeRune(valid[loc[0]:])
		r.addFileError(posAfter(valid[:loc[0]]), fmt.Sprintf("control character U+%04X is not allowed in YAML", c),
			"remove it, and check that this is the right file and that it is not corrupted")
		return nil, false
	}
	return valid, true
}

// DecodeBOM converts text that starts with a UTF-8 or UTF-16 byte order mark to UTF-8 without the
// mark. It returns other input unchanged.
func DecodeBOM(b []byte) []byte {
	text, _, err := transform.Bytes(unicode.BOMOverride(transform.Nop), b)
	if err == nil && !bytes.HasPrefix(b, utf32BOM) {
		return text
	}
	return b
}

// controlChars matches the characters that YAML forbids.
var controlChars = regexp.MustCompile(`[\x00-\x08\x0b\x0c\x0e-\x1f\x{fffe}\x{ffff}]`)

// reportInvalidUTF8 reports each value in the tree n that contained invalid UTF-8.
func (r *Report) reportInvalidUTF8(n *yaml.Node) {
	if strings.ContainsRune(n.Value, utf8.RuneError) {
		r.addFileError(NodePos(n), "invalid UTF-8: the file uses another encoding", HintConvertToUTF8)
	}
	for _, c := range n.Content {
		r.reportInvalidUTF8(c)
	}
}

// CheckWideEncoding returns an error text and a hint if b is encoded in UTF-16 or UTF-32, as files
// saved by Windows tools and PowerShell often are. Otherwise both are empty.
func CheckWideEncoding(b []byte) (text, hint string) {
	from := ""
	switch {
	case bytes.HasPrefix(b, []byte("\x00\x00\xfe\xff")) || bytes.HasPrefix(b, utf32BOM):
		from = "UTF-32"
	case bytes.HasPrefix(b, []byte("\xff\xfe")) || bytes.HasPrefix(b, []byte("\xfe\xff")):
		from = "UTF-16"
	case len(b) > 3 && b[0] != 0 && b[1] == 0 && b[2] != 0 && b[3] == 0: // no byte order mark
		from = "UTF-16LE"
	case len(b) > 3 && b[0] == 0 && b[1] != 0 && b[2] == 0 && b[3] != 0:
		from = "UTF-16BE"
	default:
		return "", ""
	}
	return "the file is encoded in " + from[:6] + ", but must be UTF-8",
		"save it as UTF-8, or convert it: iconv -f " + from + " -t UTF-8 FILE > NEW"
}

// HintConvertToUTF8 is the hint for a file that is not UTF-8 and whose encoding is unknown.
const HintConvertToUTF8 = "save the file as UTF-8, or convert it: iconv -f WINDOWS-1252 -t UTF-8 FILE > NEW " +
	"(substitute the actual encoding, such as GBK or SHIFT_JIS)"

// posAfter returns the position of the character that follows before, a prefix of the file.
func posAfter(before []byte) Pos {
	lines := splitLines(strings.ToValidUTF8(string(before), "\ufffd"))
	return Pos{len(lines), 1 + utf8.RuneCountInString(lines[len(lines)-1])}
}
