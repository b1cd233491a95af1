package keepalived

import (
	"bytes"
	"flag"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/token"
	"github.com/quorate/quorate/tests/testutil/samples"
)

var update = flag.Bool("update", false, "rewrite the expected output in testdata")

// A sample has the files of one import, from the archives in testdata. They are called NAME.conf,
// or NAME.n1.conf, NAME.n2.conf and so on. The first line of the first file may have options for
// the import, such as "# options: election=vrrp node=n2 peers=10.0.0.1,10.0.0.2 config-id=high
// lenient".
type sample struct {
	name    string
	sources []Source
	opt     Options
}

func allSamples(t *testing.T, data *samples.Set) []sample {
	t.Helper()
	var out []sample
	for f, text := range data.Files(t, "*.conf") {
		name, node, many := strings.Cut(strings.TrimSuffix(f, ".conf"), ".")
		if !many {
			node = "n1"
		}
		src := Source{Node: node, Path: f}
		if i := slices.IndexFunc(out, func(s sample) bool { return s.name == name }); i >= 0 {
			out[i].sources = append(out[i].sources, src)
			continue
		}
		out = append(out, sample{name: name, sources: []Source{src}, opt: optionsOf(t, f, text)})
	}
	return out
}

func optionsOf(t *testing.T, file string, text []byte) Options {
	t.Helper()
	opt := Options{Election: config.ElectRaft, Cluster: "prod", ConfigID: map[string]string{}}
	first, _, _ := strings.Cut(string(text), "\n")
	words, ok := strings.CutPrefix(strings.TrimRight(first, "\r"), "# options: ")
	if !ok {
		return opt
	}
	for w := range strings.FieldsSeq(words) {
		key, value, _ := strings.Cut(w, "=")
		switch key {
		case "election":
			opt.Election = config.ElectVRRP
		case "node":
			opt.Node = value
		case "lenient":
			opt.Lenient = true
		case "witness":
			tok, err := token.ParseWitness(value)
			if err != nil {
				t.Fatalf("%s: invalid witness token in the options line: %v", file, err)
			}
			opt.Witness = tok
		case "config-id":
			opt.ConfigID[""] = value
		case "peers":
			for a := range strings.SplitSeq(value, ",") {
				opt.Peers = append(opt.Peers, Peer{
					Address: netip.AddrPortFrom(netip.MustParseAddr(a), config.DefaultPort),
				})
			}
		default:
			t.Fatalf("%s: unknown option %s in the options line", file, w)
		}
	}
	return opt
}

// TestGolden translates every sample, and compares the output with NAME.yaml and the report and
// errors with NAME.report. Samples named err-* must be rejected, and all others must yield a valid
// configuration. Samples named common-* represent typical files and must translate without loss.
func TestGolden(t *testing.T) {
	data := samples.Read(t, "testdata")
	for _, s := range allSamples(t, data) {
		t.Run(s.name, func(t *testing.T) {
			res, err := Import(data, s.sources, s.opt)
			if wantErr := strings.HasPrefix(s.name, "err-"); wantErr != (err != nil) {
				t.Errorf("Import(%s) error = %v, want an error = %t (only err- samples are invalid)",
					s.name, err, wantErr)
			}
			var report bytes.Buffer
			if _, err := res.Report.WriteTo(&report); err != nil {
				t.Fatal(err)
			}
			if err != nil {
				report.WriteString("error: " + strings.ReplaceAll(err.Error(), "\n", "\nerror: ") + "\n")
			} else {
				checkValidConfig(t, s.name, res.YAML)
				if strings.HasPrefix(s.name, "common-") && res.Report.IsLossy() {
					t.Errorf("Import(%s) is lossy, want a common- sample to translate without loss; report:\n%s",
						s.name, &report)
				}
			}
			archive := data.Archive(s.sources[0].Path)
			data.Compare(t, archive, s.name+".report", report.Bytes(), *update)
			data.Compare(t, archive, s.name+".yaml", res.YAML, *update)
		})
	}
}

// sampleTexts returns the contents of all samples, which seed the fuzz test.
func sampleTexts(t testing.TB) (out []string) {
	for _, text := range samples.Read(t, "testdata").Files(t, "*.conf") {
		out = append(out, string(text))
	}
	return out
}

// checkValidConfig checks that a generated file is a valid configuration.
func checkValidConfig(t *testing.T, name string, b []byte) {
	t.Helper()
	host := config.Host{
		Name:      func() (string, error) { return "nobody", nil },
		Addresses: func() ([]netip.Addr, error) { return nil, nil },
	}
	if _, err := host.Parse(name+".yaml", b); err != nil {
		t.Errorf("config.Parse(output of the import) = %v, want a valid configuration", err)
	}
}

// TestSameOnAllNodes checks that the files generated for the nodes of a cluster differ only in the
// keys that a join replaces.
func TestSameOnAllNodes(t *testing.T) {
	data := samples.Read(t, "testdata")
	shared := func(yaml []byte) string {
		return strings.Join(slices.DeleteFunc(strings.Split(string(yaml), "\n"), func(line string) bool {
			return slices.ContainsFunc([]string{"#", "node: ", "address: "}, func(own string) bool {
				return strings.HasPrefix(line, own)
			})
		}), "\n")
	}
	for _, s := range allSamples(t, data) {
		if s.opt.Election != config.ElectRaft {
			continue
		}
		first := ""
		for _, n := range s.sources {
			s.opt.Node = n.Node
			res, err := Import(data, s.sources, s.opt)
			if err != nil {
				break // TestGolden covers the errors
			}
			if text := shared(res.YAML); first == "" {
				first = text
			} else if text != first {
				t.Errorf("%s: the files generated for %s and %s differ in cluster-wide keys, want them equal:\n%s\n%s",
					s.name, n.Node, s.sources[0].Node, text, first)
			}
		}
	}
}
