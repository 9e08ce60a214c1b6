{{- $external := .Values.external | default dict -}}
{{- $name := include "leat.fullname" . -}}
{{- if $external.domain -}}
{{- /* Clients bootstrap through the first service, and then connect to each broker's own. */ -}}
{{- $hosts := list $name -}}
{{- range until (int .Values.replicas) -}}
{{- $hosts = append $hosts (printf "%s-%d" $name (add . $.Values.firstBrokerId)) -}}
{{- end -}}
{{- range $host := $hosts }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $host }}-ext
  namespace: {{ $.Release.Namespace | quote }}
  labels:
    {{- include "leat.labels" $ | nindent 4 }}
    app.kubernetes.io/component: external
  annotations:
    {{- merge (dict "external-dns.alpha.kubernetes.io/hostname" (printf "%s.%s" $host $external.domain)) $external.annotations | toYaml | nindent 4 }}
spec:
  type: {{ $external.serviceType }}
  {{- if eq $external.serviceType "LoadBalancer" }}
  # ACLs and quotas need the clients' addresses.
  externalTrafficPolicy: Local
  {{- with $external.sourceRanges }}
  loadBalancerSourceRanges: {{ toJson . }}
  {{- end }}
  {{- end }}
  selector:
    {{- include "leat.selectorLabels" $ | nindent 4 }}
    {{- if ne $host $name }}
    statefulset.kubernetes.io/pod-name: {{ $host }}
  # A broker leads partitions before all its replicas have caught up.
  publishNotReadyAddresses: true
    {{- end }}
  ports:
    - {name: external, port: {{ int $external.port }}, targetPort: external, appProtocol: tcp}
{{- end }}
{{- end }}
