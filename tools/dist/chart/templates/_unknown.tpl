{{/*
The names of values that the chart ignores, with commas. The schema cannot reject them in the sections
that version 0.3.0 had, because a release with a stray value must keep upgrading.
*/}}
{{- define "barnabas.unknownValues" -}}
{{- $unknown := without (keys .Values)
      "replicas" "image" "storage" "resources" "config" "perBroker" "maintenance" "updates" "initialUser" "external" "files"
      "founded" "secret" "existingSecret" "rack" "nodeSelector" "tolerations" "affinity" "priorityClassName"
      "topologySpreadConstraints" "serviceAccount" "annotations" "podAnnotations" "podLabels" "service" "podSecurityContext"
      "platformAssignsUID" "securityContext" "extraEnv" "extraVolumes" "extraVolumeMounts" "podMonitor" "enabled" "global" }}
{{- $sections := dict
      "image" (list "repository" "tag" "pullPolicy" "pullSecrets")
      "storage" (list "size" "class")
      "external" (list "hosts" "type" "firstPort" "protocol" "firstZooKeeperPort" "annotations") }}
{{- range $section, $known := $sections }}
{{- range keys (index $.Values $section | default dict) }}
{{- if not (has . $known) }}{{ $unknown = append $unknown (print $section "." .) }}{{ end }}
{{- end }}
{{- end }}
{{- sortAlpha $unknown | join ", " }}
{{- end }}
