package main

import (
	"testing"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/yaml"

	"github.com/quorate/quorate/tests/testutil/must"
)

func TestDaemonSetSelection(t *testing.T) {
	const affinity = `affinity: {nodeAffinity: {requiredDuringSchedulingIgnoredDuringExecution: {nodeSelectorTerms: `
	for _, tc := range []struct {
		name, podSpec, nodeSpec string
		keeps, creates          bool
	}{
		{"selected", `nodeSelector: {pool: web}`, ``, true, true},
		{"not selected", `nodeSelector: {pool: db}`, ``, false, false},
		{"another node's name", `nodeName: n2`, ``, false, false},
		{"affinity", affinity + `[{matchExpressions: [{key: pool, operator: Exists}]}]}}}`, ``, true, true},
		{"no affinity", affinity + `[{matchFields: [{key: metadata.name, operator: NotIn, values: [n1]}]}]}}}`, ``, false, false},
		{"cordoned", ``, `taints: [{key: node.kubernetes.io/unschedulable, effect: NoSchedule}]`, true, true},
		{"unreachable", ``, `taints: [{key: node.kubernetes.io/unreachable, effect: NoExecute}]`, true, true},
		{"NoSchedule", ``, `taints: [{key: gpu, effect: NoSchedule}]`, true, false},
		{"PreferNoSchedule", ``, `taints: [{key: gpu, effect: PreferNoSchedule}]`, true, true},
		{"NoExecute", ``, `taints: [{key: gpu, effect: NoExecute}]`, false, false},
		{"tolerated", `tolerations: [{operator: Exists}]`, `taints: [{key: gpu, effect: NoExecute}]`, true, true},
	} {
		set := new(appsv1.DaemonSet)
		node := &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: "n1", Labels: map[string]string{"pool": "web"}}}
		must.Do(t, yaml.UnmarshalStrict([]byte(tc.podSpec), &set.Spec.Template.Spec))
		must.Do(t, yaml.UnmarshalStrict([]byte(tc.nodeSpec), &node.Spec))
		if keeps, creates := keepsPodOn(set, node), createsPodOn(set, node); keeps != tc.keeps || creates != tc.creates {
			t.Errorf("%s: keepsPodOn() = %v and createsPodOn() = %v, want %v and %v",
				tc.name, keeps, creates, tc.keeps, tc.creates)
		}
	}
}
