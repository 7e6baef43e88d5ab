# The chart of a release names that release's image. In a checkout, push the image that
# deploy/Dockerfile builds, and name it here. The tag defaults to the chart's version.
image: { repository: '', tag: '', pullPolicy: IfNotPresent }
imagePullSecrets: []

# The name of the log, and the text of its trust file or log_key.pem.pub. Neither is secret.
origin: ''
trust: ''

# Lets the first node bootstrap the cluster. Set to true only for the first start of a new log.
found: false

# What a new log begins with. Later, use `qed rules set` and `qed retention set`.
newLog:
  preset: audit
  # Time after which payloads expire, such as 365d. If empty, they never do.
  lifetime: ''
  # Time before a payload can be erased, such as 90d.
  minimumAge: ''

# The addresses of the applications whose pages may embed the viewer, such as https://app.example.org.
embedOrigins: []

# Pods that start without their node, for commands such as `qed recover`: none, all, or the name of
# one pod. A change takes effect when you delete the pod.
maintenance: none

# Names of existing secrets. The chart does not create any.
secrets:
  # For the nodes only: log_key.pem, and api_keys, which must grant QED_AUDITOR_KEY the scope read.
  logKey: qed-log-key
  # QED_API_KEY (nodes), QED_STORE_KEY (store and agents) and QED_AUDITOR_KEY (auditor).
  apiKeys: qed-api-keys
  # With feed.enabled: QED_API_KEY with the scope read, QED_FEED_SECRET, and optionally feeds.json.
  feed: qed-feed
  # With relay.enabled: QED_API_KEY with the scope application, and DATABASE_URL with an sslmode.
  relay: qed-relay
  # Set to true if the signing key is encrypted. Its secret then also needs the entry `passphrase`.
  logKeyEncrypted: false

tls:
  # Optional secret with tls.crt, tls.key and ca.crt, for the API, public and management ports of the nodes.
  # The certificate must cover RELEASE, RELEASE-public, 127.0.0.1 and each RELEASE-node-N.RELEASE-node.
  secret: ''

# Single sign-on: members of one of the groups may read. The chart does not include a login proxy.
oidc:
  issuer: ''
  audience: ''
  groups: []
  groupsClaim: groups

# For all pods.
tolerations: []

# The replication engine: embedded (Raft between the nodes) or etcd (a cluster that you operate).
engine: embedded
etcd:
  endpoints: []
  # Allows http:// endpoints, on a trusted network.
  allowHttp: false
  prefix: qed
  # Optional secret with ca.crt, and with tls.crt and tls.key if clientCertificate is true.
  tlsSecret: ''
  clientCertificate: false
  # Optional secret with QED_ETCD_USER and QED_ETCD_PASSWORD.
  authSecret: ''

# Set at most one of url and existingClaim.
archive:
  # s3://bucket/prefix. Credentials come from nodes.serviceAccountName or nodes.env.
  url: ''
  # A ReadWriteMany claim that all nodes mount, writable by user or group 1000.
  existingClaim: ''
  # Disk space for events on each node, such as 50G. Older events are then only in the archive.
  cacheSize: ''

nodes:
  # To lower the count or enlarge the storage, follow docs/guides/kubernetes.md.
  count: 3
  # The data directory, on the volume /data. Change it only after recovering a damaged single node.
  path: /data
  # Spreads the nodes over zones: ScheduleAnyway prefers it, DoNotSchedule requires it.
  zoneSpread: ScheduleAnyway
  storage: { size: 20Gi, className: null }
  # A node sizes itself to the memory limit, so it requests all of it.
  resources:
    requests: { cpu: 500m, memory: 2Gi }
    limits: { memory: 2Gi }
  # Extra flags for `qed start`, such as --log-requests.
  args: []
  # Extra environment variables, such as object store credentials.
  env: []
  # An existing service account, for example one that is bound to an IAM role.
  serviceAccountName: ''

store:
  storage: { size: 10Gi, className: null }
  resources:
    requests: { cpu: 50m, memory: 256Mi }
    limits: { memory: 512Mi }

# Independent parties should also run these agents outside this cluster.
agents:
  storage: { size: 5Gi, className: null }
  publisher:
    resources:
      requests: { cpu: 50m, memory: 256Mi }
      limits: { memory: 512Mi }
  auditor:
    # The auditor keeps a full replica of the trees, so its volume defaults to nodes.storage.
    storage: {}
    resources:
      requests: { cpu: 100m, memory: 1Gi }
      limits: { memory: 2Gi }
  monitor:
    resources:
      requests: { cpu: 50m, memory: 256Mi }
      limits: { memory: 512Mi }

# `qed relay`, which delivers the events that the application commits in PostgreSQL.
relay:
  enabled: false
  replicas: 2
  # Optional ConfigMap with the database's ca.crt. Add &sslrootcert=/database/ca.crt to DATABASE_URL.
  databaseCa: ''
  # Extra environment variables, such as PGPASSWORD.
  env: []
  resources:
    requests: { cpu: 100m, memory: 256Mi }
    limits: { memory: 512Mi }

# `qed feed`, which sends each customer's events to their SIEM.
feed:
  enabled: false
  # Where the application serves the list of feeds. If empty, the list is feeds.json in secrets.feed.
  listUrl: ''
  # Private networks that destinations may be in, such as 10.20.0.0/16. Any customer can send there.
  allowNetworks: []
  # NetworkPolicy peers that may reach its port: by default, all pods of the cluster. If you narrow
  # this, include the application and Prometheus.
  ingressFrom: [{ namespaceSelector: {} }]
  # Extra environment variables, such as QED_LIST_INTERVAL.
  env: []
  # An existing service account, bound to the IAM role that assumes your customers' roles.
  serviceAccountName: ''
  storage: { size: 1Gi, className: null }
  resources:
    requests: { cpu: 100m, memory: 384Mi }
    limits: { memory: 512Mi }

# Restricts the management and peer ports to the nodes, and the feed's port to feed.ingressFrom.
networkPolicy: true

monitoring:
  # Adds the prometheus.io/scrape annotation to all pods.
  annotations: true
  # ServiceMonitor and PrometheusRule, for the Prometheus operator.
  operator: false
  # Labels that the operator selects on.
  labels: {}
  # A ConfigMap with the dashboard, for the sidecar of Grafana's chart.
  dashboard: false
