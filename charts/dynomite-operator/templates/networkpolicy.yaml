{{- if .Values.networkPolicy.enabled }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "dynomite-operator.fullname" . }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "dynomite-operator.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels:
      {{- include "dynomite-operator.selectorLabels" . | nindent 6 }}
  policyTypes: [Ingress, Egress]
  ingress:
    - ports:
        - port: http
      {{- with .Values.networkPolicy.metricsFrom }}
      from:
        {{- toYaml . | nindent 8 }}
      {{- end }}
  egress:
    - ports:
        - port: 53
          protocol: UDP
        - port: 53
          protocol: TCP
    # A policy applies to the port of the pod, and OpenShift's DNS pods listen on 5353.
    - to:
        - namespaceSelector:
            matchLabels:
              kubernetes.io/metadata.name: openshift-dns
      ports:
        - port: 5353
          protocol: UDP
        - port: 5353
          protocol: TCP
    - ports:
        {{- range .Values.networkPolicy.apiServerPorts }}
        - port: {{ . }}
        {{- end }}
    # The sidecars of rings and of verification pods, by mutual TLS.
    - to:
        - namespaceSelector: {}
          podSelector:
            matchLabels:
              app.kubernetes.io/managed-by: dynomite-operator
      ports:
        - port: 8443
    {{- with .Values.networkPolicy.describePorts }}
    # The describe URLs of remote datacenters.
    - ports:
        {{- range . }}
        - port: {{ . }}
        {{- end }}
    {{- end }}
{{- end }}
