# A cluster with TLS and tokens in Kubernetes. Set the image and the size of the volumes, and then:
#
#   estorajed secret cluster.secret
#   kubectl create secret generic estorajed --from-file=cluster.secret
#   kubectl apply -f statefulset.yml
#
# The tests run these settings and probes in Docker. Kubernetes itself was not run.
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: estorajed}
spec:
  replicas: 3
  serviceName: estorajed-nodes
  podManagementPolicy: Parallel # no pod is ready until the first three run
  selector: {matchLabels: {app: estorajed}}
  template:
    metadata: {labels: {app: estorajed}}
    spec:
      terminationGracePeriodSeconds: 60
      enableServiceLinks: false # their variables would look like settings
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch # otherwise each start would visit the file of each key
        seccompProfile: {type: RuntimeDefault}
      affinity:
        podAntiAffinity: # two pods on one machine would fail together
          requiredDuringSchedulingIgnoredDuringExecution:
            - {topologyKey: kubernetes.io/hostname, labelSelector: {matchLabels: {app: estorajed}}}
      containers:
        - name: estorajed
          image: estorajed
          env: # commands in the pod see variables, but no arguments
            - {name: ESTORAJED_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
            - {name: DOMAIN, value: estorajed-nodes.$(NAMESPACE).svc.cluster.local}
            - {name: ESTORAJED_HOST, value: $(ESTORAJED_NAME).$(DOMAIN)} # other pods cannot resolve the short name
            - name: ESTORAJED_INITIAL_CLUSTER # further pods join without an entry
              value: estorajed-0=https://estorajed-0.$(DOMAIN):2380,estorajed-1=https://estorajed-1.$(DOMAIN):2380,estorajed-2=https://estorajed-2.$(DOMAIN):2380
            - {name: ESTORAJED_ALLOW_HOST, value: estorajed.$(NAMESPACE).svc} # the name that clients use
            - {name: ESTORAJED_SECRET, value: /secret/cluster.secret}
          readinessProbe:
            httpGet: {scheme: HTTPS, port: 8000, path: "/_ready?settled"}
            periodSeconds: 2
            timeoutSeconds: 3
          startupProbe: # a large data directory may take 15 minutes to read
            httpGet: {scheme: HTTPS, port: 8000, path: /_health}
            periodSeconds: 2
            timeoutSeconds: 3
            failureThreshold: 450
          livenessProbe:
            httpGet: {scheme: HTTPS, port: 8000, path: /_health}
            timeoutSeconds: 10
            failureThreshold: 6
          securityContext: {readOnlyRootFilesystem: true, allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: tmp, mountPath: /tmp}
            - {name: secret, mountPath: /secret, readOnly: true}
      volumes:
        - {name: tmp, emptyDir: {}}
        - {name: secret, secret: {secretName: estorajed}}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 10Gi}}}
---
apiVersion: v1
kind: Service
metadata: {name: estorajed-nodes}
spec:
  clusterIP: None
  publishNotReadyAddresses: true # a pod is ready only after its peers have reached it
  selector: {app: estorajed}
  ports: [{name: https, port: 8000}]
---
# For clients: only the pods that are ready.
apiVersion: v1
kind: Service
metadata: {name: estorajed}
spec:
  selector: {app: estorajed}
  ports: [{name: https, port: 8000}]
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: estorajed}
spec:
  maxUnavailable: 1
  selector: {matchLabels: {app: estorajed}}
