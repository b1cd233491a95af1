# The CustomResourceDefinitions of the MetalLB resources that quorate uses, and their usual namespace,
# for clusters that never ran MetalLB. They are kept separate because deleting a definition also
# deletes all of its objects.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources: [definitions.yaml]
