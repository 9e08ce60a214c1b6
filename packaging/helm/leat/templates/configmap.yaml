{{- include "leat.validate" . -}}
{{- $name := include "leat.fullname" . -}}
{{- $peers := list -}}
{{- range until (int .Values.replicas) -}}
{{- $peers = append $peers (printf "%s-%d.%s:9192" $name (add . $.Values.firstBrokerId) (include "leat.podDomain" $)) -}}
{{- end -}}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "leat.labels" . | nindent 4 }}
data:
  leat.properties: |
    {{- include "leat.properties" . | trim | nindent 4 }}
  # Only a starting broker needs this list. It is not part of the pods' checksum, so that scaling
  # restarts no broker.
  cluster: {{ join "," $peers | quote }}
