# A throwaway S3 server for docs/guides/practice.md. Its data ends with its pod.
apiVersion: v1
kind: Secret
metadata: {name: s3-keys}
stringData: {AWS_ACCESS_KEY_ID: practice, AWS_SECRET_ACCESS_KEY: practice}
---
apiVersion: v1
kind: Secret
metadata: {name: s3-server}
stringData:
  s3.json: |
    {"identities": [{"name": "backup", "credentials": [{"accessKey": "practice", "secretKey": "practice"}],
                     "actions": ["Read", "Write", "List", "Admin"]}]}
---
apiVersion: v1
kind: Service
metadata: {name: s3}
spec:
  selector: {app: s3}
  ports: [{port: 8333}]
---
apiVersion: v1
kind: Pod
metadata: {name: s3, labels: {app: s3}}
spec:
  nodeSelector: {topology.kubernetes.io/zone: zone-a}
  enableServiceLinks: false
  securityContext: {runAsNonRoot: true, runAsUser: 999, fsGroup: 999, seccompProfile: {type: RuntimeDefault}}
  volumes: [{name: data, emptyDir: {}}, {name: config, secret: {secretName: s3-server}}]
  containers:
    - name: weed
      image: localhost/seaweedfs:dev
      command: [weed, filer, -master=127.0.0.1:9333.19333, -ip=127.0.0.1, -ip.bind=0.0.0.0,
                -s3, -s3.config=/etc/weed/s3.json]
      workingDir: /data
      securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
      volumeMounts: [{name: data, mountPath: /data}, {name: config, mountPath: /etc/weed}]
      readinessProbe: {httpGet: {path: /healthz, port: 8333}, periodSeconds: 1}
    - name: master
      image: localhost/seaweedfs:dev
      command: [weed, server, -dir=/data, -ip=127.0.0.1, -volume.max=50,
                -master.volumeSizeLimitMB=256, -master.telemetry=false]
      securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
      volumeMounts: [{name: data, mountPath: /data}]
