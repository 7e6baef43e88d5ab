{{- /* `qed relay`, which delivers the events of a PostgreSQL outbox. Its state is in the database. */}}
{{- if .Values.relay.enabled }}
{{- $relay := .Values.relay }}
{{- $who := dict "root" . "component" "relay" "metrics" 18400 }}
{{- $name := printf "%s-relay" .Release.Name }}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}
  labels: {{- include "qed.labels" $who | nindent 4 }}
spec:
  replicas: {{ $relay.replicas }}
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
            - relay
            - --metrics-addr=:18400
            - --trust=/trust/trust.txt
            - --endpoint=$(NODE_URLS)
            {{- if .Values.tls.secret }}
            - --tls-ca=/tls/ca.crt
            {{- end }}
          envFrom: [{ configMapRef: { name: {{ .Release.Name }}-startup } }]
          env:
            - name: QED_API_KEY
              valueFrom: { secretKeyRef: { name: {{ .Values.secrets.relay }}, key: QED_API_KEY } }
            - name: DATABASE_URL
              valueFrom: { secretKeyRef: { name: {{ .Values.secrets.relay }}, key: DATABASE_URL } }
            {{- with $relay.env }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          ports: [{ name: metrics, containerPort: 18400 }]
          # An outage of the database must not hold up `helm upgrade --wait` for the nodes.
          {{- include "qed.probes" "/livez" | nindent 10 }}
          resources: {{- toYaml $relay.resources | nindent 12 }}
          volumeMounts:
            - { name: trust, mountPath: /trust, readOnly: true }
            {{- if $relay.databaseCa }}
            - { name: database, mountPath: /database, readOnly: true }
            {{- end }}
            {{- if .Values.tls.secret }}
            - { name: tls, mountPath: /tls, readOnly: true }
            {{- end }}
      volumes:
        - { name: trust, configMap: { name: {{ .Release.Name }}-trust } }
        {{- with $relay.databaseCa }}
        - { name: database, configMap: { name: {{ . }} } }
        {{- end }}
        {{- with .Values.tls.secret }}
        # Only the CA, never the key of the nodes.
        - name: tls
          secret: { secretName: {{ . }}, items: [{ key: ca.crt, path: ca.crt }] }
        {{- end }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  labels: {{- include "qed.labels" $who | nindent 4 }}
spec:
  selector: {{- include "qed.labels" $who | nindent 4 }}
  ports: [{ name: metrics, port: 18400 }]
{{- end }}
