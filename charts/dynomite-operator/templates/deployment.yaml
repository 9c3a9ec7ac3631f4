apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ include "dynomite-operator.fullname" . }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "dynomite-operator.labels" . | nindent 4 }}
spec:
  replicas: {{ .Values.replicas }}
  selector:
    matchLabels:
      {{- include "dynomite-operator.selectorLabels" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "dynomite-operator.selectorLabels" . | nindent 8 }}
        {{- with .Values.podLabels }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      annotations:
        kubectl.kubernetes.io/default-container: operator
        {{- with .Values.podAnnotations }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    spec:
      serviceAccountName: {{ include "dynomite-operator.serviceAccountName" . }}
      automountServiceAccountToken: true
      terminationGracePeriodSeconds: {{ .Values.terminationGracePeriodSeconds }}
      securityContext:
        {{- toYaml .Values.podSecurityContext | nindent 8 }}
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.priorityClassName }}
      priorityClassName: {{ . }}
      {{- end }}
      {{- with .Values.nodeSelector }}
      nodeSelector:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.tolerations }}
      tolerations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.affinity }}
      affinity:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.topologySpreadConstraints }}
      topologySpreadConstraints:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      containers:
        - name: operator
          image: {{ include "dynomite-operator.image" . }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          command: [dynomite-operator]
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            # The image of the sidecars, and of the engines that name no other.
            - name: OPERATOR_IMAGE
              value: {{ include "dynomite-operator.image" . }}
            - name: OPERATOR_IMAGE_PULL_POLICY
              value: {{ .Values.image.pullPolicy }}
            {{- with .Values.engineImage }}
            - name: OPERATOR_ENGINE_IMAGE
              value: {{ . }}
            {{- end }}
            {{- with .Values.watch.namespaces }}
            - name: OPERATOR_NAMESPACES
              value: {{ uniq . | join "," }}
            {{- end }}
            - name: OPERATOR_WATCH_NODES
              value: {{ .Values.watch.nodes | quote }}
            # One lease for each release, so that several releases can share a namespace.
            - name: OPERATOR_LEASE_NAME
              value: {{ include "dynomite-operator.fullname" . }}
            - name: OPERATOR_LOG_FORMAT
              value: {{ .Values.log.format }}
            - name: OPERATOR_LOG_LEVEL
              value: {{ .Values.log.level | quote }}
            {{- with .Values.extraEnv }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          ports:
            - name: http
              containerPort: 8080
          startupProbe:
            httpGet:
              path: /livez
              port: http
            periodSeconds: 1
            failureThreshold: 60
          livenessProbe:
            httpGet:
              path: /livez
              port: http
            periodSeconds: 10
            timeoutSeconds: 5
          readinessProbe:
            httpGet:
              path: /readyz
              port: http
            periodSeconds: 5
            timeoutSeconds: 5
          resources:
            {{- toYaml .Values.resources | nindent 12 }}
          securityContext:
            {{- toYaml .Values.containerSecurityContext | nindent 12 }}
