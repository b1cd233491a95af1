package conf

import (
	"fmt"
	"strings"
	"testing"
	"testing/fstest"
)

// TestRead has a case for every preprocessing step. In the expected output, diagnostics appear as
// "! subject: text".
func TestRead(t *testing.T) {
	const marked = "starts with a byte order mark or is encoded in UTF-16, which keepalived does not support; " +
		"save the file as UTF-8 without a BOM"
	doubled := "$A0=\n" // each further variable expands to the previous one twice
	for i := range 30 {
		doubled += fmt.Sprintf("$A%d=${A%d}${A%[2]d}\n", i+1, i)
	}
	for name, tc := range map[string]struct{ text, want string }{
		"comments":        {"a # b\n! c\n\"d # e\" f\\#g", "a\n\"d # e\" f\\#g"},
		"for one host":    {"@high a\n@low b\n@^high c\n@^low d", "a\nd\n! @low: \n! @^high: "},
		"utf-16":          {"\xff\xfea\x00", "a\n! : " + marked},
		"byte order mark": {"\ufeffa\nb", "a\nb\n! : " + marked},
		"pasted": {"a\u00a0b\u00a0",
			"a b\n! a\u00a0b: contains the invisible or space-like character U+00A0; keepalived treats it as part of the value"},
		"empty":                {" \n", "! : the file is empty"},
		"utf-16 without a BOM": {"a\x00b\x00", "! : the file is encoded in UTF-16, but must be UTF-8"},
		"only CR":              {"a\rb\r", "! : has CR line endings, so keepalived reads it as a single line"},
		"variable": {"$A=1 2\nx $A,${A}b $AB",
			"x 1 2,1 2b $AB\n! $AB: not defined before this line, so it is not expanded"},
		"after quotes":  {`x "a" $DEV`, `x "a" $DEV` + "\n! $DEV: not defined before this line, so it is not expanded"},
		"before quotes": {`x ${DEV} "a"`, "! : ${DEV} is an unfilled template placeholder"},
		"within quotes": {`x "a \" $B ${C}"`, `x "a \" $B ${C}"`},
		"several lines": {"$A= \\\nx \\\ny\n$A", "x\ny"},
		"a sequence":    {"~SEQ(I, 3) a$I\n~SEQx(I, 10, -5, 0) ${I}", "a1\na2\na3\na\n5\n0"},
		"a list":        {"~LST({X, Y}, {1, 2}, {3, 4}) $X-$Y ${X}-${Y}", "$X-2 1-2\n$X-4 3-4"},
		"nested loops": {"~LST(I, a, b) ~LST(J, ${I}1, ${I}2) ~LST(I, x) ${J}${I}\n\"${I}\"",
			"a1x\na2x\nb1x\nb2x\n\"${I}\""},
		"open list":            {"~LST(X, {a, b) $X", "! : invalid loop: ~LST(X, {a, b) $X"},
		"wrong step direction": {"~SEQ(I, 2, 5, 1) $I", "! : invalid loop: ~SEQ(I, 2, 5, 1) $I"},
		"many braces":          {"include more/{" + strings.Repeat("x,", 60) + "2,1}.conf", "second\nfirst"},
		"included":             {"a\ninclude more/*.conf\nb", "a\nfirst\nsecond\nb"},
		"missing include":      {"include gone.conf", "! include gone.conf: no such file"},
		"includes itself":      {"include n1.conf", "! : includes itself: n1.conf → n1.conf"},
		"doubled":              {doubled + "${A30}", "! : expansion exceeds the limit of 800000 lines and substitutions"},
		"infinite recursion":   {"$A=$A\n$A", "! : $NAME, ~SEQ and ~LST are nested deeper than the limit of 32 levels"},
	} {
		t.Run(name, func(t *testing.T) {
			fsys := fstest.MapFS{
				"n1.conf":     {Data: []byte(tc.text)},
				"more/1.conf": {Data: []byte("first")},
				"more/2.conf": {Data: []byte("second")},
			}
			lines, _, diags := Read(fsys, File{Path: "n1.conf", Name: "n1.conf", ConfigID: "high"})
			var got []string
			for _, l := range lines {
				got = append(got, l.Text)
			}
			for _, n := range diags {
				if n.OnlyFor != "" {
					n.Subject = "@" + n.OnlyFor
				}
				got = append(got, "! "+n.Subject+": "+n.Text)
			}
			if got := strings.Join(got, "\n"); got != tc.want {
				t.Errorf("Read() lines and diagnostics (marked !) =\n%s\nwant\n%s", got, tc.want)
			}
		})
	}
}
