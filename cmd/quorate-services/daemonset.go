package main

import (
	"slices"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	schedulingcorev1 "k8s.io/component-helpers/scheduling/corev1"
	"k8s.io/component-helpers/scheduling/corev1/nodeaffinity"
	"k8s.io/klog/v2"
)

// Kubernetes does not record why it deletes a pod of a DaemonSet. This file therefore evaluates the
// DaemonSet's pod template against a node, as the DaemonSet controller does.

// implicitTolerations are those that Kubernetes adds to every DaemonSet pod in the host network. See
// "Taints and tolerations" at https://kubernetes.io/docs/concepts/workloads/controllers/daemonset/.
var implicitTolerations = []corev1.Toleration{
	{Key: corev1.TaintNodeNotReady, Operator: corev1.TolerationOpExists, Effect: corev1.TaintEffectNoExecute},
	{Key: corev1.TaintNodeUnreachable, Operator: corev1.TolerationOpExists, Effect: corev1.TaintEffectNoExecute},
	{Key: corev1.TaintNodeDiskPressure, Operator: corev1.TolerationOpExists, Effect: corev1.TaintEffectNoSchedule},
	{Key: corev1.TaintNodeMemoryPressure, Operator: corev1.TolerationOpExists, Effect: corev1.TaintEffectNoSchedule},
	{Key: corev1.TaintNodePIDPressure, Operator: corev1.TolerationOpExists, Effect: corev1.TaintEffectNoSchedule},
	{Key: corev1.TaintNodeUnschedulable, Operator: corev1.TolerationOpExists, Effect: corev1.TaintEffectNoSchedule},
	{Key: corev1.TaintNodeNetworkUnavailable, Operator: corev1.TolerationOpExists, Effect: corev1.TaintEffectNoSchedule},
}

// createsPodOn reports whether the DaemonSet creates a pod on the node if there is none.
func createsPodOn(set *appsv1.DaemonSet, node *corev1.Node) bool {
	return keepsPodOn(set, node) && toleratesTaints(set, node, corev1.TaintEffectNoSchedule)
}

// keepsPodOn reports whether the DaemonSet lets an existing pod on the node run.
func keepsPodOn(set *appsv1.DaemonSet, node *corev1.Node) bool {
	spec := &set.Spec.Template.Spec
	if spec.NodeName != "" && spec.NodeName != node.Name {
		return false
	}
	// An invalid term selects no node, here as in the DaemonSet controller.
	selected, _ := nodeaffinity.NewRequiredNodeAffinity(spec.NodeSelector, spec.Affinity).Match(node)
	return selected && toleratesTaints(set, node, corev1.TaintEffectNoExecute)
}

// toleratesTaints reports whether the pods of the DaemonSet tolerate all taints of the node that
// have the given effect.
func toleratesTaints(set *appsv1.DaemonSet, node *corev1.Node, effect corev1.TaintEffect) bool {
	const allowComparisons = true // the API server rejects Lt and Gt where they are not enabled
	tolerations := slices.Concat(set.Spec.Template.Spec.Tolerations, implicitTolerations)
	hasEffect := func(t *corev1.Taint) bool { return t.Effect == effect }
	_, found := schedulingcorev1.FindMatchingUntoleratedTaint(klog.Background(), node.Spec.Taints, tolerations,
		hasEffect, allowComparisons)
	return !found
}
