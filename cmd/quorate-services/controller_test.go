package main

import (
	"fmt"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/quorate/quorate/internal/nodestatus"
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
