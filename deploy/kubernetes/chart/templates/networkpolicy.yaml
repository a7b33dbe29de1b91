{{- if .Values.networkPolicy.enabled }}
# Outgoing connections are not limited: the chart does not know the sources and sinks of jobs.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: weir
  labels: {app.kubernetes.io/name: weir}
spec:
  podSelector:
    matchLabels: {app.kubernetes.io/name: weir}
  policyTypes: [Ingress]
  ingress:
    # Workers listen on any free port.
    - from:
        - podSelector: {matchLabels: {{ include "weir.labels" "jobmanager" }}}
        - podSelector: {matchLabels: {{ include "weir.labels" "taskmanager" }}}
    - ports: [{port: 8081}, {port: 9249}]
      from:
        - podSelector: {matchLabels: {app.kubernetes.io/name: weir}}
        {{- range .Values.networkPolicy.clients }}
        - {{ toJson . }}
        {{- end }}
{{- end }}
