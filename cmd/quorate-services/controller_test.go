package main

import (
	"fmt"
	"os"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/tests/testutil/must"
)

func TestLoadBalancerClassFilter(t *testing.T) {
	c := &controller{class: "quorate/vip"}
	other := "foo"
	s := newService("web", 1, "", "", 80)
	s.Spec.Type = corev1.ServiceTypeLoadBalancer
	for _, want := range []bool{false, true} {
		c.serveUnclassed = want
		s.Spec.LoadBalancerClass = nil
		if c.managesService(s) != want {
			t.Errorf("with serveUnclassed = %t, managesService(Service without a class) = %t, want %t",
				want, !want, want)
		}
		s.Spec.LoadBalancerClass = &other
		if c.managesService(s) {
			t.Error("managesService(Service of another controller's class) = true, want false")
		}
		s.Spec.LoadBalancerClass = &c.class
		if !c.managesService(s) {
			t.Error("managesService(Service of class quorate/vip) = false, want true")
		}
	}
}

// TestWriteDaemonConfig checks that a founder starts with the configured peers, and that a node
// that joins later starts with the current members.
func TestWriteDaemonConfig(t *testing.T) {
	dir := t.TempDir()
	from := "../../deploy/kubernetes/nodes/quorate.yaml"
	known := dir + "/peers"
	to := dir + "/quorate.yaml"
	for _, tt := range []struct{ host, known, want string }{
		{"10.0.0.22", "", `peers: ["10.0.0.21:7960", "10.0.0.22:7960", "10.0.0.23:7960"]`},
		{"10.0.0.30", "", ""},
		{"10.0.0.30", "10.0.0.23:7960,10.0.0.24:7960", `peers: ["10.0.0.30:7960", "10.0.0.23:7960", "10.0.0.24:7960"]`},
		{"10.0.0.23", "10.0.0.23:7960,10.0.0.24:7960", `peers: ["10.0.0.23:7960", "10.0.0.24:7960"]`},
		{"fd00::1", "[fd00::2]:7960", `peers: ["[fd00::1]:7960", "[fd00::2]:7960"]`},
	} {
		t.Setenv("HOST_IP", tt.host)
		if tt.known != "" {
			must.Do(t, os.WriteFile(known, []byte(tt.known), 0o600))
		}
		err := writeDaemonConfig(from, known, to)
		if text, _ := os.ReadFile(to); (err != nil) != (tt.want == "") || !strings.Contains(string(text), tt.want) {
			t.Errorf("writeDaemonConfig(host %s, members %q) = %v and wrote\n%s\nwant %q in it (an error if that is empty)",
				tt.host, tt.known, err, text, tt.want)
		}
	}
}

// TestPeersPattern checks that the list of peers is recognized on one line and on several.
func TestPeersPattern(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("HOST_IP", "fd00::1")
	const want = "cluster: nodes\npeers: [\"[fd00::1]:7960\", \"w2.example:7960\"]\nkey_file: /key\n"
	for _, list := range []string{
		` ["[fd00::1]:7960", w2.example:7960]   # all`,
		" [\n  '[fd00::1]:7960',\n  w2.example:7960,\n]",
		"\n- '[fd00::1]:7960'\n- w2.example:7960",
		"   # all\n  - \"[fd00::1]:7960\"   # w1\n  - w2.example:7960",
	} {
		must.Do(t, os.WriteFile(dir+"/from", []byte("cluster: nodes\npeers:"+list+"\nkey_file: /key\n"), 0o600))
		err := writeDaemonConfig(dir+"/from", dir+"/none", dir+"/to")
		if text, _ := os.ReadFile(dir + "/to"); err != nil || string(text) != want {
			t.Errorf("writeDaemonConfig(peers %q) = %v and wrote %q, want %q", list, err, text, want)
		}
	}
}

// TestFindDepartedMembers checks that a member counts as departed if it is unreachable and has no
// Kubernetes Node, but never merely because Kubernetes names the nodes differently.
func TestFindDepartedMembers(t *testing.T) {
	here := &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: "here"}}
	none := &corev1.Node{}
	for caseIndex, tt := range []struct {
		nodes [3]*corev1.Node // n1 and n2 run, and n3 does not
		want  int
	}{
		{[3]*corev1.Node{here, here, here}, 0},
		{[3]*corev1.Node{here, here, none}, 1},
		{[3]*corev1.Node{here, none, none}, 0},
		{[3]*corev1.Node{none, none, none}, 0},
		{[3]*corev1.Node{here, here, nil}, 0},
	} {
		st := nodestatus.Status{}
		nodes := map[string]*corev1.Node{}
		for i, n := range tt.nodes {
			m := nodestatus.MemberStatus{Name: fmt.Sprint("n", i+1), Alive: i < 2}
			st.Members = append(st.Members, m)
			if n != nil { // a witness is not a Kubernetes node
				nodes[m.Name] = n
			}
		}
		if _, gone := findDepartedMembers(st, nodes); len(gone) != tt.want {
			t.Errorf("case %d: findDepartedMembers() = %+v, want %d departed members", caseIndex, gone, tt.want)
		}
	}
}
