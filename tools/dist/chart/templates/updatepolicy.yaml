{{- if (.Values.updates).admissionPolicy }}
# The StatefulSet controller may delete a ready broker only while all brokers are ready. It retries a refused deletion,
# so the update resumes by itself. Deletions by operators, drains and uninstalling are not affected.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ include "barnabas.globalName" . }}
  labels: {{- include "barnabas.labels" . | nindent 4 }}
spec:
  # The validation runs once for each pod of the release. The StatefulSet's status is no alternative: Kubernetes 1.34
  # stops updating parameters of that kind when a policy is deleted and created again.
  paramKind:
    apiVersion: v1
    kind: Pod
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
    # A deletion is validated again after the pod was marked as terminating, so a pod must not wait for itself.
    - expression: >-
        params.metadata.name == oldObject.metadata.name || has(oldObject.metadata.deletionTimestamp) ||
        !has(params.metadata.deletionTimestamp) &&
        has(params.status.conditions) && params.status.conditions.exists(c, c.type == 'Ready' && c.status == 'True')
      messageExpression: "'the update waits until ' + params.metadata.name + ' is ready'"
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
    selector:
      matchLabels: {{- include "barnabas.selector" . | nindent 8 }}
      # Other pods, such as a Job's, may have the release's labels too.
      matchExpressions:
        - {key: statefulset.kubernetes.io/pod-name, operator: Exists}
    namespace: {{ .Release.Namespace | quote }}
    parameterNotFoundAction: Allow
{{- end }}
