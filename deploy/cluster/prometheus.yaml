# For the `monitoring` profile of compose.yaml. With several logs, give each its own job or `log`
# label. To receive alerts, configure Alertmanager under `alerting`.
global: { scrape_interval: 15s, evaluation_interval: 15s }
rule_files: [rules.yaml]
scrape_configs:
  - job_name: qed
    static_configs:
      - targets: ['node0:8600', 'node1:8600', 'node2:8600']
        labels: { log: example.org/audit }
      - targets: ['store:18888', 'publisher:18300', 'auditor:18100', 'monitor:18200']
        labels: { log: example.org/audit }
      # With the profile `feed`:
      # - { targets: ['feed:18500'], labels: { log: example.org/audit } }
      # With the profile `relay`:
      # - { targets: ['relay:18400'], labels: { log: example.org/audit } }
      # Add your gateways here, such as gateway.example.org:9000.
