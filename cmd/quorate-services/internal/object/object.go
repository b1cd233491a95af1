// Package object refers to Kubernetes objects of any kind, and orders them by age.
package object

import (
	"cmp"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// Ref returns the reference by which an event names obj.
func Ref(apiVersion, kind string, obj metav1.Object) corev1.ObjectReference {
	return corev1.ObjectReference{
		APIVersion: apiVersion,
		Kind:       kind,
		Namespace:  obj.GetNamespace(),
		Name:       obj.GetName(),
		UID:        obj.GetUID(),
	}
}

// A Warning is a problem that is reported as an event on the object that has it.
type Warning struct {
	Ref          corev1.ObjectReference
	Reason, Note string
}

// OlderFirst orders objects by creation time, and then by namespace and name.
func OlderFirst(a, b metav1.ObjectMeta) int {
	return cmp.Or(a.CreationTimestamp.Compare(b.CreationTimestamp.Time), cmp.Compare(a.Namespace, b.Namespace),
		cmp.Compare(a.Name, b.Name))
}
