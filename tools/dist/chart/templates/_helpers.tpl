{{- /* `helm upgrade --reuse-values` does not read a newer values.yaml, so the templates repeat the defaults of later values. */}}

{{- define "barnabas.name" -}}
{{ if contains "barnabas" .Release.Name }}{{ .Release.Name }}{{ else }}{{ .Release.Name }}-barnabas{{ end }}
{{- end }}

{{- define "barnabas.selector" -}}
app.kubernetes.io/name: barnabas
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end }}

{{- define "barnabas.labels" -}}
{{ include "barnabas.selector" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | replace "+" "-" | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ printf "%s-%s" .Chart.Name .Chart.Version | replace "+" "-" | trunc 63 | trimSuffix "-" }}
{{- end }}

{{- /* The name of the release's cluster-scoped objects. A namespace contains no dot, so it is unique. */}}
{{- define "barnabas.globalName" -}}
{{ include "barnabas.name" . }}.{{ .Release.Namespace }}
{{- end }}

{{- /* Not empty if the chart creates the service account. The namespace's default account must not get access to nodes. */}}
{{- define "barnabas.createsServiceAccount" -}}
{{ if or (.Values.serviceAccount).create (and (.Values.rack).enabled (not (.Values.serviceAccount).name)) }}true{{ end }}
{{- end }}

{{- /* The pods' service account, or nothing for the namespace's default. */}}
{{- define "barnabas.serviceAccount" -}}
{{ if (.Values.serviceAccount).name }}{{ .Values.serviceAccount.name }}{{ else if include "barnabas.createsServiceAccount" . }}{{ include "barnabas.name" . }}{{ end }}
{{- end }}

{{- /* The name of the first SCRAM user, if the chart creates one. */}}
{{- define "barnabas.initialUser" -}}
{{ if (.Values.initialUser).existingSecret }}{{ .Values.initialUser.name | default "admin" }}{{ end }}
{{- end }}

{{- /* Kafka's listeners, which may be others than the default. */}}
{{- define "barnabas.listeners" -}}
{{ get (.Values.config | default dict) "listeners" | default "PLAINTEXT://:9092" | join "," }}
{{- end }}

{{- /* The name under which all others find the broker with this number: (list $ 0). */}}
{{- define "barnabas.host" -}}
{{- $name := include "barnabas.name" (index . 0) -}}
{{ $name }}-{{ index . 1 }}.{{ $name }}-nodes.{{ (index . 0).Release.Namespace }}.svc
{{- end }}

{{- /* A value as a file of properties has it: Helm has large numbers as 1e+09. */}}
{{- define "barnabas.value" -}}
{{ if kindIs "string" . }}{{ . | replace "\\" "\\\\" | replace "\n" "\\n" }}{{ else }}{{ toJson . }}{{ end }}
{{- end }}

{{- /* Copies settings into a flat dict, joining nested keys and list items: (dict "into" $keys "prefix" "" "from" $map). */}}
{{- define "barnabas.flatten" -}}
{{- range $name, $value := .from }}
  {{- $key := print $.prefix $name }}
  {{- if kindIs "map" $value }}
    {{- include "barnabas.flatten" (dict "into" $.into "prefix" (print $key ".") "from" $value) }}
  {{- else if kindIs "slice" $value }}
    {{- $items := list }}
    {{- range $value }}
      {{- if or (kindIs "map" .) (kindIs "slice" .) }}{{ fail (printf "config: the items of %s must be plain values" $key) }}{{ end }}
      {{- $items = append $items (ternary . (toJson .) (kindIs "string" .)) }}
    {{- end }}
    {{- $_ := set $.into $key (join (ternary ";" "," (eq $key "super.users")) $items) }}
  {{- else if not (kindIs "invalid" $value) }}
    {{- $_ := set $.into $key $value }}
  {{- end }}
{{- end }}
{{- end }}

{{- /* The host:port at which clients outside Kubernetes reach the broker with this number: (list $ 0). */}}
{{- define "barnabas.externalAddress" -}}
{{- $external := (index . 0).Values.external }}
{{- $number := index . 1 }}
{{- $hosts := splitList "," (join "," $external.hosts) }}
{{- $shared := and (eq (len $hosts) 1) (ne ($external.type | default "") "LoadBalancer") }}
{{- if and (not $shared) (ge $number (len $hosts)) }}
  {{- fail "external.hosts needs one host per broker, or a single host with type NodePort" }}
{{- end }}
{{- index $hosts (ternary 0 $number $shared) }}:{{ add ($external.firstPort | default 31092) $number }}
{{- end }}

{{- /* server.properties of one broker: (dict "top" $ "number" 0 "secret" "..."). The first three found the cluster, the others join it. */}}
{{- define "barnabas.properties" -}}
{{- $top := .top }}
{{- $name := include "barnabas.name" $top }}
{{- $host := include "barnabas.host" (list $top .number) }}
{{- $founders := list }}
{{- $others := list }}
{{- range $i := until 3 }}
  {{- $address := printf "%s:7946" (include "barnabas.host" (list $top $i)) }}
  {{- $founders = append $founders (printf "%s-%d@%s" $name $i $address) }}
  {{- if ne $i $.number }}{{ $others = append $others $address }}{{ end }}
{{- end }}
{{- $listeners := include "barnabas.listeners" $top }}
{{- $keys := dict
  "node.id" .number
  "log.dirs" "/var/lib/barnabas"
  "listeners" $listeners
  "advertised.listeners" (regexReplaceAll "://(0\\.0\\.0\\.0|\\[::\\])?:" $listeners (printf "://%s:" $host))
  "admin.listener" ":8080"
  "cluster.listener" ":7946"
  "cluster.advertised.listener" (printf "%s:7946" $host)
}}
{{- if $top.Values.existingSecret }}
  {{- /* The broker computes the same ID as below, so a release can move its secret without changing its identity. */}}
  {{- $_ := set $keys "barnabas.cluster.id" "from-secret" }}
{{- else }}
  {{- $keys = merge $keys (dict "barnabas.cluster.id" (.secret | sha256sum | trunc 22) "barnabas.cluster.secret" .secret) }}
{{- end }}
{{- with include "barnabas.initialUser" $top }}
  {{- $keys = merge $keys (dict "barnabas.initial.user" . "barnabas.initial.user.password.file" "/etc/barnabas/initial-user/password") }}
{{- end }}
{{- if has (toString .number) (toStrings ($top.Values.maintenance | default list)) }}
  {{- $_ := set $keys "barnabas.maintenance" true }}
{{- end }}
{{- if or $top.Values.founded (ge .number 3) }}
  {{- $keys = merge $keys (dict "barnabas.join" (join "," $others) "barnabas.replace" true) }}
  {{- /* Pods that share all settings differ only during a rolling update, which waits for the new pod. */}}
  {{- if not $top.Values.perBroker }}{{ $_ := set $keys "barnabas.allow.different.settings" true }}{{ end }}
{{- else }}
  {{- $keys = merge $keys (dict "barnabas.directory.id" (printf "%s-%d" $name .number) "barnabas.voters" (join "," $founders)) }}
{{- end }}
{{- include "barnabas.flatten" (dict "into" $keys "prefix" "" "from" $top.Values.config) }}
{{- include "barnabas.flatten" (dict "into" $keys "prefix" "" "from" (get ($top.Values.perBroker | default dict) (toString .number) | default dict)) }}
{{- /* One Service has the Kafka port and the console, so the console is open to the pods to which Kafka is. */}}
{{- $securesService := regexMatch "(?i)sasl_|ssl" (print (get $keys "listeners") (get $keys "listener.security.protocol.map")) }}
{{- if not (or $securesService (hasKey $keys "barnabas.console.anonymous")) }}
  {{- $_ := set $keys "barnabas.console.anonymous" true }}
{{- end }}
{{- $service := printf "%s.%s" $name $top.Release.Namespace }}
{{- $additions := dict "barnabas.console.hosts" (printf "%s,%s,%s.svc,%s.svc.cluster.local" $name $service $service $service) }}
{{- $external := $top.Values.external | default dict }}
{{- if $external.hosts }}
  {{- $_ := set $additions "listeners" "EXTERNAL://:19092" }}
  {{- $_ := set $additions "advertised.listeners" (print "EXTERNAL://" (include "barnabas.externalAddress" (list $top .number))) }}
  {{- $_ := set $additions "listener.security.protocol.map" (print "EXTERNAL:" ($external.protocol | default "PLAINTEXT")) }}
{{- end }}
{{- if ($top.Values.rack).enabled }}
  {{- if hasKey $keys "broker.rack" }}{{ fail "rack.enabled sets broker.rack: remove that key from config and perBroker" }}{{ end }}
  {{- $_ := set $additions "config.providers" "rack" }}
  {{- $_ := set $keys "config.providers.rack.class" "org.apache.kafka.common.config.provider.DirectoryConfigProvider" }}
  {{- $_ := set $keys "broker.rack" "${rack:/etc/barnabas/rack:name}" }}
{{- end }}
{{- range $key, $value := $additions }}
  {{- $items := compact (list (get $keys $key) $value) }}
  {{- /* ZooKeeper-based consumers use the first plaintext listener. */}}
  {{- if $external.firstZooKeeperPort }}{{ $items = reverse $items }}{{ end }}
  {{- $_ := set $keys $key (join "," $items) }}
{{- end }}
{{- /* A published ZooKeeper port must not bypass a secured listener. The broker's own default is off if any listener is plaintext. */}}
{{- $publishesZooKeeper := and $external.hosts $external.firstZooKeeperPort }}
{{- $hasSecuredListener := regexMatch "(?i)sasl_|ssl" (print (get $keys "listeners") (get $keys "listener.security.protocol.map")) }}
{{- $hasCredentials := or $hasSecuredListener (include "barnabas.initialUser" $top) }}
{{- if and $publishesZooKeeper $hasCredentials (not (hasKey $keys "zookeeper.set.acl")) }}
  {{- $_ := set $keys "zookeeper.set.acl" true }}
{{- end }}
{{- range $key := keys $keys | sortAlpha }}
{{ $key }}={{ include "barnabas.value" (get $keys $key) }}
{{- end }}
{{ end }}
