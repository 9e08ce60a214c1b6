{{/* A StatefulSet's name has at most 52 characters, because a label holds it with a revision hash. */}}
{{- define "leat.fullname" -}}
{{- $default := ternary .Release.Name (printf "%s-leat" .Release.Name) (contains "leat" .Release.Name) -}}
{{- .Values.fullnameOverride | default $default | trunc 52 | trimSuffix "-" -}}
{{- end }}

{{/* The DNS name of the client service. */}}
{{- define "leat.serviceHost" -}}
{{ include "leat.fullname" . }}.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{/* The DNS domain of the pods. */}}
{{- define "leat.podDomain" -}}
{{ include "leat.fullname" . }}-headless.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{- define "leat.selectorLabels" -}}
app.kubernetes.io/name: leat
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- define "leat.labels" -}}
{{ include "leat.selectorLabels" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ printf "%s-%s" .Chart.Name .Chart.Version | replace "+" "_" }}
{{- end }}
