# ../services for a cluster that used MetalLB, whose Services have no loadBalancerClass. If MetalLB
# ran with --lb-class, pass that name with --class instead.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources: [../services]
patches:
  - target: {kind: DaemonSet, name: quorate}
    patch: |
      - {op: test, path: /spec/template/spec/containers/0/name, value: services}
      - {op: add, path: /spec/template/spec/containers/0/args/-, value: --unclassed}
