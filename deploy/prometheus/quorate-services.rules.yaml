# Prometheus alerts for Kubernetes Services of type LoadBalancer. docs/kubernetes/services.md explains
# the metrics and how to scrape them. Use these rules together with quorate.rules.yaml.
#
# The rules expect one job for each Kubernetes cluster. Different instances can report a Service at
# different times, so the rules aggregate over instances.
groups:
  - name: quorate-services
    rules:
      - alert: QuorateServiceDown
        expr: max by (job, service_namespace, service_name) (quorate_services_service_up) == 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: Service {{ $labels.service_namespace }}/{{ $labels.service_name }} has no working VIP
          description: The condition quorate/Address in `kubectl describe service` gives the reason.
          runbook_url: https://github.com/quorate/quorate/blob/main/docs/kubernetes/services.md#troubleshooting

      - alert: QuoratePoolExhausted
        expr: max by (job, pool_namespace, pool, family) (quorate_services_pool_addresses{state="available"}) == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Pool {{ $labels.pool }} has no free {{ $labels.family }} address
          description: New Services get no VIP from this pool. Add addresses to it, or delete unused Services.
          runbook_url: https://github.com/quorate/quorate/blob/main/docs/kubernetes/services.md#address-pools

      - alert: QuoratePoolAlmostFull
        expr: >-
          max by (job, pool_namespace, pool, family) (
            (quorate_services_pool_addresses{state="available"} > 0)
            / ignoring (state) sum without (state) (quorate_services_pool_addresses)
          ) < 0.15
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: More than 85 % of the {{ $labels.family }} addresses of pool {{ $labels.pool }} are assigned
          description: Add addresses to the pool before it runs out.
          runbook_url: https://github.com/quorate/quorate/blob/main/docs/kubernetes/services.md#address-pools

      - alert: QuoratePoolConfigInvalid
        expr: max by (job) (quorate_services_invalid_objects) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: An IPAddressPool or L2Advertisement is not applied
          description: "`kubectl get events -A --field-selector reason=NotDone` names the object and the error."
          runbook_url: https://github.com/quorate/quorate/blob/main/docs/kubernetes/services.md#invalid-and-conflicting-changes

      - alert: QuorateServicesNoLeader
        expr: max by (job) (quorate_services_leader) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: No instance of quorate-services is managing Services
          description: New Services get no VIP, and cordons are ignored. Check the quorum, the API server and /readyz on port 7962.
          runbook_url: https://github.com/quorate/quorate/blob/main/docs/kubernetes/services.md#troubleshooting

      - alert: QuorateServicesNotReady
        expr: quorate_services_ready == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: quorate-services on {{ $labels.instance }} is not ready
          description: /readyz on port 7962 and the log of the container "services" give the reason.
          runbook_url: https://github.com/quorate/quorate/blob/main/docs/kubernetes/services.md#troubleshooting

      - alert: QuorateServicesPermissionsMissing
        expr: max by (job) (quorate_services_missing_permissions) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: quorate-services lacks RBAC permissions
          description: /readyz on port 7962 lists them. Apply the manifests or the Helm chart of the running version.
          runbook_url: https://github.com/quorate/quorate/blob/main/docs/kubernetes/install.md#permissions
