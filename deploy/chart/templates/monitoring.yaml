{{- $who := dict "root" . "component" "monitoring" }}
{{- if .Values.monitoring.operator }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ .Release.Name }}
  labels: {{- include "qed.labels" $who | nindent 4 }}
  {{- with .Values.monitoring.labels }}
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  selector:
    matchLabels: { app.kubernetes.io/name: qed, app.kubernetes.io/instance: {{ .Release.Name }} }
  endpoints:
    - port: metrics
      # The alert rules select a log's targets by these two labels. `log` is not the origin,
      # because after a recovery the old origin would look like a log with all nodes down.
      relabelings:
        - { targetLabel: job, replacement: qed }
        - { targetLabel: log, replacement: "{{ .Release.Namespace }}/{{ .Release.Name }}" }
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ .Release.Name }}
  labels: {{- include "qed.labels" $who | nindent 4 }}
  {{- with .Values.monitoring.labels }}
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  {{- .Files.Get "monitoring/rules.yaml" | nindent 2 }}
{{- end }}
{{- if .Values.monitoring.dashboard }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Release.Name }}-dashboard
  labels: {{- include "qed.labels" $who | nindent 4 }}
    grafana_dashboard: "1"
data:
  qed.json: |-
    {{- .Files.Get "monitoring/dashboard.json" | nindent 4 }}
{{- end }}
