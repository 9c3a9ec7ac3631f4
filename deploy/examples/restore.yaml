# "Take me back to yesterday": the ring's current data is replaced by the newest
# backup with nothing written after that time. Clients are not served while the
# data is exchanged; before that everything is downloaded and verified.
apiVersion: dynomite.io/v1alpha1
kind: DynomiteRestore
metadata:
  name: back-to-yesterday
spec:
  cluster: ring
  from:
    asOf: "2026-11-20T17:00:00Z"
