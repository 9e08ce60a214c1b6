{{/* The security protocol of the client listener, which is also its name. */}}
{{- define "leat.protocol" -}}
{{- if .Values.sasl.enabled }}SASL_{{ end -}}
{{- if and .Values.tls.secretName .Values.tls.clients }}SSL{{ else }}PLAINTEXT{{ end -}}
{{- end }}

{{/* The keys that follow from the chart's values, as YAML. */}}
{{- define "leat.derivedConfig" -}}
{{- $name := include "leat.fullname" . -}}
{{- $short := printf "%s.%s" $name .Release.Namespace -}}
{{- $hosts := list $name $short (printf "%s.svc" $short) (include "leat.serviceHost" .) (printf "*.%s" (include "leat.podDomain" .)) -}}
leat.node.id.from.hostname: true
leat.http.allowed.hosts: {{ concat $hosts .Values.http.allowedHosts | join "," | quote }}
{{- if (.Values.external).domain }}
{{- $protocol := include "leat.protocol" . }}
listener.security.protocol.map: {{ $protocol }}:{{ $protocol }},EXTERNAL:{{ $protocol }}
{{- if ne .Values.tls.clientAuth "none" }}
listener.name.external.ssl.client.auth: {{ .Values.tls.clientAuth }}
{{- end }}
{{- end }}
{{- if .Values.metrics.open }}
leat.http.metrics.open: true
{{- end }}
{{- if .Values.tls.secretName }}
ssl.key.location: /etc/leat/tls/tls.key
ssl.certificate.location: /etc/leat/tls/tls.crt
{{- if or .Values.tls.interBroker (ne .Values.tls.clientAuth "none") }}
ssl.truststore.location: /etc/leat/tls/ca.crt
{{- end }}
{{- if .Values.tls.interBroker }}
security.inter.broker.protocol: SSL
{{- end }}
{{- if ne .Values.tls.clientAuth "none" }}
listener.name.{{ include "leat.protocol" . | lower }}.ssl.client.auth: {{ .Values.tls.clientAuth }}
{{- end }}
{{- end }}
{{- if .Values.sasl.enabled }}
sasl.enabled.mechanisms: {{ join "," .Values.sasl.mechanisms }}
authorizer.class.name: org.apache.kafka.metadata.authorizer.StandardAuthorizer
super.users: {{ prepend .Values.sasl.superUsers (printf "User:%s" .Values.sasl.bootstrapUser.name) | join ";" | quote }}
{{- end }}
{{- end }}

{{/* The broker's configuration file. */}}
{{- define "leat.properties" -}}
{{- $config := include "leat.derivedConfig" . | fromYaml -}}
{{- $reserved := list "node.id" "broker.id" "log.dirs" "log.dir" "listeners" "advertised.listeners" "leat.cluster" "leat.http.listen"
  "leat.peer.listen" "leat.peer.advertised" "leat.peer.secret" "leat.bootstrap.user" -}}
{{- if .Values.rack.podLabel }}{{ $reserved = append $reserved "broker.rack" }}{{ end -}}
{{- range $key, $value := .Values.config -}}
{{- if or (has $key $reserved) (hasKey $config $key) -}}
{{- fail (printf "config sets %s, which the chart derives from its other values: remove it" $key) -}}
{{- end -}}
{{- $_ := set $config $key $value -}}
{{- end -}}
{{- if not (hasKey $config "default.replication.factor") -}}
{{- $_ := set $config "default.replication.factor" (min 3 .Values.replicas) -}}
{{- end -}}
{{- range $key, $value := $config }}
{{- /* Helm reads numbers as floats, which toString would write with an exponent. */ -}}
{{- $string := ternary $value (toJson $value) (kindIs "string" $value) -}}
{{ $key }}={{ $string | replace "\\" "\\\\" | replace "\n" "\\n" }}
{{ end -}}
{{- end }}

{{/* Rejects combinations of values that the schema cannot explain. */}}
{{- define "leat.validate" -}}
{{- $tls := .Values.tls -}}
{{- $monitor := .Values.metrics.serviceMonitor -}}
{{- if not (regexMatch "^[a-z][-a-z0-9]*$" (include "leat.fullname" .)) -}}
{{- fail (printf "%s is not a valid name for a Service: set fullnameOverride to lowercase letters, digits and dashes, starting with a letter" (include "leat.fullname" .)) -}}
{{- end -}}
{{- if not .Values.image.repository -}}
{{- fail "image.repository is not set: build packaging/Dockerfile, push the image, and name its repository" -}}
{{- end -}}
{{- if not (or .Values.peerSecret.secretName (and $tls.secretName $tls.interBroker)) -}}
{{- fail "brokers would trust anyone who reaches their peer port: set peerSecret.secretName, or tls.secretName with tls.interBroker" -}}
{{- end -}}
{{- if and $tls.secretName (not (or $tls.clients $tls.interBroker)) -}}
{{- fail "tls.secretName is set, but tls.clients and tls.interBroker are false: enable one, or remove the secret" -}}
{{- end -}}
{{- if and (ne $tls.clientAuth "none") (not (and $tls.secretName $tls.clients)) -}}
{{- fail "tls.clientAuth needs TLS for clients: set tls.secretName and tls.clients" -}}
{{- end -}}
{{- if and .Values.sasl.enabled (not .Values.sasl.bootstrapUser.secretName) -}}
{{- fail "sasl.enabled needs a first user: set sasl.bootstrapUser.secretName" -}}
{{- end -}}
{{- $isSecured := and $tls.secretName $tls.clients (or .Values.sasl.enabled (eq $tls.clientAuth "required")) -}}
{{- if and (.Values.external).domain (not (or $isSecured (.Values.external).allowInsecure)) -}}
{{- fail "external.domain would publish the brokers without TLS or authentication: enable both, or set external.allowInsecure" -}}
{{- end -}}
{{- if and $monitor.basicAuthSecretName (not $tls.secretName) -}}
{{- fail "brokers accept HTTP credentials only over HTTPS: set tls.secretName, or metrics.open instead of basicAuthSecretName" -}}
{{- end -}}
{{- if and $monitor.enabled (or .Values.sasl.enabled (eq $tls.clientAuth "required")) (not (or .Values.metrics.open $monitor.basicAuthSecretName)) -}}
{{- fail "the ServiceMonitor cannot authenticate: set metrics.serviceMonitor.basicAuthSecretName or metrics.open" -}}
{{- end -}}
{{- end }}
