#!/bin/sh
# Runs `quorate recover` on a node of the quorate DaemonSet, in a pod of its own.
#
#   recover.sh NODE                 shows what would be done, and changes nothing
#   recover.sh NODE --yes n1,n2     makes NODE the only member
#
# All daemons must be stopped. Follow "Recover from a lost majority" in docs/kubernetes/install.md.
# NAMESPACE is the namespace of the DaemonSet (default: quorate).
set -eu
export LC_ALL=C
case ${1:--} in -*)
	echo "usage: $0 NODE [--yes NODE,NODE,...]" >&2
	exit 2
	;;
esac
for word; do
	case $word in *[!A-Za-z0-9.,_=-]*)
		echo "$0: invalid argument: $word" >&2
		exit 2
		;;
	esac
done
node=$1
shift
k() { kubectl --namespace "${NAMESPACE:-quorate}" "$@"; }

k get node "$node" >/dev/null
image=$(k get daemonset quorate -o 'jsonpath={.spec.template.spec.containers[?(@.name=="quorate")].image}')
policy=$(k get daemonset quorate -o 'jsonpath={.spec.template.spec.containers[?(@.name=="quorate")].imagePullPolicy}')
secrets=$(k get daemonset quorate -o 'jsonpath={.spec.template.spec.imagePullSecrets}')
args=
for word; do args="$args, \"$word\""; done

# The configuration file is the one that the node's last pod wrote.
pod=$(k create -o name -f - <<EOF
apiVersion: v1
kind: Pod
metadata: {generateName: quorate-recover-}
spec:
  nodeName: "$node"
  hostNetwork: true
  restartPolicy: Never
  automountServiceAccountToken: false
  tolerations: [{operator: Exists}]
  imagePullSecrets: ${secrets:-[]}
  containers:
    - name: recover
      image: "$image"
      imagePullPolicy: $policy
      args: [recover, --config, /run/quorate/quorate.yaml$args]
      securityContext:
        allowPrivilegeEscalation: false
        readOnlyRootFilesystem: true
        capabilities: {drop: [ALL]}
        seLinuxOptions: {type: spc_t}
      volumeMounts:
        - {name: data, mountPath: /var/lib/quorate}
        - {name: run, mountPath: /run/quorate, readOnly: true}
  volumes:
    - {name: data, hostPath: {path: /var/lib/quorate-nodes, type: Directory}}
    - {name: run, hostPath: {path: /run/quorate-nodes, type: Directory}}
EOF
)
trap 'k delete "$pod" --wait=false >/dev/null' EXIT
trap 'exit 130' INT TERM

if ! k wait "$pod" --timeout=5m --for='jsonpath={.status.containerStatuses[0].state.terminated}' >/dev/null; then
	k describe "$pod" >&2
	exit 1
fi
k logs "$pod"
exit "$(k get "$pod" -o 'jsonpath={.status.containerStatuses[0].state.terminated.exitCode}')"
