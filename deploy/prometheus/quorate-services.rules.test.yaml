# Tests of the alerts: promtool test rules quorate-services.rules.test.yaml
rule_files: [quorate-services.rules.yaml]
evaluation_interval: 30s
tests:
  - name: a healthy cluster raises no alert
    interval: 1m
    input_series:
      - {series: 'quorate_services_service_up{job="k",instance="n1",service_namespace="a",service_name="web"}', values: 1x20}
      - {series: 'quorate_services_pool_addresses{job="k",pool="lan",family="ipv4",state="assigned"}', values: 8x20}
      - {series: 'quorate_services_pool_addresses{job="k",pool="lan",family="ipv4",state="available"}', values: 8x20}
      - {series: 'quorate_services_invalid_objects{job="k"}', values: 0x20}
      - {series: 'quorate_services_leader{job="k",instance="n1"}', values: 1x20}
      - {series: 'quorate_services_leader{job="k",instance="n2"}', values: 0x20}
      - {series: 'quorate_services_ready{job="k",instance="n1"}', values: 1x20}
      - {series: 'quorate_services_missing_permissions{job="k",instance="n1"}', values: 0x20}
    promql_expr_test:
      - {expr: ALERTS, eval_time: 20m, exp_samples: []}

  - name: each problem raises its alert once
    interval: 1m
    input_series:
      - {series: 'quorate_services_service_up{job="k",instance="n1",service_namespace="a",service_name="web"}', values: 0x20}
      - {series: 'quorate_services_service_up{job="k",instance="n2",service_namespace="a",service_name="web"}', values: 0x20}
      - {series: 'quorate_services_pool_addresses{job="k",pool="full",family="ipv4",state="assigned"}', values: 16x20}
      - {series: 'quorate_services_pool_addresses{job="k",pool="full",family="ipv4",state="available"}', values: 0x20}
      - {series: 'quorate_services_pool_addresses{job="k",pool="busy",family="ipv4",state="assigned"}', values: 14x20}
      - {series: 'quorate_services_pool_addresses{job="k",pool="busy",family="ipv4",state="available"}', values: 2x20}
      - {series: 'quorate_services_invalid_objects{job="k"}', values: 1x20}
      - {series: 'quorate_services_leader{job="k",instance="n1"}', values: 0x20}
      - {series: 'quorate_services_ready{job="k",instance="n1"}', values: 0x20}
      - {series: 'quorate_services_missing_permissions{job="k",instance="n1"}', values: 2x20}
    promql_expr_test:
      - expr: count by (alertname, pool) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="QuorateServiceDown"}', value: 1}
          - {labels: '{alertname="QuoratePoolExhausted",pool="full"}', value: 1}
          - {labels: '{alertname="QuoratePoolAlmostFull",pool="busy"}', value: 1}
          - {labels: '{alertname="QuoratePoolConfigInvalid"}', value: 1}
          - {labels: '{alertname="QuorateServicesNoLeader"}', value: 1}
          - {labels: '{alertname="QuorateServicesNotReady"}', value: 1}
          - {labels: '{alertname="QuorateServicesPermissionsMissing"}', value: 1}
