{{- if .Values.metrics.podMonitor.enabled }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ include "dynomite-operator.fullname" . }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "dynomite-operator.labels" . | nindent 4 }}
    {{- with .Values.metrics.podMonitor.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  selector:
    matchLabels:
      {{- include "dynomite-operator.selectorLabels" . | nindent 6 }}
  namespaceSelector:
    matchNames: [{{ .Release.Namespace }}]
  podMetricsEndpoints:
    - port: http
      path: /metrics
      # The label `namespace` must stay that of the ring, not become that of the operator.
      honorLabels: true
      interval: {{ .Values.metrics.podMonitor.interval }}
{{- end }}
