package manifests

import (
	"maps"
	"os"
	"slices"
	"strings"
	"testing"

	apps "k8s.io/api/apps/v1"
	batch "k8s.io/api/batch/v1"
	core "k8s.io/api/core/v1"
)

func TestValuesReachEveryPod(t *testing.T) {
	objects := renderChart(t, "quorate", func(v object) {
		v["podLabels"] = object{"team": "network"}
		v["podAnnotations"] = object{"prometheus.io/scrape": "false"}
		v["affinity"] = object{"nodeAffinity": object{"requiredDuringSchedulingIgnoredDuringExecution": object{}}}
		v["tolerations"] = []any{object{"key": "edge", "operator": "Exists"}}
	})
	for name, text := range objects {
		if !strings.Contains(text, "\n    helm.sh/chart: quorate-1.0.0_abc\n") {
			t.Errorf("%s lacks the label helm.sh/chart: quorate-1.0.0_abc:\n%s", name, text)
		}
	}
	var set apps.DaemonSet
	decodeStrict(t, []byte(objects["DaemonSet/quorate"]), &set)
	released := map[string]string{"app.kubernetes.io/name": "quorate", "app.kubernetes.io/component": "nodes"}
	if got := set.Spec.Selector.MatchLabels; !maps.Equal(got, released) {
		t.Errorf("the immutable selector of the DaemonSet is %v, want %v", got, released)
	}
	pods := map[string]core.PodTemplateSpec{"DaemonSet/quorate": set.Spec.Template}
	for _, name := range []string{"Job/quorate-create-key", "Job/validate-quorate-values"} {
		var job batch.Job
		decodeStrict(t, []byte(objects[name]), &job)
		pods[name] = job.Spec.Template
	}
	for name, pod := range pods {
		for value, present := range map[string]bool{
			"podLabels":      pod.Labels["team"] == "network",
			"podAnnotations": pod.Annotations["prometheus.io/scrape"] == "false",
			"affinity":       pod.Spec.Affinity != nil,
			"tolerations":    slices.Contains(pod.Spec.Tolerations, core.Toleration{Key: "edge", Operator: "Exists"}),
		} {
			if !present {
				t.Errorf("the pod of %s lacks the configured %s:\n%s", name, value, objects[name])
			}
		}
	}
}

// TestPolicyFollowsExtraArgs renders the chart with flags in extraArgs that also have a value of their own.
func TestPolicyFollowsExtraArgs(t *testing.T) {
	for _, tc := range []struct {
		args      []any
		unclassed bool
	}{
		{[]any{"--unclassed"}, true},
		{[]any{"-unclassed=true", "--class=quorate/vip"}, true},
		{[]any{"--unclassed=false", "--namespace", "quorate"}, false},
	} {
		got := renderChart(t, "quorate", func(v object) { v["services"].(object)["extraArgs"] = tc.args })
		want := renderChart(t, "quorate", func(v object) { v["services"].(object)["unclassed"] = tc.unclassed })
		if got[statusPolicy] != want[statusPolicy] {
			t.Errorf("the policy with the extraArgs %q is\n%s\nwant\n%s", tc.args, got[statusPolicy], want[statusPolicy])
		}
	}
}

// TestCapabilitySpellings renders the chart with the other spellings of capabilities that it accepts.
func TestCapabilitySpellings(t *testing.T) {
	objects := renderChart(t, "quorate", func(v object) {
		v["daemon"].(object)["extraCapabilities"] = []any{"SYS_RESOURCE", "sys_nice", "CAP_BPF", "cap_perfmon", "all"}
	})
	var set apps.DaemonSet
	decodeStrict(t, []byte(objects["DaemonSet/quorate"]), &set)
	got := set.Spec.Template.Spec.Containers[1].SecurityContext.Capabilities.Add
	want := []core.Capability{
		"NET_ADMIN", "NET_RAW", "SYS_ADMIN", "IPC_LOCK", "SYS_RESOURCE", "SYS_NICE", "BPF", "PERFMON", "ALL",
	}
	if !slices.Equal(got, want) {
		t.Errorf("the capabilities of the daemon are %q, want %q", got, want)
	}
}

func TestReadmeListsEveryValue(t *testing.T) {
	readme, err := os.ReadFile(chart + "/README.md")
	noError(t, err)
	renderChart(t, "quorate", func(values object) {
		listed := func(key string) bool { return strings.Contains(string(readme), "`"+key+"`") }
		for key, value := range values {
			if listed(key) {
				continue
			}
			nested, _ := value.(object)
			if len(nested) == 0 {
				t.Errorf("the chart's README.md does not list the value %s", key)
			}
			for inner := range nested {
				if !listed(key + "." + inner) {
					t.Errorf("the chart's README.md does not list the value %s.%s", key, inner)
				}
			}
		}
	})
}
