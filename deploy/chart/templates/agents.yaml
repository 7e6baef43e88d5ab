{{- /* The store, and the agents that watch the log. They get its trust file, never its signing key. */}}
{{- $nodes := "$(NODE_URLS)" }}
{{- $store := printf "http://%s-store:8888" .Release.Name }}
{{- $trustMap := printf "%s-trust" .Release.Name }}
{{- $roles := dict
  "publisher" (dict "port" 8300 "args" (list (print "--qedUrls=" $nodes) (print "--endpoints=" $store)))
  "auditor" (dict "port" 8100 "args" (list (print "--qedUrls=" $nodes) (print "--pubUrls=" $store)))
  "monitor" (dict "port" 8200 "args" (list (print "--endpoints=" $nodes) (print "--pubUrls=" $store)))
}}
{{- range $role, $agent := $roles }}
{{- $metrics := add $agent.port 10000 }}
{{- $who := dict "root" $ "component" $role "metrics" $metrics }}
{{- $name := printf "%s-%s" $.Release.Name $role }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels: {{- include "qed.labels" $who | nindent 4 }}
spec:
  serviceName: {{ $name }}
  selector:
    matchLabels: {{- include "qed.labels" $who | nindent 6 }}
  template:
    metadata: {{- include "qed.podMeta" $who | nindent 6 }}
    spec:
      {{- include "qed.podSpec" $who | nindent 6 }}
      containers:
        - name: qed
          {{- include "qed.container" $who | nindent 10 }}
          args:
            - agent
            - {{ $role }}
            - --node={{ $name }}
            - --state-dir=/data
            - --bind=:{{ $agent.port }}
            - --metrics-addr=:{{ $metrics }}
            - --trust=/trust/trust.txt
            - --join=$(GOSSIP_ADDRS)
            {{- toYaml $agent.args | nindent 12 }}
            - --alertsUrls={{ $store }}
            {{- if $.Values.tls.secret }}
            - --tls-ca=/tls/ca.crt
            {{- end }}
          envFrom: [{ configMapRef: { name: {{ $.Release.Name }}-startup } }]
          env:
            - name: QED_STORE_KEY
              valueFrom: { secretKeyRef: { name: {{ $.Values.secrets.apiKeys }}, key: QED_STORE_KEY } }
            {{- if eq $role "auditor" }}
            # A read-only key, for headers and payloads.
            - name: QED_API_KEY
              valueFrom: { secretKeyRef: { name: {{ $.Values.secrets.apiKeys }}, key: QED_AUDITOR_KEY } }
            {{- end }}
          ports: [{ name: metrics, containerPort: {{ $metrics }} }]
          # Findings do not affect readiness; agents report them in alerts and metrics.
          {{- include "qed.probes" "/readyz" | nindent 10 }}
          resources: {{- toYaml (index $.Values.agents $role).resources | nindent 12 }}
          volumeMounts:
            - { name: data, mountPath: /data }
            - { name: trust, mountPath: /trust, readOnly: true }
            {{- if $.Values.tls.secret }}
            - { name: tls, mountPath: /tls, readOnly: true }
            {{- end }}
      volumes:
        - { name: trust, configMap: { name: {{ $trustMap }} } }
        {{- with $.Values.tls.secret }}
        # Only the CA, never the key of the nodes.
        - name: tls
          secret: { secretName: {{ . }}, items: [{ key: ca.crt, path: ca.crt }] }
        {{- end }}
  {{- $storage := $.Values.agents.storage }}
  {{- if eq $role "auditor" }}
  {{- $storage = merge (dict) $.Values.agents.auditor.storage $.Values.nodes.storage }}
  {{- end }}
  volumeClaimTemplates: {{- include "qed.claim" $storage | nindent 4 }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  labels: {{- include "qed.labels" $who | nindent 4 }}
spec:
  clusterIP: None
  # The nodes dial this name to confirm the agent, whether or not it is ready.
  publishNotReadyAddresses: true
  selector: {{- include "qed.labels" $who | nindent 4 }}
  ports: [{ name: gossip, port: {{ $agent.port }} }, { name: metrics, port: {{ $metrics }} }]
---
{{- end }}
{{- $who := dict "root" . "component" "store" "metrics" 18888 }}
{{- $name := printf "%s-store" .Release.Name }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels: {{- include "qed.labels" $who | nindent 4 }}
spec:
  serviceName: {{ $name }}
  selector:
    matchLabels: {{- include "qed.labels" $who | nindent 6 }}
  template:
    metadata: {{- include "qed.podMeta" $who | nindent 6 }}
    spec:
      {{- include "qed.podSpec" $who | nindent 6 }}
      containers:
        - name: qed
          {{- include "qed.container" $who | nindent 10 }}
          args:
            - store
            - --path=/data
            - --trust=/trust/trust.txt
            - --http-addr=:8888
            - --metrics-addr=:18888
          env:
            # Protects the store's API.
            - name: QED_STORE_KEY
              valueFrom: { secretKeyRef: { name: {{ .Values.secrets.apiKeys }}, key: QED_STORE_KEY } }
          ports:
            - { name: http, containerPort: 8888 }
            - { name: metrics, containerPort: 18888 }
          {{- include "qed.probes" "/readyz" | nindent 10 }}
          resources: {{- toYaml .Values.store.resources | nindent 12 }}
          volumeMounts: [{ name: data, mountPath: /data }, { name: trust, mountPath: /trust, readOnly: true }]
      volumes: [{ name: trust, configMap: { name: {{ $trustMap }} } }]
  volumeClaimTemplates: {{- include "qed.claim" .Values.store.storage | nindent 4 }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  labels: {{- include "qed.labels" $who | nindent 4 }}
spec:
  selector: {{- include "qed.labels" $who | nindent 4 }}
  ports:
    - { name: http, port: 8888 }
    - { name: metrics, port: 18888 }
