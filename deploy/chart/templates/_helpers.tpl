{{- define "qed.labels" -}}
app.kubernetes.io/name: qed
app.kubernetes.io/instance: {{ .root.Release.Name }}
app.kubernetes.io/component: {{ .component }}
{{- end }}

{{/* Comma-separated host:port addresses of the first `count` nodes, each with a prefix. */}}
{{- define "qed.nodes" -}}
{{- $name := printf "%s-node" .root.Release.Name -}}
{{- $all := list -}}
{{- range until (int .count) -}}
{{- $all = append $all (printf "%s%s-%d.%s:%d" ($.prefix | default "") $name . $name (int $.port)) -}}
{{- end -}}
{{- join "," $all -}}
{{- end }}

{{- define "qed.scheme" -}}
{{ if .Values.tls.secret }}https{{ else }}http{{ end }}://
{{- end }}

{{- define "qed.podMeta" -}}
labels: {{- include "qed.labels" . | nindent 2 }}
{{- $annotations := dict }}
{{- if .root.Values.monitoring.annotations }}
{{- $annotations = dict "prometheus.io/scrape" "true" "prometheus.io/port" (toString .metrics) }}
{{- end }}
{{- /* Agents and the store read the trust file only at startup. A new checksum restarts them. */}}
{{- if ne .component "node" }}
{{- $_ := set $annotations "checksum/trust" (sha256sum .root.Values.trust) }}
{{- end }}
annotations: {{- toYaml $annotations | nindent 2 }}
{{- end }}

{{- /*
A deleted pod remains a voter, so a lower count alone would weaken or lose the quorum. Helm cannot
read the membership. It checks the step that follows each removal: the deletion of the volume claim.
*/}}
{{- define "qed.checkScaleDown" -}}
{{- $name := printf "%s-node" .Release.Name }}
{{- $namespace := .Release.Namespace }}
{{- $running := lookup "apps/v1" "StatefulSet" $namespace $name | dig "spec" "replicas" 0 }}
{{- $steps := list }}
{{- range untilStep (int .Values.nodes.count) (int $running) 1 }}
{{- $pod := printf "%s-%d" $name . }}
{{- $claim := lookup "v1" "PersistentVolumeClaim" $namespace (print "data-" $pod) }}
{{- if and $claim (not (dig "metadata" "deletionTimestamp" "" $claim)) }}
{{- $remove := list "kubectl -n" $namespace "exec" (print $name "-0") "--" "qed" "member remove" $pod | join " " }}
{{- $steps = append $steps (printf "  %s\n  kubectl -n %s delete pvc data-%s --wait=false" $remove $namespace $pod) }}
{{- end }}
{{- end }}
{{- if $steps }}
{{- fail (printf "nodes.count: the deleted pods would remain voters. Remove them first, then repeat this command:\n%s" (join "\n" $steps)) }}
{{- end }}
{{- end }}

{{/* Shared by all pods: non-root, no capabilities, read-only except for the volumes. */}}
{{- define "qed.podSpec" -}}
automountServiceAccountToken: false
enableServiceLinks: false
{{- with .root.Values.imagePullSecrets }}
imagePullSecrets: {{- toYaml . | nindent 2 }}
{{- end }}
{{- with .root.Values.tolerations }}
tolerations: {{- toYaml . | nindent 2 }}
{{- end }}
securityContext:
  runAsNonRoot: true
  runAsUser: 1000
  runAsGroup: 1000
  fsGroup: 1000
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: { type: RuntimeDefault }
{{- end }}

{{- define "qed.container" -}}
image: "{{ required "image.repository: name the image that deploy/Dockerfile builds" .root.Values.image.repository }}:{{ .root.Values.image.tag | default .root.Chart.AppVersion }}"
imagePullPolicy: {{ .root.Values.image.pullPolicy }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: { drop: [ALL] }
{{- end }}

{{- define "qed.claim" -}}
- metadata: { name: data }
  spec:
    accessModes: [ReadWriteOnce]
    {{- with .className }}
    storageClassName: {{ . }}
    {{- end }}
    resources: { requests: { storage: {{ .size }} } }
{{- end }}

{{- /*
A node is alive but not ready while it joins its cluster and replays its log, however long that takes.
Only readiness depends on a quorum; peers connect through a service that ignores readiness.
The argument is the path of the readiness probe.
*/}}
{{- define "qed.probes" -}}
startupProbe:
  httpGet: { path: /livez, port: metrics }
  periodSeconds: 5
  timeoutSeconds: 5
  failureThreshold: 17280
livenessProbe:
  httpGet: { path: /livez, port: metrics }
  periodSeconds: 20
  timeoutSeconds: 10
  failureThreshold: 6
readinessProbe:
  httpGet: { path: {{ quote . }}, port: metrics }
  periodSeconds: 5
  timeoutSeconds: 5
  failureThreshold: 2
{{- end }}
