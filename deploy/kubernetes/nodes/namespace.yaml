apiVersion: v1
kind: Namespace
metadata:
  name: quorate
  labels:
    # The stricter profiles allow neither the host network nor the daemon's capabilities.
    pod-security.kubernetes.io/enforce: privileged
