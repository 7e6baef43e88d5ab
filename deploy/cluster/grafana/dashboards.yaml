apiVersion: 1
providers:
  - { name: qed, type: file, options: { path: /var/lib/grafana/dashboards } }
