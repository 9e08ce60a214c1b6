{{- if .Values.podDisruptionBudget.enabled -}}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "leat.fullname" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "leat.labels" . | nindent 4 }}
spec:
  # Any two brokers may hold the majority of a partition's replicas, however large the cluster is.
  maxUnavailable: 1
  selector:
    matchLabels:
      {{- include "leat.selectorLabels" . | nindent 6 }}
{{- end }}
