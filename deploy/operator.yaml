# The operator for all namespaces, without Helm. Generated from
# charts/dynomite-operator; the image has to be yours (`cargo xtask images`).
#
#   kubectl apply --server-side -f crds/ -f deploy/operator.yaml
apiVersion: v1
kind: Namespace
metadata:
  name: dynomite-system
  labels:
    pod-security.kubernetes.io/enforce: restricted
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: dynomite-operator
  namespace: dynomite-system
  labels:
    app.kubernetes.io/name: dynomite-operator
    app.kubernetes.io/instance: dynomite-operator
    app.kubernetes.io/version: "0.7.0"
# The operator's pod asks for its token itself.
automountServiceAccountToken: false
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: dynomite-operator
  labels:
    app.kubernetes.io/name: dynomite-operator
    app.kubernetes.io/instance: dynomite-operator
    app.kubernetes.io/version: "0.7.0"
rules:
  - apiGroups: [dynomite.io]
    resources: [dynomiteclusters]
    verbs: [list, watch, patch]
  - apiGroups: [dynomite.io]
    resources: [dynomiteclusters/status]
    verbs: [patch]
  # Owner references that block deletion need it on clusters that enforce them.
  - apiGroups: [dynomite.io]
    resources: [dynomiteclusters/finalizers]
    verbs: [update]
  - apiGroups: [dynomite.io]
    resources: [dynomitebackups, dynomiterestores]
    verbs: [get, list, watch, create, patch, delete]
  - apiGroups: [dynomite.io]
    resources: [dynomitebackups/status, dynomiterestores/status]
    verbs: [patch]
  - apiGroups: [apps]
    resources: [statefulsets]
    verbs: [get, list, watch, create, patch, delete]
  - apiGroups: [""]
    resources: [services, configmaps]
    verbs: [get, list, watch, create, patch, delete]
  - apiGroups: [policy]
    resources: [poddisruptionbudgets]
    verbs: [get, list, watch, create, patch, delete]
  # Nodes and claims are made by the StatefulSets; the pod that loads a backup to prove it is not.
  - apiGroups: [""]
    resources: [pods]
    verbs: [list, watch, create, patch, delete]
  - apiGroups: [""]
    resources: [pods/resize]
    verbs: [patch]
  # A pod that serves leaves only as disruption budgets let it.
  - apiGroups: [""]
    resources: [pods/eviction]
    verbs: [create]
  # Whether a pod that a quota refuses would have room once the old one has gone.
  - apiGroups: [""]
    resources: [resourcequotas]
    verbs: [list]
  - apiGroups: [""]
    resources: [persistentvolumeclaims]
    verbs: [list, watch, patch, delete]
  # By name only: without `list`, the operator cannot search for other objects.
  - apiGroups: [""]
    resources: [secrets]
    verbs: [get, create, patch, delete]
  - apiGroups: [networking.k8s.io]
    resources: [networkpolicies]
    verbs: [get, create, patch, delete]
  - apiGroups: [cert-manager.io]
    resources: [certificates]
    verbs: [get, create, patch, delete]
  - apiGroups: [events.k8s.io]
    resources: [events]
    verbs: [create, patch]
  # A StatefulSet that cannot create its pods says why in Events only.
  - apiGroups: [""]
    resources: [events]
    verbs: [list]
  # To tell which zone a node of a ring runs in, and which zone has no room.
  - apiGroups: [""]
    resources: [nodes]
    verbs: [list, watch]
  # To tell whether a volume is bound to a Kubernetes node that is gone.
  - apiGroups: [""]
    resources: [persistentvolumes]
    verbs: [get]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: dynomite-operator-view
  labels:
    app.kubernetes.io/name: dynomite-operator
    app.kubernetes.io/instance: dynomite-operator
    app.kubernetes.io/version: "0.7.0"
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
  name: dynomite-operator-edit
  labels:
    app.kubernetes.io/name: dynomite-operator
    app.kubernetes.io/instance: dynomite-operator
    app.kubernetes.io/version: "0.7.0"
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
  name: dynomite-operator-bind
  labels:
    app.kubernetes.io/name: dynomite-operator
    app.kubernetes.io/instance: dynomite-operator
    app.kubernetes.io/version: "0.7.0"
    servicebinding.io/controller: "true"
rules:
  - apiGroups: [dynomite.io]
    resources: [dynomiteclusters]
    verbs: [get, list, watch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: dynomite-operator
  labels:
    app.kubernetes.io/name: dynomite-operator
    app.kubernetes.io/instance: dynomite-operator
    app.kubernetes.io/version: "0.7.0"
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: dynomite-operator
subjects:
  - kind: ServiceAccount
    name: dynomite-operator
    namespace: dynomite-system
---
# The lease that elects the leader among the operator's replicas.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: dynomite-operator-leader
  namespace: dynomite-system
  labels:
    app.kubernetes.io/name: dynomite-operator
    app.kubernetes.io/instance: dynomite-operator
    app.kubernetes.io/version: "0.7.0"
rules:
  # The name of a new object is not known yet when its creation is allowed.
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    verbs: [create]
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    resourceNames: [dynomite-operator]
    verbs: [get, update]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: dynomite-operator-leader
  namespace: dynomite-system
  labels:
    app.kubernetes.io/name: dynomite-operator
    app.kubernetes.io/instance: dynomite-operator
    app.kubernetes.io/version: "0.7.0"
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: dynomite-operator-leader
subjects:
  - kind: ServiceAccount
    name: dynomite-operator
    namespace: dynomite-system
---
apiVersion: v1
kind: Service
metadata:
  name: dynomite-operator-metrics
  namespace: dynomite-system
  labels:
    app.kubernetes.io/name: dynomite-operator
    app.kubernetes.io/instance: dynomite-operator
    app.kubernetes.io/version: "0.7.0"
spec:
  selector:
    app.kubernetes.io/name: dynomite-operator
    app.kubernetes.io/instance: dynomite-operator
  ports:
    - name: http
      port: 8080
      targetPort: http
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: dynomite-operator
  namespace: dynomite-system
  labels:
    app.kubernetes.io/name: dynomite-operator
    app.kubernetes.io/instance: dynomite-operator
    app.kubernetes.io/version: "0.7.0"
spec:
  replicas: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: dynomite-operator
      app.kubernetes.io/instance: dynomite-operator
  template:
    metadata:
      labels:
        app.kubernetes.io/name: dynomite-operator
        app.kubernetes.io/instance: dynomite-operator
      annotations:
        kubectl.kubernetes.io/default-container: operator
    spec:
      serviceAccountName: dynomite-operator
      automountServiceAccountToken: true
      terminationGracePeriodSeconds: 30
      securityContext:
        runAsNonRoot: true
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: operator
          image: localhost/dynomite-operator:dev
          imagePullPolicy: IfNotPresent
          command: [dynomite-operator]
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            # The image of the sidecars, and of the engines that name no other.
            - name: OPERATOR_IMAGE
              value: localhost/dynomite-operator:dev
            - name: OPERATOR_IMAGE_PULL_POLICY
              value: IfNotPresent
            - name: OPERATOR_WATCH_NODES
              value: "true"
            # One lease for each release, so that several releases can share a namespace.
            - name: OPERATOR_LEASE_NAME
              value: dynomite-operator
            - name: OPERATOR_LOG_FORMAT
              value: json
            - name: OPERATOR_LOG_LEVEL
              value: "info"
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
            limits:
              memory: 256Mi
            requests:
              cpu: 250m
              memory: 64Mi
          securityContext:
            allowPrivilegeEscalation: false
            capabilities:
              drop:
              - ALL
            readOnlyRootFilesystem: true
