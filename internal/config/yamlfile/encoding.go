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

// utf32 is the byte-order mark of UTF-32. It begins with that of UTF-16.
var utf32BOM = []byte("\xff\xfe\x00\x00")

// decoded returns the text of the file without a byte-order mark, if it is UTF-8. If it is not, it reports the first place that
// is wrong, because the YAML parser would name no place.
func (r *Report) decode(b []byte) ([]byte, bool) {
	b = DecodeBOM(b)
	if text, hint := CheckWideEncoding(b); text != "" {
		r.addFileError(Pos{}, text, hint)
		return nil, false
	}
	valid := bytes.ToValidUTF8(b, []byte("\ufffd")) // such letters do no harm in comments, and misread finds the others
	r.src = newSource(string(valid))
	if loc := controlChars.FindIndex(valid); loc != nil {
		c, _ := utf8.DecodeRune(valid[loc[0]:])
		r.addFileError(posAfter(valid[:loc[0]]), fmt.Sprintf("the control character U+%04X, which YAML does not allow", c), "see that it is the configuration and whole, and remove it")
		return nil, false
	}
	return valid, true
}

// Marked returns the text of a file in UTF-8 and without a byte-order mark, if such a mark shows how the file is encoded. It
// returns other files unchanged.
func DecodeBOM(b []byte) []byte {
	if text, _, err := transform.Bytes(unicode.BOMOverride(transform.Nop), b); err == nil && !bytes.HasPrefix(b, utf32BOM) {
		return text
	}
	return b
}

// control matches the characters that no YAML file may have.
var controlChars = regexp.MustCompile(`[\x00-\x08\x0b\x0c\x0e-\x1f\x{fffe}\x{ffff}]`)

// misread reports the values with letters that are not UTF-8.
func (r *Report) reportInvalidUTF8(n *yaml.Node) {
	if strings.ContainsRune(n.Value, utf8.RuneError) {
		r.addFileError(NodePos(n), "letters that are not UTF-8, so the file is in another encoding", HintConvertToUTF8)
	}
	for _, c := range n.Content {
		r.reportInvalidUTF8(c)
	}
}

// Wide returns what to do with a file whose letters have two or four bytes each, as Windows and PowerShell save them. It returns
// nothing for other files.
func CheckWideEncoding(b []byte) (text, hint string) {
	from := ""
	switch {
	case bytes.HasPrefix(b, []byte("\x00\x00\xfe\xff")) || bytes.HasPrefix(b, utf32BOM):
		from = "UTF-32"
	case bytes.HasPrefix(b, []byte("\xff\xfe")) || bytes.HasPrefix(b, []byte("\xfe\xff")):
		from = "UTF-16"
	case len(b) > 3 && b[0] != 0 && b[1] == 0 && b[2] != 0 && b[3] == 0: // without a mark
		from = "UTF-16LE"
	case len(b) > 3 && b[0] == 0 && b[1] != 0 && b[2] == 0 && b[3] != 0:
		from = "UTF-16BE"
	default:
		return "", ""
	}
	return "the file is text in " + from[:6] + ", and must be in UTF-8", "save it as UTF-8, or convert it: iconv -f " + from + " -t UTF-8 FILE > NEW"
}

// ToUTF8 is what to do with a file if nothing shows its encoding.
const HintConvertToUTF8 = "save the file as UTF-8, or convert it: iconv -f WINDOWS-1252 -t UTF-8 FILE > NEW, with the encoding that it has, such as GBK or SHIFT_JIS"

// place returns the place of the character after a text.
func posAfter(before []byte) Pos {
	lines := lineBreak.Split(strings.ToValidUTF8(string(before), "\ufffd"), -1)
	return Pos{len(lines), 1 + utf8.RuneCountInString(lines[len(lines)-1])}
}
