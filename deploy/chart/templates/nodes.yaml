{{- $who := dict "root" . "component" "node" "metrics" 8600 }}
{{- $name := printf "%s-node" .Release.Name }}
{{- if not (has .Values.engine (list "embedded" "etcd")) }}
{{- fail "engine: must be embedded or etcd" }}
{{- end }}
{{- if and .Values.archive.url .Values.archive.existingClaim }}
{{- fail "archive: url and existingClaim are mutually exclusive" }}
{{- end }}
{{- if and .Values.archive.url (not (hasPrefix "s3://" .Values.archive.url)) }}
{{- fail "archive.url: must begin with s3://; use archive.existingClaim for a directory" }}
{{- end }}
{{- if and .Values.archive.cacheSize (not (or .Values.archive.url .Values.archive.existingClaim)) }}
{{- fail "archive.cacheSize: requires archive.url or archive.existingClaim" }}
{{- end }}
{{- if lt (int .Values.nodes.count) 1 }}
{{- fail "nodes.count: must be at least 1; to stop the nodes, set maintenance=all and delete their pods" }}
{{- end }}
{{- include "qed.checkScaleDown" . }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels: {{- include "qed.labels" $who | nindent 4 }}
spec:
  serviceName: {{ $name }}
  replicas: {{ .Values.nodes.count }}
  # Pods start in parallel, because readiness needs a quorum. Updates still roll one by one.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {{- include "qed.labels" $who | nindent 6 }}
  template:
    metadata: {{- include "qed.podMeta" $who | nindent 6 }}
    spec:
      {{- include "qed.podSpec" $who | nindent 6 }}
      # Allows time for preStop, and to transfer leadership and finish in-flight requests.
      terminationGracePeriodSeconds: 45
      {{- with .Values.nodes.serviceAccountName }}
      serviceAccountName: {{ . }}
      {{- end }}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: {{ .Values.nodes.zoneSpread }}
          labelSelector:
            matchLabels: {{- include "qed.labels" $who | nindent 14 }}
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: {{- include "qed.labels" $who | nindent 20 }}
      containers:
        - name: qed
          {{- include "qed.container" $who | nindent 10 }}
          # In maintenance the pod stays up without its node, for as long as the startup probe allows.
          command:
            - tini
            - -s
            - --
            - sh
            - -c
            - |
              case "$MAINTENANCE" in all | "$POD")
                echo "Maintenance: the node is stopped. To start it, set maintenance=none and delete this pod."
                exec sleep infinity
              esac
              exec qed "$@"
            - sh
          args:
            - start
            - --node-id=$(POD)
            - --advertise-host=$(POD).{{ $name }}
            - --http-addr=:8800
            - --public-addr=:8880
            - --mgmt-addr=:8700
            - --raft-addr=:8500
            - --gossip-addr=:8400
            - --metrics-addr=:8600
            - --api-keys-file=/keys/api_keys
            - --log-access
            {{- range .Values.embedOrigins }}
            - {{ print "--embed-origin=" . | quote }}
            {{- end }}
            - --join-addr=$(JOIN_ADDRS)
            - --gossip-join-addr=$(GOSSIP_ADDRS)
            - --gossip-join-addr={{ .Release.Name }}-auditor:8100,{{ .Release.Name }}-monitor:8200,{{ .Release.Name }}-publisher:8300
            {{- if .Values.tls.secret }}
            - --tls-cert=/tls/tls.crt
            - --tls-key=/tls/tls.key
            {{- end }}
            {{- if .Values.found }}
            - --bootstrap-node={{ $name }}-0
            {{- end }}
            {{- if .Values.oidc.issuer }}
            {{- if not .Values.oidc.groups }}
            {{- fail "oidc.groups: required with oidc.issuer" }}
            {{- end }}
            - {{ print "--oidc-issuer=" .Values.oidc.issuer | quote }}
            - {{ print "--oidc-audience=" (required "oidc.audience: required with oidc.issuer" .Values.oidc.audience) | quote }}
            - {{ print "--oidc-groups-claim=" .Values.oidc.groupsClaim | quote }}
            {{- range .Values.oidc.groups }}
            - {{ print "--oidc-group=" . | quote }}
            {{- end }}
            {{- end }}
            {{- with .Values.nodes.args }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          envFrom:
            - configMapRef: { name: {{ .Release.Name }}-startup }
            {{- with .Values.etcd.authSecret }}
            - secretRef: { name: {{ . }} }
            {{- end }}
          env:
            - name: POD
              valueFrom: { fieldRef: { fieldPath: metadata.name } }
            - name: QED_API_KEY
              valueFrom: { secretKeyRef: { name: {{ .Values.secrets.apiKeys }}, key: QED_API_KEY } }
            # Variables instead of flags, so that commands under kubectl exec use them too.
            - { name: QED_PATH, value: {{ .Values.nodes.path | default "/data" | quote }} }
            - { name: QED_PRIVATE_KEY, value: /keys/log_key.pem }
            - { name: QED_ORIGIN, value: {{ required "origin: name the log, such as example.org/audit" .Values.origin | quote }} }
            {{- $new := .Values.newLog }}
            {{- range $variable, $value := dict "QED_PRESET" $new.preset "QED_LIFETIME" $new.lifetime "QED_MINIMUM_AGE" $new.minimumAge }}
            {{- if $value }}
            - { name: {{ $variable }}, value: {{ $value | quote }} }
            {{- end }}
            {{- end }}
            - { name: QED_MIRROR_URL, value: "http://{{ .Release.Name }}-store:8888" }
            {{- if eq .Values.engine "etcd" }}
            - { name: QED_ENGINE, value: etcd }
            - { name: QED_ETCD_ENDPOINTS, value: {{ join "," .Values.etcd.endpoints | required "etcd.endpoints: required for the etcd engine" | quote }} }
            {{- if .Values.etcd.allowHttp }}
            - { name: QED_ETCD_ALLOW_HTTP, value: "true" }
            {{- end }}
            - { name: QED_ETCD_PREFIX, value: {{ .Values.etcd.prefix | quote }} }
            {{- if .Values.etcd.tlsSecret }}
            - { name: QED_ETCD_CA, value: /etcd-tls/ca.crt }
            {{- end }}
            {{- if .Values.etcd.clientCertificate }}
            - { name: QED_ETCD_CERT, value: /etcd-tls/tls.crt }
            - { name: QED_ETCD_KEY, value: /etcd-tls/tls.key }
            {{- end }}
            {{- end }}
            {{- if .Values.archive.existingClaim }}
            - { name: QED_ARCHIVE, value: /archive }
            {{- else if .Values.archive.url }}
            - { name: QED_ARCHIVE, value: {{ .Values.archive.url | quote }} }
            {{- end }}
            {{- with .Values.archive.cacheSize }}
            - { name: QED_CACHE_SIZE, value: {{ . | quote }} }
            {{- end }}
            - { name: QED_ENDPOINT, value: "{{ include "qed.scheme" . }}127.0.0.1:8800" }
            - { name: QED_MGMT_ENDPOINT, value: "{{ include "qed.scheme" . }}127.0.0.1:8700" }
            - { name: QED_TRUST, value: /trust/trust.txt }
            # For the heads file, which must stay writable when the data volume is full.
            - { name: XDG_CONFIG_HOME, value: /tmp }
            {{- if .Values.tls.secret }}
            - { name: QED_TLS_CA, value: /tls/ca.crt }
            {{- end }}
            {{- if .Values.secrets.logKeyEncrypted }}
            - { name: QED_KEY_PASSPHRASE_FILE, value: /keys/passphrase }
            {{- end }}
            {{- with .Values.nodes.env }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          ports:
            - { name: http, containerPort: 8800 }
            - { name: public, containerPort: 8880 }
            - { name: management, containerPort: 8700 }
            - { name: raft, containerPort: 8500 }
            - { name: gossip, containerPort: 8400 }
            - { name: metrics, containerPort: 8600 }
          {{- include "qed.probes" "/readyz?allow=cluster-full" | nindent 10 }}
          # Keeps serving until every proxy has removed the pod from the service.
          lifecycle:
            preStop:
              exec: { command: [sleep, "5"] }
          resources: {{- toYaml .Values.nodes.resources | nindent 12 }}
          volumeMounts:
            - { name: data, mountPath: /data }
            - { name: tmp, mountPath: /tmp }
            - { name: trust, mountPath: /trust, readOnly: true }
            - { name: log-key, mountPath: /keys, readOnly: true }
            {{- if .Values.archive.existingClaim }}
            - { name: archive, mountPath: /archive }
            {{- end }}
            {{- if .Values.etcd.tlsSecret }}
            - { name: etcd-tls, mountPath: /etcd-tls, readOnly: true }
            {{- end }}
            {{- if .Values.tls.secret }}
            - { name: tls, mountPath: /tls, readOnly: true }
            {{- end }}
      volumes:
        - { name: tmp, emptyDir: {} }
        - { name: trust, configMap: { name: {{ .Release.Name }}-trust } }
        {{- with .Values.tls.secret }}
        - name: tls
          secret: { secretName: {{ . }}, defaultMode: 0440 }
        {{- end }}
        {{- with .Values.archive.existingClaim }}
        - name: archive
          persistentVolumeClaim: { claimName: {{ . }} }
        {{- end }}
        {{- with .Values.etcd.tlsSecret }}
        - name: etcd-tls
          secret: { secretName: {{ . }}, defaultMode: 0440 }
        {{- end }}
        - name: log-key
          secret: { secretName: {{ .Values.secrets.logKey }}, defaultMode: 0440 }
  volumeClaimTemplates: {{- include "qed.claim" .Values.nodes.storage | nindent 4 }}
---
# For peer discovery, which must work before the nodes are ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  labels: {{- include "qed.labels" $who | nindent 4 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "qed.labels" $who | nindent 4 }}
  ports:
    - { name: http, port: 8800 }
    - { name: management, port: 8700 }
    - { name: raft, port: 8500 }
    - { name: gossip, port: 8400 }
    - { name: metrics, port: 8600 }
---
# For operators, agents and shippers: routes to ready nodes. Never expose it to the internet.
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}
  labels: {{- include "qed.labels" (dict "root" . "component" "api") | nindent 4 }}
spec:
  selector: {{- include "qed.labels" $who | nindent 4 }}
  ports: [{ name: http, port: 8800 }]
---
# For applications and their customers, behind your ingress: routes to ready nodes' public listeners.
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}-public
  labels: {{- include "qed.labels" (dict "root" . "component" "public") | nindent 4 }}
spec:
  selector: {{- include "qed.labels" $who | nindent 4 }}
  ports: [{ name: public, port: 8880 }]
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $name }}
  labels: {{- include "qed.labels" $who | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "qed.labels" $who | nindent 6 }}
{{- if .Values.networkPolicy }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ $name }}
  labels: {{- include "qed.labels" $who | nindent 4 }}
spec:
  podSelector:
    matchLabels: {{- include "qed.labels" $who | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - ports: [{ port: http }, { port: public }, { port: gossip }, { port: metrics }]
    - ports: [{ port: management }, { port: raft }]
      from:
        - podSelector:
            matchLabels: {{- include "qed.labels" $who | nindent 14 }}
{{- end }}
