{{- if .Values.tls.certManager }}
apiVersion: cert-manager.io/v1
kind: Issuer
metadata: {name: weir-ca}
spec: {ca: {secretName: weir-ca}}
{{- range list "jobmanager" "taskmanager" }}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata: {name: weir-{{ . }}}
spec:
  secretName: weir-{{ . }}
  issuerRef: {name: weir-ca}
  dnsNames: [{{ . }}.weir.weir{{ if eq . "jobmanager" }}, weir.{{ $.Release.Namespace }}.svc{{ end }}]
  usages: [digital signature, server auth, client auth]
  privateKey: {algorithm: ECDSA, rotationPolicy: Always}
  duration: 2160h
  renewBefore: 720h
{{- end }}
{{- end }}
