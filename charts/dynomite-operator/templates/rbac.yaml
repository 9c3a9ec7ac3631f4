{{- if .Values.rbac.create }}
{{- $fullname := include "dynomite-operator.fullname" . }}
{{- if .Values.watch.namespaces }}
{{- range uniq .Values.watch.namespaces }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $fullname }}
  namespace: {{ . }}
  labels:
    {{- include "dynomite-operator.labels" $ | nindent 4 }}
rules:
  {{- include "dynomite-operator.rules" $ | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $fullname }}
  namespace: {{ . }}
  labels:
    {{- include "dynomite-operator.labels" $ | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ $fullname }}
subjects:
  {{- include "dynomite-operator.subjects" $ | nindent 2 }}
{{- end }}
{{- else }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ $fullname }}
  labels:
    {{- include "dynomite-operator.labels" . | nindent 4 }}
rules:
  {{- include "dynomite-operator.rules" . | nindent 2 }}
  {{- if .Values.watch.nodes }}
  # To tell which zone a node of a ring runs in, and which zone has no room.
  - apiGroups: [""]
    resources: [nodes]
    verbs: [list, watch]
  # To tell whether a volume is bound to a Kubernetes node that is gone.
  - apiGroups: [""]
    resources: [persistentvolumes]
    verbs: [get]
  {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ $fullname }}
  labels:
    {{- include "dynomite-operator.labels" . | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: {{ $fullname }}
subjects:
  {{- include "dynomite-operator.subjects" . | nindent 2 }}
{{- if .Values.rbac.aggregateRoles }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ $fullname }}-view
  labels:
    {{- include "dynomite-operator.labels" . | nindent 4 }}
    rbac.authorization.k8s.io/aggregate-to-view: "true"
rules:
  - apiGroups: [dynomite.io]
    resources:
      - dynomiteclusters
      - dynomiteclusters/status
      - dynomiteclusters/scale
      - dynomitebackups
      - dynomitebackups/status
      - dynomiterestores
      - dynomiterestores/status
    verbs: [get, list, watch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ $fullname }}-edit
  labels:
    {{- include "dynomite-operator.labels" . | nindent 4 }}
    rbac.authorization.k8s.io/aggregate-to-edit: "true"
    rbac.authorization.k8s.io/aggregate-to-admin: "true"
rules:
  - apiGroups: [dynomite.io]
    resources: [dynomiteclusters, dynomitebackups, dynomiterestores]
    verbs: [create, update, patch, delete, deletecollection]
  - apiGroups: [dynomite.io]
    resources: [dynomiteclusters/scale]
    verbs: [update, patch]
---
# Lets a controller of ServiceBindings find the Secret of a ring.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ $fullname }}-bind
  labels:
    {{- include "dynomite-operator.labels" . | nindent 4 }}
    servicebinding.io/controller: "true"
rules:
  - apiGroups: [dynomite.io]
    resources: [dynomiteclusters]
    verbs: [get, list, watch]
{{- end }}
{{- end }}
---
# The lease that elects the leader among the operator's replicas.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $fullname }}-leader
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "dynomite-operator.labels" . | nindent 4 }}
rules:
  # The name of a new object is not known yet when its creation is allowed.
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    verbs: [create]
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    resourceNames: [{{ $fullname }}]
    verbs: [get, update]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $fullname }}-leader
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "dynomite-operator.labels" . | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ $fullname }}-leader
subjects:
  {{- include "dynomite-operator.subjects" . | nindent 2 }}
{{- end }}
