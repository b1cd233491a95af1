package manifests

import (
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"text/template"

	apps "k8s.io/api/apps/v1"
	batch "k8s.io/api/batch/v1"
	"sigs.k8s.io/kustomize/api/krusty"
	"sigs.k8s.io/kustomize/kyaml/filesys"
	"sigs.k8s.io/yaml"
)

const chart = "../../../deploy/helm/quorate"

type object = map[string]any

// chartFiles is Helm's .Files.
type chartFiles struct{}

func (chartFiles) Get(name string) (string, error) {
	text, err := os.ReadFile(filepath.Join(chart, name))
	return string(text), err
}

// helmFuncs implements the few Helm functions that the chart uses, so that this test does not need
// Helm. `make kubernetes-test` installs the chart with the real one.
func helmFuncs(all *template.Template) template.FuncMap {
	return template.FuncMap{
		"include": func(name string, data any) (string, error) {
			var b strings.Builder
			err := all.ExecuteTemplate(&b, name, data)
			return b.String(), err
		},
		"toJson": func(v any) (string, error) { b, err := json.Marshal(v); return string(b), err },
		"toYaml": func(v any) (string, error) {
			b, err := yaml.Marshal(v)
			return strings.TrimSuffix(string(b), "\n"), err
		},
		"fromYaml": func(s string) (o object, err error) { err = yaml.Unmarshal([]byte(s), &o); return o, err },
		"nindent": func(n int, s string) string {
			return strings.ReplaceAll("\n"+s, "\n", "\n"+strings.Repeat(" ", n))
		},
		"default": func(fallback, v any) any {
			if set, _ := template.IsTrue(v); set {
				return v
			}
			return fallback
		},
		"fail": func(message string) (string, error) { return "", errors.New(message) },
		"required": func(message, s string) (string, error) {
			if s == "" {
				return "", errors.New(message)
			}
			return s, nil
		},
		"dict": func(pairs ...string) object {
			o := object{}
			for pair := range slices.Chunk(pairs, 2) {
				o[pair[0]] = pair[1]
			}
			return o
		},
		"merge": func(objects ...object) object {
			merged := object{}
			for _, o := range slices.Backward(objects) {
				maps.Copy(merged, o)
			}
			return merged
		},
		"upper":      strings.ToUpper,
		"trimPrefix": func(prefix, s string) string { return strings.TrimPrefix(s, prefix) },
		"regexMatch": regexp.MatchString,
		"replace":    func(from, to, s string) string { return strings.ReplaceAll(s, from, to) },
		"splitList":  func(sep, s string) []string { return strings.Split(s, sep) },
		"sha256sum":  func(s string) string { return fmt.Sprintf("%x", sha256.Sum256([]byte(s))) },
		"list":       func(items ...any) []any { return items },
		"append":     func(list []any, item any) []any { return append(list, item) },
		"hasKey":     func(o object, key string) bool { _, ok := o[key]; return ok },
		"has":        func(item any, list []any) bool { return slices.Contains(list, item) },
		"set":        func(o object, key string, v any) object { o[key] = v; return o },
		"omit": func(o object, keys ...string) object {
			o = maps.Clone(o)
			maps.DeleteFunc(o, func(k string, _ any) bool { return slices.Contains(keys, k) })
			return o
		},
	}
}

func noError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// renderChart returns the chart's objects as YAML, keyed by kind and name. change edits the values.
func renderChart(t *testing.T, namespace string, change func(values object)) map[string]string {
	t.Helper()
	var values object
	text, err := chartFiles{}.Get("values.yaml")
	noError(t, err)
	decodeStrict(t, []byte(text), &values)
	if change != nil {
		change(values)
	}
	all := template.New("chart").Option("missingkey=error")
	_, err = all.Funcs(helmFuncs(all)).ParseGlob(chart + "/templates/*")
	noError(t, err)
	data := object{
		"Values":  values,
		"Files":   chartFiles{},
		"Release": object{"Namespace": namespace, "Name": "lb", "Service": "Helm"},
		"Chart":   object{"AppVersion": "latest", "Version": "1.0.0+abc"},
	}
	var out strings.Builder
	for _, file := range all.Templates() {
		if strings.HasSuffix(file.Name(), ".yaml") {
			out.WriteString("\n---\n")
			noError(t, file.Execute(&out, data))
		}
	}
	return parseObjects(t, out.String())
}

func parseObjects(t *testing.T, text string) map[string]string {
	t.Helper()
	objects := map[string]string{}
	for document := range strings.SplitSeq(text, "\n---\n") {
		var o object
		decodeStrict(t, []byte(document), &o)
		if o != nil {
			canonical, err := yaml.Marshal(o)
			noError(t, err)
			objects[fmt.Sprint(o["kind"], "/", o["metadata"].(object)["name"])] = string(canonical)
		}
	}
	return objects
}

const statusPolicy = "ValidatingAdmissionPolicy/quorate-service-status"

// helmMetadata matches what only the chart sets: the labels of an object, and some metadata of pods.
var helmMetadata = regexp.MustCompile(`(?m)^  labels:\n(    .*\n)+|` +
	`^ {8}(quorate/config-checksum|helm.sh/chart|app.kubernetes.io/(instance|version|managed-by)):.*\n`)

// TestChartMatchesKustomization keeps the two ways of installing from drifting apart.
func TestChartMatchesKustomization(t *testing.T) {
	for folder, unclassed := range map[string]bool{"services": false, "instead-of-metallb": true} {
		built, err := krusty.MakeKustomizer(krusty.MakeDefaultOptions()).Run(filesys.MakeFsOnDisk(),
			filepath.Join(manifests, folder))
		noError(t, err)
		text, err := built.AsYaml()
		noError(t, err)
		want := parseObjects(t, string(text))
		got := renderChart(t, "quorate", func(v object) { v["services"].(object)["unclassed"] = unclassed })

		// Helm creates the namespace, only the chart has hooks, and users edit the ConfigMap.
		maps.DeleteFunc(got, func(_, text string) bool { return strings.Contains(text, "helm.sh/hook:") })
		delete(want, "Namespace/quorate")
		for _, line := range []string{"cluster: nodes\n", "key_file: /key/cluster.key\n", "http: 127.0.0.1:7961\n"} {
			if !strings.Contains(got["ConfigMap/quorate"], line) || !strings.Contains(want["ConfigMap/quorate"], line) {
				t.Errorf("the ConfigMaps must both contain %q. In deploy/helm:\n%s\nIn deploy/kubernetes/%s:\n%s",
					line, got["ConfigMap/quorate"], folder, want["ConfigMap/quorate"])
			}
		}
		got["ConfigMap/quorate"] = want["ConfigMap/quorate"]
		for name, text := range got {
			got[name] = helmMetadata.ReplaceAllString(text, "")
		}
		// The kustomization cannot know whether an overlay adds --unclassed, but the chart does.
		if !unclassed {
			want[statusPolicy] = strings.Replace(want[statusPolicy], `, '''']`, "]", 1)
		}

		names := maps.Clone(got)
		maps.Copy(names, want)
		for name := range names {
			// kustomize adds empty lines to folded strings.
			if strings.ReplaceAll(got[name], "\n\n", "\n") != strings.ReplaceAll(want[name], "\n\n", "\n") {
				t.Errorf("%s differs. In deploy/helm:\n%s\nIn deploy/kubernetes/%s:\n%s",
					name, got[name], folder, want[name])
			}
		}
	}
}

// TestChartCopies checks that the chart's copies of the manifests are current, and are not links.
func TestChartCopies(t *testing.T) {
	dir := t.TempDir()
	noError(t, os.CopyFS(dir+"/kubernetes", os.DirFS(manifests)))
	noError(t, os.CopyFS(dir+"/helm", os.DirFS(chart+"/..")))
	if out, err := exec.Command(dir + "/helm/sync.sh").CombinedOutput(); err != nil {
		t.Fatalf("sync.sh failed: %v\n%s", err, out)
	}
	if out, err := exec.Command("diff", "-ru", chart, dir+"/helm/quorate").CombinedOutput(); err != nil {
		t.Errorf("the chart's copies are out of date; run deploy/helm/sync.sh:\n%s", out)
	}
	noError(t, filepath.WalkDir(chart, func(path string, d os.DirEntry, err error) error {
		if err == nil && d.Type() == os.ModeSymlink {
			t.Errorf("%s is a symbolic link, want a file, because Flux omits links", path)
		}
		return err
	}))
}

// TestChartHasNoKey checks that rendering twice gives the same objects, and that Helm owns nothing
// that must survive an uninstallation.
func TestChartHasNoKey(t *testing.T) {
	objects := renderChart(t, "quorate", nil)
	if !maps.Equal(objects, renderChart(t, "quorate", nil)) {
		t.Error("rendering the chart twice gave different objects, want identical ones")
	}
	for name := range objects {
		if strings.HasPrefix(name, "Secret/") || name == "ConfigMap/quorate-members" {
			t.Errorf("the chart renders %s, want no template for it because it must survive helm uninstall", name)
		}
	}
	decodeStrict(t, []byte(objects["Job/quorate-create-key"]), &batch.Job{})
}

func TestChartValues(t *testing.T) {
	objects := renderChart(t, "vips", func(v object) {
		v["image"].(object)["repository"] = "registry.example/quorate"
		v["imagePullSecrets"] = []any{object{"name": "registry"}}
		v["daemon"].(object)["extraCapabilities"] = []any{"SYS_RESOURCE"}
		v["podMonitor"] = object{"enabled": true, "labels": object{"release": "prometheus"}}
		v["services"].(object)["class"] = "example/lb"
		v["services"].(object)["extraArgs"] = []any{"--preempt=1m"}
	})
	for name, text := range objects {
		for _, leftover := range []string{"namespace: quorate", "serviceaccount:quorate:", "quorate/vip",
			"image: quorate"} {
			if strings.Contains(text, leftover) {
				t.Errorf("with overridden values, %s still contains the default %q:\n%s", name, leftover, text)
			}
		}
	}
	if !strings.Contains(objects["PodMonitor/quorate"], "release: prometheus") {
		t.Errorf("the PodMonitor lacks the configured label \"release: prometheus\":\n%s", objects["PodMonitor/quorate"])
	}
	var set apps.DaemonSet
	decodeStrict(t, []byte(objects["DaemonSet/quorate"]), &set)
	checkPodSpec(t, set.Spec.Template.Spec)
	for _, want := range []string{"--namespace=vips", "--class=example/lb", "--preempt=1m", "SYS_RESOURCE",
		"name: registry"} {
		if !strings.Contains(objects["DaemonSet/quorate"], want) {
			t.Errorf("the rendered DaemonSet lacks the configured value %q", want)
		}
	}
}

// TestConfigChangeRestartsPods checks that only node-local settings restart the pods.
func TestConfigChangeRestartsPods(t *testing.T) {
	before := renderChart(t, "quorate", nil)["DaemonSet/quorate"]
	for key, restarts := range map[string]bool{"lease": true, "second_network": true, "vips": false} {
		change := func(v object) { v["config"].(object)[key] = "changed" }
		after := renderChart(t, "quorate", change)["DaemonSet/quorate"]
		if (after != before) != restarts {
			t.Errorf("a change of %s restarts the pods: %v, want %v", key, !restarts, restarts)
		}
	}
}

// TestArchives checks that the release archives are reproducible and complete.
func TestArchives(t *testing.T) {
	dir := t.TempDir()
	noError(t, os.WriteFile(dir+"/quorate", []byte("program"), 0o600))
	noError(t, os.WriteFile(dir+"/notices", []byte("the licences"), 0o600))
	run := func(args ...string) string {
		cmd := exec.Command(args[0], args[1:]...)
		cmd.Env = append(os.Environ(), "CA_CERTIFICATES="+dir+"/quorate", "NOTICES="+dir+"/notices")
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Fatalf("%v failed: %v\n%s", args, err, out)
		}
		return string(out)
	}
	for _, name := range []string{"/a", "/b"} {
		run(chart+"/../package.sh", "1.2.3-rc1", dir+name+".tgz")
		run(chart+"/../../image/archive.sh", "quorate:1.2.3-rc1", "arm64", dir+name+".tar", dir+"/quorate")
	}
	run("cmp", dir+"/a.tgz", dir+"/b.tgz")
	run("cmp", dir+"/a.tar", dir+"/b.tar")
	run("tar", "-C", dir, "-xf", dir+"/a.tar", "layer.tar")
	for _, tt := range []struct{ archive, file, want string }{
		{"/a.tgz", "quorate/Chart.yaml", "\nversion: 1.2.3-rc1\nappVersion: \"1.2.3-rc1\"\n"},
		{"/a.tgz", "quorate/files/access.yaml", "kind: ClusterRole"},
		{"/a.tgz", "quorate/charts/crds/crds/metallb.yaml", "kind: CustomResourceDefinition"},
		{"/a.tar", "manifest.json", `"quorate:1.2.3-rc1"`},
		{"/a.tar", "config.json", `"architecture": "arm64"`},
		{"/layer.tar", "./usr/share/doc/quorate/copyright", "the licences"},
	} {
		if text := run("tar", "-xOf", dir+tt.archive, tt.file); !strings.Contains(text, tt.want) {
			t.Errorf("%s in the release archive lacks %q:\n%s", tt.file, tt.want, text)
		}
	}
}
