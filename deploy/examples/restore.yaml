# Replaces the ring's data with the newest backup that contains no write from after the
# time in asOf. The backup is downloaded and verified first. Clients get no service while
# the data is being replaced.
apiVersion: dynomite.io/v1alpha1
kind: DynomiteRestore
metadata:
  name: back-to-yesterday
spec:
  cluster: ring
  from:
    asOf: "2026-11-20T17:00:00Z"
