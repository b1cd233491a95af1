// Package manifests validates deploy/kubernetes against the Kubernetes API types. `kubectl
// kustomize` must build the manifests, and they must have no unknown fields.
package manifests

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	admission "k8s.io/api/admissionregistration/v1"
	apps "k8s.io/api/apps/v1"
	core "k8s.io/api/core/v1"
	rbac "k8s.io/api/rbac/v1"
	"sigs.k8s.io/kustomize/api/krusty"
	"sigs.k8s.io/kustomize/kyaml/filesys"
	"sigs.k8s.io/yaml"
)

const manifests = "../../../deploy/kubernetes"

func strictly(t *testing.T, text []byte, into any) {
	t.Helper()
	if err := yaml.UnmarshalStrict(text, into); err != nil {
		t.Fatalf("%v in\n%s", err, text)
	}
}

func TestControlPlane(t *testing.T) {
	text, err := os.ReadFile(filepath.Join(manifests, "control-plane.yaml"))
	if err != nil {
		t.Fatal(err)
	}
	var pod core.Pod
	strictly(t, text, &pod)
	if pod.Kind != "Pod" || pod.Spec.ServiceAccountName != "" {
		t.Errorf("a static pod cannot be a %s, or have a service account", pod.Kind)
	}
	for _, v := range pod.Spec.Volumes {
		if v.HostPath == nil {
			t.Errorf("volume %s needs the API server, which needs this pod", v.Name)
		}
	}
	check(t, pod.Spec)
}

func TestNodes(t *testing.T) {
	set := build(t, "nodes", "ConfigMap", "DaemonSet", "Namespace")
	if n := len(set.Spec.Template.Spec.Containers); n != 1 {
		t.Errorf("%d containers", n)
	}
}

// TestServices checks that one kustomization has everything that Services need, including on a
// cluster that used MetalLB before.
func TestServices(t *testing.T) {
	set := build(t, "instead-of-metallb", "ClusterRole", "ClusterRoleBinding", "ConfigMap", "DaemonSet", "Namespace",
		"Role", "Role", "RoleBinding", "RoleBinding", "ServiceAccount",
		"ValidatingAdmissionPolicy", "ValidatingAdmissionPolicy", "ValidatingAdmissionPolicy",
		"ValidatingAdmissionPolicyBinding", "ValidatingAdmissionPolicyBinding", "ValidatingAdmissionPolicyBinding")
	spec := set.Spec.Template.Spec
	i := slices.IndexFunc(spec.Containers, func(c core.Container) bool { return c.Name == "services" })
	if i < 0 || len(spec.Containers) != 2 || spec.ServiceAccountName != "quorate-services" {
		t.Fatalf("%d containers, account %s", len(spec.Containers), spec.ServiceAccountName)
	}
	if c := spec.Containers[i]; c.Image != spec.Containers[1-i].Image || c.Image != spec.InitContainers[0].Image ||
		!slices.Contains(c.Args, "--unclassed") {
		t.Errorf("one image has all programs, and Services have no class: %+v", c)
	}
	if _, only := spec.NodeSelector["quorate/member"]; only {
		t.Error("not every node joins")
	}
}

// build returns the DaemonSet of a kustomization, which has to have these kinds.
func build(t *testing.T, what string, want ...string) (set apps.DaemonSet) {
	t.Helper()
	dir := t.TempDir()
	if err := os.CopyFS(dir, os.DirFS(manifests)); err != nil {
		t.Fatal(err)
	}
	built, err := krusty.MakeKustomizer(krusty.MakeDefaultOptions()).Run(filesys.MakeFsOnDisk(),
		filepath.Join(dir, what))
	if err != nil {
		t.Fatal(err)
	}
	kinds, named := []string{}, []string{"quorate-key", "quorate-members"} // a command makes the one, and quorate-services the other
	for _, r := range built.Resources() {
		text, err := r.AsYAML()
		if err != nil {
			t.Fatal(err)
		}
		kinds = append(kinds, r.GetKind())
		switch r.GetKind() {
		case "Namespace":
			strictly(t, text, &core.Namespace{})
		case "ConfigMap":
			strictly(t, text, &core.ConfigMap{})
			named = append(named, r.GetName())
		case "Role":
			strictly(t, text, &rbac.Role{})
		case "RoleBinding":
			strictly(t, text, &rbac.RoleBinding{})
		case "ClusterRole":
			strictly(t, text, &rbac.ClusterRole{})
		case "ClusterRoleBinding":
			strictly(t, text, &rbac.ClusterRoleBinding{})
		case "ValidatingAdmissionPolicy":
			strictly(t, text, &admission.ValidatingAdmissionPolicy{})
		case "ValidatingAdmissionPolicyBinding":
			strictly(t, text, &admission.ValidatingAdmissionPolicyBinding{})
		case "DaemonSet":
			strictly(t, text, &set)
		}
	}
	slices.Sort(kinds)
	if !slices.Equal(kinds, want) {
		t.Fatalf("built %v, want %v", kinds, want)
	}
	for key, value := range set.Spec.Selector.MatchLabels {
		if set.Spec.Template.Labels[key] != value {
			t.Errorf("the set does not select its own pods by %s", key)
		}
	}
	for _, v := range set.Spec.Template.Spec.Volumes {
		if v.ConfigMap != nil && !slices.Contains(named, v.ConfigMap.Name) ||
			v.Secret != nil && !slices.Contains(named, v.Secret.SecretName) {
			t.Errorf("volume %s is of something that is not made", v.Name)
		}
	}
	check(t, set.Spec.Template.Spec)
	return set
}

// check demands what the daemon cannot do without.
func check(t *testing.T, spec core.PodSpec) {
	t.Helper()
	c := spec.Containers[slices.IndexFunc(spec.Containers, func(c core.Container) bool { return c.Name == "quorate" })]
	if !spec.HostNetwork {
		t.Error("the pod is not in the host's network")
	}
	if c.Resources.Limits != nil {
		t.Error("a daemon that is throttled loses its lease")
	}
	for _, want := range []core.Capability{"NET_ADMIN", "NET_RAW", "SYS_ADMIN", "IPC_LOCK"} {
		if !slices.Contains(c.SecurityContext.Capabilities.Add, want) {
			t.Errorf("capability %s is missing", want)
		}
	}
	if o := c.SecurityContext.SELinuxOptions; o == nil || o.Type != "spc_t" {
		t.Error("SELinux lets no ordinary container use BPF")
	}
	for _, m := range c.VolumeMounts {
		if !slices.ContainsFunc(spec.Volumes, func(v core.Volume) bool { return v.Name == m.Name }) {
			t.Errorf("there is no volume %s", m.Name)
		}
	}
}
