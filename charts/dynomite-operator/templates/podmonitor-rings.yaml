{{- $values := .Values.metrics.ringMonitor }}
{{- if $values.enabled }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ include "dynomite-operator.fullname" . | trunc 57 | trimSuffix "-" }}-rings
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "dynomite-operator.labels" . | nindent 4 }}
    {{- with $values.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  selector:
    matchLabels:
      app.kubernetes.io/name: dynomite
      app.kubernetes.io/component: node
  namespaceSelector:
    {{- if .Values.watch.namespaces }}
    matchNames: {{ toJson .Values.watch.namespaces }}
    {{- else }}
    any: true
    {{- end }}
  podMetricsEndpoints:
    - port: rest
      path: /metrics
      honorLabels: true
      interval: {{ $values.interval }}
      {{- with $values.tokenSecret }}
      authorization:
        credentials: {name: {{ quote . }}, key: token}
      {{- end }}
      relabelings:
        # Alerts and dashboard find a ring by the labels that the operator's metrics have.
        - sourceLabels: [__meta_kubernetes_pod_label_app_kubernetes_io_instance]
          targetLabel: cluster
        - sourceLabels: [__meta_kubernetes_pod_label_app_kubernetes_io_instance]
          targetLabel: ring
{{- end }}
