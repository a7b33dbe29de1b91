apiVersion: v1
kind: ConfigMap
metadata:
  name: weir
  labels: {app.kubernetes.io/name: weir}
data:
  config.yaml: |
    {{- include "weir.config" . | nindent 4 }}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: weir
  labels: {app.kubernetes.io/name: weir}
  annotations: {{ toJson .Values.serviceAccount.annotations }}
automountServiceAccountToken: false
{{- range list "jobmanager" "taskmanager" }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: weir-{{ . }}
  labels: {{ include "weir.labels" . }}
spec:
  maxUnavailable: 1
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels: {{ include "weir.labels" . }}
{{- end }}
