{{- /* Rules between values, which values.schema.json cannot express with a useful message. */}}
{{- define "barnabas.validate" }}
{{- $replicas := int .Values.replicas }}
{{- if lt $replicas 3 }}
  {{- fail "replicas must be at least 3" }}
{{- end }}
{{- if and .Values.secret .Values.existingSecret }}
  {{- fail "set either secret or existingSecret, not both" }}
{{- end }}
{{- if and .Values.secret (lt (len (toString .Values.secret)) 22) }}
  {{- fail "secret is too short: use the output of `openssl rand -hex 16`" }}
{{- end }}
{{- if and (.Values.serviceAccount).annotations (not (include "barnabas.createsServiceAccount" .)) }}
  {{- fail "serviceAccount.annotations needs serviceAccount.create=true" }}
{{- end }}
{{- if and (ne ((.Values.initialUser).name | default "admin") "admin") (not (include "barnabas.initialUser" .)) }}
  {{- fail "initialUser.name needs initialUser.existingSecret, the name of a Secret with the password" }}
{{- end }}
{{- if and (.Values.podMonitor).existingSecret (not (.Values.podMonitor).enabled) }}
  {{- fail "podMonitor.existingSecret needs podMonitor.enabled=true" }}
{{- end }}
{{- $ordinals := toStrings (.Values.maintenance | default list) }}
{{- range $ordinal, $keys := .Values.perBroker }}
  {{- if $keys }}{{ $ordinals = append $ordinals $ordinal }}{{ end }}
{{- end }}
{{- range without $ordinals "" }}
  {{- if not (has . (toStrings (until $replicas))) }}
    {{- fail (printf "maintenance or perBroker names broker %s, but the pod ordinals are 0 to %d" . (sub $replicas 1)) }}
  {{- end }}
{{- end }}
{{- end }}

{{- /*
Fails an upgrade that would stop a ready broker while another is down: (dict "top" $ "checksum" "...").

The StatefulSet controller replaces pods from the highest ordinal down. With podManagementPolicy Parallel it waits only
for the pods that it has passed, and it ignores the disruption budget. An update is therefore safe only if no ready pod
has a higher ordinal than one that is down. That still permits the correction of an update that broke the last pod.
*/}}
{{- define "barnabas.refuseUnsafeUpdate" }}
{{- $name := include "barnabas.name" .top }}
{{- $namespace := .top.Release.Namespace }}
{{- $live := lookup "apps/v1" "StatefulSet" $namespace $name }}
{{- $changesPods := ne .checksum (dig "metadata" "annotations" "checksum/pod" "" $live) }}
{{- $resumesUpdates := eq "OnDelete" (dig "spec" "updateStrategy" "type" "" $live) }}
{{- if or $changesPods $resumesUpdates }}
  {{- $down := "" }}
  {{- range $number := until (int .top.Values.replicas) }}
    {{- $podName := printf "%s-%d" $name $number }}
    {{- $pod := lookup "v1" "Pod" $namespace $podName }}
    {{- $ready := false }}
    {{- range dig "status" "conditions" list $pod }}
      {{- if and (eq .type "Ready") (eq .status "True") (not $pod.metadata.deletionTimestamp) }}{{ $ready = true }}{{ end }}
    {{- end }}
    {{- if not $ready }}
      {{- $down = $podName }}
    {{- else if $down }}
      {{- fail (printf "%s is not ready, and this upgrade would stop a second broker. Repeat it when all pods are ready. If the upgrade is meant to repair that pod, add --set updates.strategy=OnDelete, run `kubectl -n %s delete pod %s`, and set updates.strategy=RollingUpdate once it is ready" $down $namespace $down) }}
    {{- end }}
  {{- end }}
{{- end }}
{{- end }}

{{- /* Charts before 0.4.0 let Kubernetes fill in rollingUpdate. OnDelete forbids that field, and Helm cannot remove what it did not set. */}}
{{- define "barnabas.checkOnDelete" }}
{{- $name := include "barnabas.name" . }}
{{- $live := lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
{{- $fromOlderChart := not (dig "metadata" "annotations" "checksum/pod" "" $live) }}
{{- if and $fromOlderChart (dig "spec" "updateStrategy" "rollingUpdate" "" $live) }}
  {{- $patch := `{"spec": {"updateStrategy": {"rollingUpdate": null}}}` }}
  {{- fail (printf "an older chart created the StatefulSet with a field that OnDelete forbids. Run `kubectl -n %s patch statefulset %s -p '%s'`, which restarts nothing, and repeat the upgrade" .Release.Namespace $name $patch) }}
{{- end }}
{{- end }}
