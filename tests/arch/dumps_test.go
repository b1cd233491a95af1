package arch

import (
	"go/ast"
	"go/types"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/quorate/quorate/tests/testutil/must"
)

// netlinkDump matches the functions and methods of vishvananda/netlink that list kernel objects.
var netlinkDump = regexp.MustCompile(`^(Addr|BridgeVlan|Chain|Class|ConntrackTable|Filter|Link|Neigh|NeighProxy|` +
	`Qdisc|Route|Rule|XfrmPolicy|XfrmState)List(Filtered|FilteredIter|Execute)?$|^(Unix)?SocketDiag`)

// ownRetries lists the dumps that handle an interruption without rtnetlink.Dump, with the reason.
var ownRetries = map[string]string{
	"vipctl/fence/devices.go: netlink.LinkList": "the fence takes the union of the interrupted dumps",
}

// A concurrent change interrupts a dump, which may then lack entries. That is rare in tests, and
// common on a host whose containers come and go.
func TestNetlinkDumpsAreRetried(t *testing.T) {
	found := bareDumps(projectSources(t))
	for _, dump := range found {
		if ownRetries[dump] == "" {
			t.Errorf("%s is not retried when it is interrupted: call it in an argument of rtnetlink.Dump", dump)
		}
	}
	for dump := range ownRetries {
		if !slices.Contains(found, dump) {
			t.Errorf("ownRetries lists %q, which the code no longer calls: remove the entry", dump)
		}
	}
}

func TestBareDumps(t *testing.T) {
	const text = `package p
func f() {
	rtnetlink.Dump("links", netlink.LinkList)
	rtnetlink.Dump("rules", func() ([]netlink.Rule, error) { return netlink.RuleList(0) })
	netlink.LinkByIndex(1)
	netlink.AddrList(nil, 0)
	list := k.Netlink().RouteListFiltered
}`
	file := &fstest.MapFile{Data: []byte(text)}
	got := bareDumps(must.Get(loadSources(fstest.MapFS{"p/p.go": file, "p/p_test.go": file}))(t))
	want := []string{"p/p.go: netlink.AddrList", "p/p.go: k.Netlink().RouteListFiltered"}
	if !slices.Equal(got, want) {
		t.Errorf("bareDumps = %q, want %q", got, want)
	}
}

// bareDumps returns the netlink dumps in product code that are not in an argument of rtnetlink.Dump.
func bareDumps(sources []sourceFile) (found []string) {
	for _, s := range sources {
		if s.isTest() || strings.HasPrefix(s.file, "tests/") {
			continue
		}
		ast.Inspect(s.ast, func(n ast.Node) bool {
			switch n := n.(type) {
			case *ast.CallExpr:
				return types.ExprString(n.Fun) != "rtnetlink.Dump"
			case *ast.SelectorExpr:
				if netlinkDump.MatchString(n.Sel.Name) {
					found = append(found, s.file+": "+types.ExprString(n))
				}
			}
			return true
		})
	}
	return found
}
