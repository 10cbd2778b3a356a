{{- if (.Values.updates).admissionPolicy }}
# The StatefulSet controller may delete a ready broker only while all brokers are ready. It retries a refused deletion,
# so the update resumes by itself. Deletions by operators, drains and uninstalling are not affected.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ include "barnabas.globalName" . }}
  labels: {{- include "barnabas.labels" . | nindent 4 }}
spec:
  paramKind:
    apiVersion: apps/v1
    kind: StatefulSet
  matchConstraints:
    namespaceSelector:
      matchLabels:
        kubernetes.io/metadata.name: {{ .Release.Namespace | quote }}
    objectSelector:
      matchLabels: {{- include "barnabas.selector" . | nindent 8 }}
    resourceRules:
      - apiGroups: [""]
        apiVersions: [v1]
        resources: [pods]
        operations: [DELETE]
  matchConditions:
    - name: by-the-controller
      expression: >-
        request.userInfo.username in ['system:serviceaccount:kube-system:statefulset-controller', 'system:kube-controller-manager']
    - name: pod-is-ready
      expression: >-
        has(oldObject.status.conditions) && oldObject.status.conditions.exists(c, c.type == 'Ready' && c.status == 'True')
  validations:
    - expression: params.status.availableReplicas >= params.spec.replicas
      message: the update waits until all brokers are ready
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ include "barnabas.globalName" . }}
  labels: {{- include "barnabas.labels" . | nindent 4 }}
spec:
  policyName: {{ include "barnabas.globalName" . }}
  validationActions: [Deny]
  paramRef:
    name: {{ include "barnabas.name" . }}
    namespace: {{ .Release.Namespace | quote }}
    parameterNotFoundAction: Allow
{{- end }}
