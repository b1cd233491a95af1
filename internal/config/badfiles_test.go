package config

import (
	"fmt"
	"strings"
	"testing"
	"unicode/utf16"
	"unicode/utf8"

	"github.com/quorate/quorate/tests/testutil/samples"
)

const goodFile = "cluster: prod\npeers: [10.0.0.1:7950]\nkey_file: /k\nvips:\n  web:\n    addresses: [10.0.0.200/24]\n"

// inUTF16 encodes s as little-endian UTF-16 with a byte order mark, as some editors do.
func inUTF16(s string) string {
	b := []byte{0xff, 0xfe}
	for _, c := range utf16.Encode([]rune(s)) {
		b = append(b, byte(c), byte(c>>8))
	}
	return string(b)
}

// badFiles returns invalid files that are too unusual or too large for testdata.
func badFiles() map[string]string {
	return map[string]string{
		"utf16-no-mark":   inUTF16(goodFile)[2:],
		"latin1":          strings.Replace(goodFile, "cluster: prod", "cluster: f\xfcr # alle", 1),
		"zeros":           strings.Repeat("\x00", 4096),
		"zeros-at-end":    goodFile + strings.Repeat("\x00", 512), // as a file system leaves it after a crash
		"escape":          strings.Replace(goodFile, "prod", "\x1b[31mprod", 1),
		"not-a-character": strings.Replace(goodFile, "prod", "pr\uffffod", 1),
		"bom-and-error":   "\ufeff" + strings.Replace(goodFile, "cluster: prod", "cluster: true", 1),
		"crlf-and-error":  strings.ReplaceAll(strings.Replace(goodFile, "/24", "", 1), "\n", "\r\n"),
		"old-mac":         strings.ReplaceAll(strings.Replace(goodFile, "/24", "", 1), "\n", "\r"),
		"nested-lists":    strings.Repeat("[", 1<<20),
		"nested-keys":     strings.Repeat("{a: ", 1<<18),
		"nested-lines":    nestedLines(1 << 10),
		"nested-dashes":   strings.Repeat("- ", 1<<19),
		"nested-value":    goodFile + "    apart: " + strings.Repeat("[", 5000) + strings.Repeat("]", 5000) + "\n",
		"long-line": "cluster: prod\n" + "node: " + strings.Repeat("n", 1<<16) +
			"\npeers: [10.0.0.1:7950]\nkey_file: /k\nvips: {}\n",
		"long-flow": strings.Replace(goodFile, "[10.0.0.200/24]",
			"["+strings.Repeat("10.0.0.200/24, ", 30)+"10.0.0.300/24]", 1),
		"too-long":      strings.Repeat("# nothing\n", 1<<17),
		"quote-open":    strings.Replace(goodFile, "cluster: prod", "cluster: \"prod", 1),
		"password-open": goodFile + "    vrrp:\n      version: 2\n      password: \"s3cret\n      id: 51\n",
		"password-flow": goodFile + "    vrrp: {id: 300, version: 2, password: s3cret, interval: 1ms}\n",
		"password-long": goodFile +
			"    vrrp:\n      id: 51\n      version: 2\n      password:\n" +
			"        a s3cret that is too long, and has a comma\n",
		"password-wrong": goodFile + "    vrrp: {id: 51, version: 2, pasword: s3cret}\n",
		"password-twice": goodFile + "    vrrp: {id: 51, version: 2, password: s3cret, password: s3cret}\n",
		"password-list":  goodFile + "    vrrp: {id: 51, version: 2, password: [s3cret]}\n",
		"password-tab":   goodFile + "    vrrp:\n\tpassword: s3cret\n",
		"password-below": goodFile + "    vrrp:\n      password: |\n\ts3cret\n",
		"many-errors":    goodFile + strings.Repeat("  x: {y: 1}\n", 60),
		"many-documents": strings.Repeat("---\n"+goodFile, 3),
		"control-c1":     strings.Replace(goodFile, "prod", "pr\u0085od", 1),
		"emoji": strings.Replace(goodFile, "addresses: [10.0.0.200/24]",
			"addresses: [10.0.0.200/24] # 🚀🚀 \n    hooks: {active: [/bin/宛先, 中文, {}]}", 1),
		"tag": strings.Replace(goodFile, "prod", "!!binary cHJvZA==", 1),
		"tag-empty": goodFile +
			"    preempt: !!bool\n    reset_connections: !!bool yes\n" +
			"    routes: [{to: 192.0.2.0/24, via: 10.0.0.254, metric: !!int x, table: !!int \"\", onlink: !!bool}]\n",
		"tag-python": strings.Replace(goodFile, "prod", "!!python/object/apply:os.system [id]", 1),
		"yaml-1.1": "%YAML 1.1\n---\n" +
			strings.Replace(goodFile, "    addresses", "    vmac: yes\n    addresses", 1),
		"billion-laughs":       aliasBomb(64),
		"alias-in-itself":      goodFile + "hooks: &h {active: [*h]}\n",
		"alias-to-root":        "&all\n" + goodFile + "hooks: *all\n",
		"password-alias":       goodFile + "    vrrp: {id: 51, version: 2, password: *s3cret}\n",
		"password-anchor":      goodFile + "    vrrp: {id: 51, version: 2, password: &s3cret }\n",
		"yaml-2.0":             "%YAML 2.0\n---\n" + goodFile,
		"document-after-blank": goodFile + "---\n---\nlease: 3s\n",
		"json": `{"cluster": "prod", "peers": ["10.0.0.1:7950"], "key_file": "/k", ` +
			`"vips": {"web": {"addresses": ["10.0.0.200"]}}}`,
		"html": "<!DOCTYPE html>\n<html><body>404 Not Found</body></html>\n",
		"conf": "! Configuration File for keepalived\nvrrp_instance VI_1 {\n    state MASTER\n" +
			"    interface eth0\n}\n",
		"conf-global": "global_defs {\n    router_id a\n}\nvrrp_instance VI_1 {\n    state MASTER\n}\n",
		"markdown":    "```yaml\n" + goodFile + "```\n",
		"merge-conflict": "cluster: prod\n<<<<<<< HEAD\npeers: [10.0.0.1:7950]\n=======\npeers: [10.0.0.2:7950]\n" +
			">>>>>>> theirs\n",
	}
}

// aliasBomb returns a file whose expanded size doubles with each of its lines.
func aliasBomb(lines int) string {
	text := "a0: &a0 [x, x]\n"
	for i := 1; i < lines; i++ {
		text += fmt.Sprintf("a%d: &a%[1]d [*a%d, *a%[2]d]\n", i, i-1)
	}
	return text
}

func nestedLines(depth int) string {
	var b strings.Builder
	for i := range depth {
		b.WriteString(strings.Repeat(" ", i) + "a:\n")
	}
	return b.String()
}

// TestBadFiles checks the error messages for corrupt and pathological files.
func TestBadFiles(t *testing.T) {
	data := samples.Read(t, "testdata")
	for name, text := range badFiles() {
		t.Run(name, func(t *testing.T) {
			_, err := testHost().Parse(name+".yaml", []byte(text))
			if err == nil {
				t.Fatalf("Parse(%s.yaml) succeeded, want an error", name)
			}
			got := err.Error() + "\n"
			if len(got) > 40000 || strings.Contains(got, "s3cret") || !utf8.ValidString(got) ||
				strings.ContainsAny(got, "\x1b\x00\r") {
				t.Errorf("Parse() error (%d bytes) = %.2000q, want at most 40000 bytes of UTF-8 without the password or control characters",
					len(got), got)
			}
			checkErrors(t, err, name+".yaml")
			data.Compare(t, "testdata/bad.txtar", "bad/"+name+".txt", []byte(got), *update)
		})
	}
}

// TestUnusualEncodingsAreAccepted checks that a good file is accepted however it was saved.
func TestUnusualEncodingsAreAccepted(t *testing.T) {
	for name, text := range map[string]string{
		"byte order mark":    "\ufeff" + goodFile,
		"UTF-16":             inUTF16(goodFile),
		"CRLF":               strings.ReplaceAll(goodFile, "\n", "\r\n"),
		"no final newline":   strings.TrimSpace(goodFile),
		"comments in GBK":    "# \xb1\xb8\xbb\xfa\n" + strings.ReplaceAll(goodFile, "\n", " # \xd6\xf7\n"),
		"comment in Latin-1": strings.Replace(goodFile, "prod", "\"prod\" # f\xfcr's", 1),
		"document markers":   "---\n" + goodFile + "...\n",
		"YAML 1.1":           "%YAML 1.1\n---\n" + goodFile,
		"YAML 1.2":           "# managed\r\n\r\n%YAML 1.2 # note\r\n---\r\n" + goodFile,
		"a final separator":  "---\n" + goodFile + "---",
		"blank documents":    "---\n# header\n---\n" + goodFile + "---\n# end\n...\n---\n",
		"tabs after values":  strings.ReplaceAll(goodFile, "\n", "\t# note\n"),
	} {
		if _, err := testHost().Parse("x.yaml", []byte(text)); err != nil {
			t.Errorf("Parse(valid file with %s) = %v, want no error", name, err)
		}
	}
}
