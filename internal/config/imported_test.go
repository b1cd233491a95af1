package config

import (
	"maps"
	"net/netip"
	"testing"
)

func TestParseImportedNames(t *testing.T) {
	const header = ImportHeader + " for n1 from a.conf.\n"
	pair := ImportedNames{netip.MustParseAddr("10.0.0.1"): "n1", netip.MustParseAddr("fd00::2"): "lb-2.example"}
	for name, tc := range map[string]struct {
		file string
		want ImportedNames
	}{
		"not imported":         {"# Written by hand\ncluster: prod\n", nil},
		"header without names": {header + "cluster: prod\n", ImportedNames{}},
		"header and names":     {header + pair.Comment() + "cluster: prod\n", pair},
		"names without header": {"---\n" + pair.Comment(), pair},
		"no names":             {ImportedNames{}.Comment(), ImportedNames{}},
		"DOS line endings":     {importedNamesPrefix + " n1=10.0.0.1 lb-2.example=fd00::2\r\n", pair},
		"malformed entries": {
			importedNamesPrefix + " n1=10.0.0.1 =10.0.0.3 n4 n5=host $(id)=10.0.0.6 lb-2.example=fd00::2", pair,
		},
	} {
		got := ParseImportedNames([]byte(tc.file))
		if !maps.Equal(got, tc.want) || (got == nil) != (tc.want == nil) {
			t.Errorf("%s: ParseImportedNames(%q) = %#v, want %#v", name, tc.file, got, tc.want)
		}
	}
}

func FuzzParseImportedNames(f *testing.F) {
	f.Add(ImportHeader + "\n" + importedNamesPrefix + " n1=10.0.0.1 n2=fe80::2%eth0\n")
	f.Fuzz(func(t *testing.T, file string) {
		names := ParseImportedNames([]byte(file))
		got := ParseImportedNames([]byte(names.Comment()))
		if !maps.Equal(got, names) || (got == nil) != (names == nil) {
			t.Errorf("ParseImportedNames(%q) = %#v, want %#v", names.Comment(), got, names)
		}
	})
}
