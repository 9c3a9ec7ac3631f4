{{- if .Values.metrics.serviceMonitor.enabled }}
{{- if not .Values.metrics.service.enabled }}
{{- fail "metrics.serviceMonitor.enabled needs metrics.service.enabled: a ServiceMonitor finds the operator by its Service; use metrics.podMonitor to go without" }}
{{- end }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ include "dynomite-operator.fullname" . }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "dynomite-operator.labels" . | nindent 4 }}
    {{- with .Values.metrics.serviceMonitor.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  selector:
    matchLabels:
      {{- include "dynomite-operator.selectorLabels" . | nindent 6 }}
  namespaceSelector:
    matchNames: [{{ .Release.Namespace }}]
  endpoints:
    - port: http
      path: /metrics
      # The label `namespace` must stay that of the ring, not become that of the operator.
      honorLabels: true
      interval: {{ .Values.metrics.serviceMonitor.interval }}
{{- end }}
