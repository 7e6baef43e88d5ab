# Helm values for a log that is larger than the disks of its nodes: etcd orders recent events, and
# S3 holds the history. The bucket is the only copy of old events, so run `qed archive copy`.
engine: etcd
etcd:
  endpoints: ['https://etcd-0.etcd:2379', 'https://etcd-1.etcd:2379', 'https://etcd-2.etcd:2379']
  tlsSecret: qed-etcd-tls
  clientCertificate: true

archive:
  url: s3://example-audit/log
  cacheSize: 50G

nodes:
  # Bound to an IAM role with access to the bucket.
  serviceAccountName: qed
  env: [{ name: AWS_REGION, value: us-east-1 }]
  zoneSpread: DoNotSchedule
  # The cache, the trees, and room for the events that arrive during an S3 outage.
  storage: { size: 300Gi }
  resources:
    requests: { cpu: '2', memory: 16Gi }
    limits: { memory: 16Gi }

agents:
  auditor:
    resources:
      requests: { cpu: '1', memory: 16Gi }
      limits: { memory: 16Gi }
