# Makes kubectl warn of unsafe settings of a DynomiteCluster. It refuses nothing.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: dynomite-warnings
spec:
  failurePolicy: Ignore
  matchConstraints:
    resourceRules:
      - apiGroups: [dynomite.io]
        apiVersions: ["*"]
        operations: [CREATE, UPDATE]
        resources: [dynomiteclusters]
  matchConditions:
    - name: changes-the-spec
      expression: oldObject == null || oldObject.spec != object.spec
  variables:
    - name: isCache
      expression: object.spec.?store.?kind.orValue('') == 'memcached'
  validations:
    - expression: oldObject != null || has(object.spec.access) || variables.isCache
      message: >-
        anybody can connect to this ring without a password: set spec.access to {}.
        kubectl drops a field that has nothing behind its colon
    - expression: oldObject != null || has(object.spec.tls)
      message: >-
        this ring has no TLS, and any host that reaches its peer port can read and write: set spec.tls to {}.
        kubectl drops a field that has nothing behind its colon
    - expression: oldObject == null || !has(oldObject.spec.access) || has(object.spec.access)
      message: >-
        this change takes the password off the ring within seconds: to keep it, set spec.access to {} again.
        kubectl drops a field that has nothing behind its colon
    - expression: oldObject == null || !has(oldObject.spec.tls) || has(object.spec.tls)
      message: >-
        this change takes TLS off the ring within seconds: to keep it, set spec.tls to {} again.
        kubectl drops a field that has nothing behind its colon
    - expression: >-
        variables.isCache || size(object.spec.racks) < 3 || object.spec.consistency.write != 'DC_ONE'
        || object.metadata.?annotations[?'dynomite.io/accept-dc-one'].orValue('') == 'true'
      message: >-
        a failover can lose acknowledged writes, because spec.consistency.write is DC_ONE, which is the default:
        set it to DC_QUORUM, or accept that with the annotation dynomite.io/accept-dc-one: "true"
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: dynomite-warnings
spec:
  policyName: dynomite-warnings
  validationActions: [Warn]
