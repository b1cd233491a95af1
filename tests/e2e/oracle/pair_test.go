package oracle

import (
	"fmt"
	"net/netip"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"golang.org/x/tools/txtar"

	"github.com/quorate/quorate/internal/util/slicesx"
	"github.com/quorate/quorate/tests/testutil/must"
)

// A pair is one archive of testdata.
type pair struct {
	name        string
	conf        string
	clientSetup string
}

func readPairs(t *testing.T) (pairs []pair) {
	t.Helper()
	for _, file := range must.Get(filepath.Glob("testdata/*.txtar"))(t) {
		parts := map[string]string{}
		for _, f := range must.Get(txtar.ParseFile(file))(t).Files {
			parts[f.Name] = string(f.Data)
		}
		name := strings.TrimSuffix(filepath.Base(file), ".txtar")
		pairs = append(pairs, pair{name, parts["keepalived.conf"], parts["client"]})
	}
	return pairs
}

var (
	perHostValue = regexp.MustCompile(`<(.*?)\|(.*?)>`)
	vipPattern   = regexp.MustCompile(`((?:10\.0\.\d+\.|2001:db8::)20\d)/`)
)

// confOf returns the keepalived.conf of host number n, whose scripts are in the directory bin.
func (p pair) confOf(n int, bin string) string {
	text := perHostValue.ReplaceAllString(p.conf, fmt.Sprintf("${%d}", n))
	return "global_defs {\n  script_user root\n}\n" + strings.ReplaceAll(text, "BIN", bin)
}

// vips returns the VIPs that clients use.
func (p pair) vips() []netip.Addr {
	return slicesx.Map(vipPattern.FindAllStringSubmatch(p.conf, -1), func(match []string) netip.Addr {
		return netip.MustParseAddr(match[1])
	})
}
