# Three nodes, a store for snapshots and alerts, and the agents that watch the log. Read
# deploy/cluster/README.md first: it makes the keys and the .env file.
#   QED_BOOTSTRAP_NODE=node0 docker compose -f deploy/cluster/compose.yaml up --build     the first time
#   docker compose -f deploy/cluster/compose.yaml up                               ever after
#   docker compose -f deploy/cluster/compose.yaml --profile monitoring up          with Prometheus and Grafana
#   docker compose -f deploy/cluster/compose.yaml --profile proxy up               with the public address
#   docker compose -f deploy/cluster/compose.yaml --profile feed up                with the customers' feeds
#   docker compose -f deploy/cluster/compose.yaml --profile relay up               with the PostgreSQL relay
name: qed-cluster

x-service: &service # Built by node0. In a public registry, this name is someone else's.
  image: qed
  pull_policy: never
  restart: unless-stopped
  # Allows time to transfer leadership and finish in-flight requests.
  stop_grace_period: 40s
  # A process cannot exit during a name lookup, which by default takes up to 40 s without a response.
  dns_opt: ['timeout:2']
  read_only: true
  cap_drop: [ALL]
  security_opt: ['no-new-privileges:true']
  logging: { driver: json-file, options: { max-size: 10m, max-file: '5' } }

x-node: &node
  <<: *service
  # AWS_* variables for an S3 archive, or QED_KEY_PASSPHRASE_FILE.
  env_file: [{ path: .env.nodes, required: false }]
  # A node sizes itself to this memory limit.
  deploy: { resources: { limits: { cpus: '2', memory: 2g } } }
  command: >-
    start --http-addr :8800 --mgmt-addr :8700 --raft-addr :8500 --gossip-addr :8400
    --join-addr node0:8700,node1:8700,node2:8700
    --gossip-join-addr node0:8400,node1:8400,node2:8400,auditor:8100,monitor:8200,publisher:8300
    --api-keys-file /keys/api_keys --public-addr :8880 --log-access

x-node-environment: &node-environment
  QED_API_KEY: ${QED_API_KEY:?make one with openssl rand -hex 32}
  # Without a value, Compose passes the variable only if it is set.
  QED_BOOTSTRAP_NODE:
  # These three apply only to a new log. Set the retention in .env before the first start.
  QED_PRESET: audit
  QED_LIFETIME:
  QED_MINIMUM_AGE:
  # The address of the application, whose pages may embed the viewer. Set it in .env.
  QED_EMBED_ORIGIN:
  QED_METRICS_ADDR: ':8600'
  # Variables instead of flags, so that commands under `exec` and `run` use them too.
  QED_PATH: /data
  # The origin is read from log_key.pem.pub.
  QED_PRIVATE_KEY: /keys/log_key.pem
  QED_ARCHIVE: ${QED_ARCHIVE:-/archive}
  QED_MIRROR_URL: http://store:8888
  QED_TRUST: /keys/trust.txt
  # For the heads file, because the home directory is read-only.
  XDG_CONFIG_HOME: /tmp

# The store and agents never get the log's signing key or its admin API key.
x-agent: &agent
  <<: *service
  depends_on: [node0]
  deploy: { resources: { limits: { cpus: '1', memory: 512m } } }

x-agent-environment: &agent-environment
  QED_STORE_KEY: ${QED_STORE_KEY:?make one with openssl rand -hex 32}

services:
  node0:
    <<: *node
    build: { context: ../.., dockerfile: deploy/Dockerfile }
    environment: { <<: *node-environment, QED_NODE_ID: node0, QED_ADVERTISE_HOST: node0 }
    ports: ['127.0.0.1:8800:8800']
    volumes: ['node0:/data', 'archive:/archive', './keys:/keys:ro', /tmp]
  node1:
    <<: *node
    environment: { <<: *node-environment, QED_NODE_ID: node1, QED_ADVERTISE_HOST: node1 }
    ports: ['127.0.0.1:8801:8800']
    volumes: ['node1:/data', 'archive:/archive', './keys:/keys:ro', /tmp]
  node2:
    <<: *node
    environment: { <<: *node-environment, QED_NODE_ID: node2, QED_ADVERTISE_HOST: node2 }
    ports: ['127.0.0.1:8802:8800']
    volumes: ['node2:/data', 'archive:/archive', './keys:/keys:ro', /tmp]
  node3:
    <<: *node
    profiles: [five]
    environment: { <<: *node-environment, QED_NODE_ID: node3, QED_ADVERTISE_HOST: node3 }
    volumes: ['node3:/data', 'archive:/archive', './keys:/keys:ro', /tmp]
  node4:
    <<: *node
    profiles: [five]
    environment: { <<: *node-environment, QED_NODE_ID: node4, QED_ADVERTISE_HOST: node4 }
    volumes: ['node4:/data', 'archive:/archive', './keys:/keys:ro', /tmp]

  store:
    <<: *agent
    command: store --path /data --trust /trust/trust.txt --http-addr :8888
    environment: { <<: *agent-environment, QED_METRICS_ADDR: ':18888' }
    ports: ['127.0.0.1:8888:8888']
    volumes: ['store:/data', './keys/trust.txt:/trust/trust.txt:ro']
  publisher:
    <<: *agent
    environment: { <<: *agent-environment, QED_METRICS_ADDR: ':18300' }
    command: >-
      agent publisher --node publisher0 --state-dir /data --bind :8300 --trust /trust/trust.txt
      --join node0:8400,node1:8400,node2:8400 --qedUrls http://node0:8800,http://node1:8800,http://node2:8800
      --endpoints http://store:8888 --alertsUrls http://store:8888
    volumes: ['publisher:/data', './keys/trust.txt:/trust/trust.txt:ro']
  auditor:
    <<: *agent
    environment:
      <<: *agent-environment
      QED_METRICS_ADDR: ':18100'
      # A read-only key, for headers and payloads.
      QED_API_KEY: ${QED_AUDITOR_KEY:?see deploy/cluster/README.md}
    # Stores a full replica of the trees.
    deploy: { resources: { limits: { cpus: '1', memory: 2g } } }
    command: >-
      agent auditor --node auditor0 --state-dir /data --bind :8100 --trust /trust/trust.txt
      --join node0:8400,node1:8400,node2:8400 --qedUrls http://node0:8800,http://node1:8800,http://node2:8800
      --pubUrls http://store:8888 --alertsUrls http://store:8888
    volumes: ['auditor:/data', './keys/trust.txt:/trust/trust.txt:ro']
  monitor:
    <<: *agent
    environment: { <<: *agent-environment, QED_METRICS_ADDR: ':18200' }
    command: >-
      agent monitor --node monitor0 --state-dir /data --bind :8200 --trust /trust/trust.txt
      --join node0:8400,node1:8400,node2:8400 --endpoints http://node0:8800,http://node1:8800,http://node2:8800
      --pubUrls http://store:8888 --alertsUrls http://store:8888
    volumes: ['monitor:/data', './keys/trust.txt:/trust/trust.txt:ro']

  proxy:
    <<: *service
    image: caddy:2.11
    pull_policy: missing
    profiles: [proxy]
    cap_add: [NET_BIND_SERVICE]
    # DOMAIN and HEALTH_SECRET.
    env_file: [{ path: .env.proxy, required: false }]
    environment:
      # These connections stay on this machine, and so need no TLS.
      NODE_ADDR: node0:8880 node1:8880 node2:8880
      NODE_HEALTH_ADDR: node0:8800 node1:8800 node2:8800
      RELAY_ADDR: relay:18400
      FEED_ADDR: feed:18500
      # Go collects garbage more often near this amount.
      GOMEMLIMIT: 400MiB
    # A flood of requests can restart the proxy, but not a node.
    mem_limit: 768m
    memswap_limit: 768m
    ports: ['${PUBLIC_PORT:-443}:${PUBLIC_PORT:-443}']
    volumes: ['../Caddyfile:/etc/caddy/Caddyfile:ro', 'proxy:/data']
    tmpfs: [/config]

  relay:
    <<: *agent
    profiles: [relay]
    # DATABASE_URL with an sslmode, and a QED_API_KEY with the scope application.
    env_file: [{ path: .env.relay, required: false }]
    command: >-
      relay --metrics-addr :18400 --trust /trust/trust.txt
      --endpoint http://node0:8800,http://node1:8800,http://node2:8800
    volumes: ['./keys/trust.txt:/trust/trust.txt:ro']
  feed:
    <<: *agent
    profiles: [feed]
    # QED_LIST, QED_FEED_SECRET, and a QED_API_KEY with the scope read.
    env_file: [{ path: .env.feed, required: false }]
    command: >-
      feed --state-dir /data --metrics-addr :18500 --trust /trust/trust.txt
      --endpoint http://node0:8800,http://node1:8800,http://node2:8800
    ports: ['127.0.0.1:18500:18500']
    volumes: ['feed:/data', './keys/trust.txt:/trust/trust.txt:ro']

  prometheus:
    image: prom/prometheus:v3.17.0
    profiles: [monitoring]
    restart: unless-stopped
    ports: ['127.0.0.1:9090:9090']
    volumes:
      - ./prometheus.yaml:/etc/prometheus/prometheus.yml:ro
      - ../chart/monitoring/rules.yaml:/etc/prometheus/rules.yaml:ro
      - prometheus:/prometheus
  grafana:
    image: grafana/grafana:13.2.3
    profiles: [monitoring]
    restart: unless-stopped
    # Anonymous read-only access from this machine. Login is disabled, so there is no password.
    environment:
      GF_AUTH_ANONYMOUS_ENABLED: 'true'
      GF_AUTH_DISABLE_LOGIN_FORM: 'true'
      GF_SECURITY_DISABLE_INITIAL_ADMIN_CREATION: 'true'
      GF_DASHBOARDS_DEFAULT_HOME_DASHBOARD_PATH: /var/lib/grafana/dashboards/qed.json
    ports: ['127.0.0.1:3000:3000']
    volumes:
      - ./grafana/source.yaml:/etc/grafana/provisioning/datasources/source.yaml:ro
      - ./grafana/dashboards.yaml:/etc/grafana/provisioning/dashboards/dashboards.yaml:ro
      - ../chart/monitoring/dashboard.json:/var/lib/grafana/dashboards/qed.json:ro

volumes:
  { node0, node1, node2, node3, node4, archive, store, publisher, auditor, monitor, proxy, feed, prometheus }
