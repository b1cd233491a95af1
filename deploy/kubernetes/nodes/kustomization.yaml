# VIPs on a fixed set of nodes, for example for an ingress controller. This base does not use the
# Kubernetes API. ../services adds Services of type LoadBalancer and automatic membership.
#
#   kubectl apply -f namespace.yaml
#   quorate keygen | kubectl -n quorate create secret generic quorate-key --from-file=cluster.key=/dev/stdin
#   kubectl apply -k .
#
# Set your own quorate.yaml and image, here or in an overlay.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: quorate
resources: [namespace.yaml, daemonset.yaml]
configMapGenerator:
  - name: quorate
    files: [quorate.yaml]
generatorOptions:
  # A new name would restart every pod. Groups are changed with `quorate apply`, without a restart.
  disableNameSuffixHash: true
