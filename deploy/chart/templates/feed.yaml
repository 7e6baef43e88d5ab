{{- /* `qed feed`, which sends each customer's events to their destination. */}}
{{- /* With --reuse-values, a release of an earlier chart has no `feed` values. */}}
{{- if (.Values.feed).enabled }}
{{- $feed := .Values.feed }}
{{- $who := dict "root" . "component" "feed" "metrics" 18500 }}
{{- $name := printf "%s-feed" .Release.Name }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels: {{- include "qed.labels" $who | nindent 4 }}
spec:
  # A second replica would deliver every event again.
  replicas: 1
  serviceName: {{ $name }}
  selector:
    matchLabels: {{- include "qed.labels" $who | nindent 6 }}
  template:
    metadata: {{- include "qed.podMeta" $who | nindent 6 }}
    spec:
      {{- include "qed.podSpec" $who | nindent 6 }}
      {{- with $feed.serviceAccountName }}
      serviceAccountName: {{ . }}
      {{- end }}
      containers:
        - name: qed
          {{- include "qed.container" $who | nindent 10 }}
          args:
            - feed
            - {{ print "--list=" ($feed.listUrl | default "/list/feeds.json") | quote }}
            - --state-dir=/data
            - --metrics-addr=:18500
            - --trust=/trust/trust.txt
            - --endpoint=$(NODE_URLS)
            {{- range $feed.allowNetworks }}
            - {{ print "--allow-network=" . | quote }}
            {{- end }}
            {{- if .Values.tls.secret }}
            - --tls-ca=/tls/ca.crt
            {{- end }}
          envFrom: [{ configMapRef: { name: {{ .Release.Name }}-startup } }]
          env:
            - name: QED_API_KEY
              valueFrom: { secretKeyRef: { name: {{ .Values.secrets.feed }}, key: QED_API_KEY } }
            - name: QED_FEED_SECRET
              valueFrom: { secretKeyRef: { name: {{ .Values.secrets.feed }}, key: QED_FEED_SECRET } }
            {{- with $feed.env }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          ports: [{ name: metrics, containerPort: 18500 }]
          # The application must reach /feeds during an outage too, to tell its customers.
          {{- include "qed.probes" "/livez" | nindent 10 }}
          resources: {{- toYaml $feed.resources | nindent 12 }}
          volumeMounts:
            - { name: data, mountPath: /data }
            - { name: trust, mountPath: /trust, readOnly: true }
            {{- if not $feed.listUrl }}
            - { name: list, mountPath: /list, readOnly: true }
            {{- end }}
            {{- if .Values.tls.secret }}
            - { name: tls, mountPath: /tls, readOnly: true }
            {{- end }}
      volumes:
        - { name: trust, configMap: { name: {{ .Release.Name }}-trust } }
        {{- if not $feed.listUrl }}
        - name: list
          secret: { secretName: {{ .Values.secrets.feed }}, items: [{ key: feeds.json, path: feeds.json }] }
        {{- end }}
        {{- with .Values.tls.secret }}
        # Only the CA, never the key of the nodes.
        - name: tls
          secret: { secretName: {{ . }}, items: [{ key: ca.crt, path: ca.crt }] }
        {{- end }}
  volumeClaimTemplates: {{- include "qed.claim" $feed.storage | nindent 4 }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  labels: {{- include "qed.labels" $who | nindent 4 }}
spec:
  selector: {{- include "qed.labels" $who | nindent 4 }}
  ports: [{ name: metrics, port: 18500 }]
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
    - ports: [{ port: metrics }]
      from: {{- toYaml $feed.ingressFrom | nindent 8 }}
{{- end }}
{{- end }}
