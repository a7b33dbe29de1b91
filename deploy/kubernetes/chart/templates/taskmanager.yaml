{{- $own := .Values.taskManager }}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: weir-taskmanager
  labels: {{ include "weir.labels" "taskmanager" }}
spec:
  {{- if not .Values.operator.enabled }}
  replicas: {{ $own.replicas }}
  {{- end }}
  strategy:
    rollingUpdate: {maxSurge: 1, maxUnavailable: 0}  # the slots are there before subtasks have to move
  selector:
    matchLabels: {{ include "weir.labels" "taskmanager" }}
  template:
    metadata:
      labels: {{ include "weir.podLabels" (list "taskmanager" $own) }}
      annotations: {{ merge (dict "checksum/config" (include "weir.config" . | sha256sum)) $own.podAnnotations | toJson }}
    spec:
      {{- $fields := dict "serviceAccountName" (include "weir.account" (list . "taskmanager" $own)) "automountServiceAccountToken" false }}
      {{- $_ := set $fields "terminationGracePeriodSeconds" (add $own.drainSeconds 10) }}
      {{- include "weir.pod" (list . "taskmanager" $fields $own) | nindent 6 }}
      containers:
        - name: taskmanager
          image: {{ quote .Values.image }}
          {{- include "weir.container" . | nindent 10 }}
          args:
            - taskmanager
            - --config=/etc/weir/config.yaml
            - {{ printf "--jobmanager=%s" (include "weir.storage" .) | quote }}
            - --slots={{ $own.slots }}
            - --host=$(POD_IP)
            - --define=taskmanager.metrics.address=$(POD_IP)
            {{- /* This is not in the ConfigMap, which pods of the previous image read when they restart. */}}
            - --define=taskmanager.drain-timeout={{ int $own.drainSeconds }}s
            {{- if $own.secrets }}
            - --define=taskmanager.secrets-dir=/secrets
            {{- end }}
          env:
            {{- /* This is not a flag, which an older image would refuse. */}}
            - {name: WEIR_TASKMANAGER_NODE, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
            {{- include "weir.env" . | nindent 12 }}
          envFrom: {{ toJson .Values.envFrom }}
          ports: [{name: metrics, containerPort: 9249}]
          readinessProbe: {httpGet: {path: /readyz, port: metrics, scheme: HTTPS}, periodSeconds: 1, timeoutSeconds: 5, failureThreshold: 20}
          livenessProbe: {httpGet: {path: /livez, port: metrics, scheme: HTTPS}, timeoutSeconds: 5, failureThreshold: 6}
          resources: {{ toJson $own.resources }}
          volumeMounts:
            {{- include "weir.mounts" . | nindent 12 }}
            {{- if $own.secrets }}
            - {name: secrets, mountPath: /secrets}
            {{- end }}
        {{- include "weir.items" $own.pod.containers | nindent 8 }}
      volumes:
        # Jobs can read every file of this pod, so it has only the hashes of the tokens.
        - name: tls
          projected:
            sources:
              - secret:
                  name: weir-taskmanager
                  items: [{key: ca.crt, path: ca.crt}, {key: tls.crt, path: tls.crt}, {key: tls.key, path: tls.key}]
              - secret: {name: weir-tokens, items: [{key: tokens, path: tokens}]}
        {{- include "weir.volumes" . | nindent 8 }}
        - {{ set ($own.dataVolume | default (dict "emptyDir" dict) | deepCopy) "name" "data" | toJson }}
        {{- with $own.secrets }}
        - {name: secrets, secret: {secretName: {{ quote . }}}}
        {{- end }}
        {{- include "weir.items" $own.pod.volumes | nindent 8 }}
---
# Lists the TaskManagers, for a Prometheus that finds its targets by DNS or by endpoints.
apiVersion: v1
kind: Service
metadata:
  name: weir-taskmanager
  labels: {{ include "weir.labels" "taskmanager" }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{ include "weir.labels" "taskmanager" }}
  ports: [{name: metrics, port: 9249, targetPort: metrics, appProtocol: https}]
