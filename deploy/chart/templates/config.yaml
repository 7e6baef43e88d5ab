{{- $count := int .Values.nodes.count }}
{{- $maintenance := .Values.maintenance | default "none" | toString }}
{{- if not (regexMatch (printf "^(none|all|%s-node-[0-9]+)$" .Release.Name) $maintenance) }}
{{- fail (printf "maintenance: must be none, all, or a pod such as %s-node-0" .Release.Name) }}
{{- end }}
# Containers read these when they start. They are outside the pod templates, so a change restarts no pod.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Release.Name }}-startup
data:
  MAINTENANCE: {{ $maintenance | quote }}
  JOIN_ADDRS: {{ include "qed.nodes" (dict "root" . "count" $count "port" 8700) | quote }}
  # Only the first three nodes, which outlast a scale-down. The others are discovered.
  GOSSIP_ADDRS: {{ include "qed.nodes" (dict "root" . "count" (min $count 3) "port" 8400) | quote }}
  NODE_URLS: {{ include "qed.nodes" (dict "root" . "count" (min $count 3) "port" 8800 "prefix" (include "qed.scheme" .)) | quote }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Release.Name }}-trust
data:
  trust.txt: {{ printf "%s\n" (required "trust: give the trust file or log_key.pem.pub" .Values.trust | trim) | quote }}
