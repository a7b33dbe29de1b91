{{/* Names do not contain the release: who can start pods in a namespace can join its cluster, so it has only one. */}}

{{/* The labels of a component, which is the argument. */}}
{{- define "weir.labels" -}}
{app.kubernetes.io/name: weir, app.kubernetes.io/component: {{ . }}}
{{- end }}

{{- define "weir.storage" -}}
{{- if eq (empty .Values.storage.url) (empty .Values.storage.claim) }}
{{- fail "set either storage.url (s3://bucket/folder) or storage.claim (a PersistentVolumeClaim with ReadWriteMany): the cluster keeps its records and checkpoints there" }}
{{- end }}
{{- .Values.storage.url | trimSuffix "/" | default "/shared/weir" }}
{{- end }}

{{- define "weir.config" -}}
{{- $storage := include "weir.storage" . }}
{{- $fixed := dict "high-availability.type" "storage" "high-availability.storageDir" $storage "high-availability.cluster-id" "weir" "security.tls.dir" "/tls" }}
{{- range keys $fixed }}
{{- if hasKey $.Values.config . }}{{ fail (printf "remove %s from config: the chart sets it" .) }}{{ end }}
{{- end }}
{{- $hosts := printf "weir,weir.%[1]s,weir.%[1]s.svc,weir.%[1]s.svc.cluster.local" .Release.Namespace }}
{{- $_ := set $fixed "rest.hosts" (list $hosts (get .Values.config "rest.hosts") | compact | join ",") }}
{{- merge $fixed .Values.config (dict "execution.checkpointing.savepoint-dir" (printf "%s/savepoints" $storage)) | toYaml }}
{{- end }}

{{/* What the specs of all pods have. Arguments: the root, the component, its values. */}}
{{- define "weir.pod" -}}
{{- $values := (first .).Values }}
{{- $spread := dict "maxSkew" 1 "topologyKey" "kubernetes.io/hostname" "whenUnsatisfiable" "ScheduleAnyway" "labelSelector" (dict "matchLabels" (include "weir.labels" (index . 1) | fromYaml)) }}
{{- $common := dict "enableServiceLinks" false "imagePullSecrets" $values.imagePullSecrets "securityContext" $values.podSecurityContext "topologySpreadConstraints" (list $spread) }}
{{- mergeOverwrite (deepCopy $common) (last .).pod | toYaml }}
{{- end }}

{{- define "weir.container" -}}
imagePullPolicy: {{ .Values.imagePullPolicy }}
securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
terminationMessagePolicy: FallbackToLogsOnError
{{- end }}

{{- define "weir.env" -}}
- {name: POD_IP, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
{{- range .Values.env }}
- {{ toJson . }}
{{- end }}
{{- end }}

{{- define "weir.mounts" -}}
- {name: config, mountPath: /etc/weir}
- {name: tls, mountPath: /tls}
- {name: data, mountPath: /var/lib/weir}
- {name: tmp, mountPath: /tmp}
{{- if .Values.storage.claim }}
- {name: shared, mountPath: /shared}
{{- end }}
{{- range .Values.volumeMounts }}
- {{ toJson . }}
{{- end }}
{{- end }}

{{/* The volumes of a daemon, but for data. Arguments: the root, the component. */}}
{{- define "weir.volumes" -}}
- {name: config, configMap: {name: weir}}
- name: tls
  projected:
    sources:
      - secret:
          name: weir-{{ last . }}
          items: [{key: ca.crt, path: ca.crt}, {key: tls.crt, path: tls.crt}, {key: tls.key, path: tls.key}]
      - secret: {name: weir-tokens, items: [{key: tokens, path: tokens}]}
- {name: tmp, emptyDir: {}}
{{- with (first .).Values.storage.claim }}
- {name: shared, persistentVolumeClaim: {claimName: {{ quote . }}}}
{{- end }}
{{- range (first .).Values.volumes }}
- {{ toJson . }}
{{- end }}
{{- end }}
