# A cluster of three nodes. deploy/README.md explains how to use it.
#
#   kubectl create namespace duet
#   kubectl --namespace duet create secret generic duet \
#     --from-literal=root-password="$(openssl rand -base64 24)" \
#     --from-literal=cluster-secret="$(openssl rand -base64 32)"
#   sed '/^  bootstrap:/s/no/yes/' deploy/kubernetes/duet.yml |
#     kubectl --namespace duet apply --filename -
#   kubectl --namespace duet rollout status statefulset/duet
#   kubectl --namespace duet apply --filename deploy/kubernetes/duet.yml

apiVersion: v1
kind: ConfigMap
metadata:
  name: duet
  labels: {app.kubernetes.io/name: duet}
data:
  # With "yes", the pod duet-0 bootstraps a cluster if its volume is empty and neither of the other
  # pods belongs to a cluster. Only the first installation needs that. Keep "no" in this file, so
  # that duet-0 joins like the others if it loses its volume.
  bootstrap: "no"
  start.sh: |
    #!/bin/sh
    # Each pod names the two others. A member can restart with the same --bootstrap and
    # --join. A node with an empty volume first contacts the others, so a lost volume creates no
    # second cluster.
    set -eu
    own="${POD_NAME##*-}"
    others=""
    for number in 0 1 2; do
      if [ "$number" != "$own" ]; then
        others="${others:+$others,}duet-$number.duet-nodes.$POD_NAMESPACE.svc:9188"
      fi
    done
    set -- --join "$others"
    if [ "$own" = 0 ] && [ "$BOOTSTRAP" = yes ]; then
      set -- --bootstrap "$@"
    fi
    exec duet serve \
      --advertise-http "http://$POD_NAME.duet-nodes.$POD_NAMESPACE.svc:8080" \
      --advertise-rpc "$POD_NAME.duet-nodes.$POD_NAMESPACE.svc:9188" \
      "$@"
---
# Gives each node a DNS name, even before it is ready, because the nodes need each other to start.
apiVersion: v1
kind: Service
metadata:
  name: duet-nodes
  labels: {app.kubernetes.io/name: duet}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app.kubernetes.io/name: duet}
  ports:
    - {name: http, port: 8080, targetPort: http}
    - {name: rpc, port: 9188, targetPort: rpc}
---
# Routes clients to any ready node.
apiVersion: v1
kind: Service
metadata:
  name: duet
  labels: {app.kubernetes.io/name: duet}
spec:
  selector: {app.kubernetes.io/name: duet}
  ports:
    - {name: http, port: 8080, targetPort: http}
    - {name: postgres, port: 5433, targetPort: postgres}
---
# Allows maintenance to stop only one node at a time.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: duet
  labels: {app.kubernetes.io/name: duet}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app.kubernetes.io/name: duet}
---
# Allows only nodes to reach the RPC port, if the network plugin enforces policies.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: duet
  labels: {app.kubernetes.io/name: duet}
spec:
  podSelector:
    matchLabels: {app.kubernetes.io/name: duet}
  policyTypes: [Ingress]
  ingress:
    - ports:
        - {port: http}
        - {port: postgres}
    - from:
        - podSelector:
            matchLabels: {app.kubernetes.io/name: duet}
      ports:
        - {port: rpc}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: duet
  labels: {app.kubernetes.io/name: duet}
spec:
  serviceName: duet-nodes
  replicas: 3
  # Start all pods at once, because the first node contacts the others before it bootstraps.
  podManagementPolicy: Parallel
  # Updates still replace one pod after the other.
  updateStrategy: {type: RollingUpdate}
  minReadySeconds: 10
  selector:
    matchLabels: {app.kubernetes.io/name: duet}
  # Keep the volumes when pods or the set are deleted, because they may hold the only copy.
  persistentVolumeClaimRetentionPolicy: {whenDeleted: Retain, whenScaled: Retain}
  template:
    metadata:
      labels: {app.kubernetes.io/name: duet}
      annotations:
        prometheus.io/scrape: "true"
        prometheus.io/port: "8080"
        prometheus.io/path: /metrics
    spec:
      # Time for preStop, the transfer of leadership, requests in flight and the flush of the state.
      terminationGracePeriodSeconds: 90
      automountServiceAccountToken: false
      # Otherwise Kubernetes sets variables such as DUET_PORT, which look like Duet's options.
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {app.kubernetes.io/name: duet}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {app.kubernetes.io/name: duet}
      containers:
        - name: duet
          image: duet:0.2.0
          command: ["/bin/sh", "/etc/duet/start.sh"]
          env:
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: POD_NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            - name: BOOTSTRAP
              valueFrom: {configMapKeyRef: {name: duet, key: bootstrap}}
            - name: DUET_ROOT_PASSWORD
              valueFrom: {secretKeyRef: {name: duet, key: root-password}}
            - name: DUET_CLUSTER_SECRET
              valueFrom: {secretKeyRef: {name: duet, key: cluster-secret}}
            - {name: DUET_RPC, value: "0.0.0.0:9188"}
            - {name: DUET_PG, value: "0.0.0.0:5433"}
            # These two variables trust the network of the pods with passwords and data. Remove them
            # when the nodes have certificates.
            - {name: DUET_WITHOUT_TLS, value: "http,rpc"}
            - {name: DUET_PG_WITHOUT_TLS, value: "true"}
            - {name: DUET_DATA_DIR, value: /var/lib/duet/data}
            - {name: DUET_LOG_FORMAT, value: json}
          ports:
            - {name: http, containerPort: 8080}
            - {name: postgres, containerPort: 5433}
            - {name: rpc, containerPort: 9188}
          # /health responds as soon as the process listens, even while it still reads its log.
          startupProbe:
            httpGet: {path: /health, port: http}
            periodSeconds: 2
            failureThreshold: 30
          readinessProbe:
            httpGet: {path: /ready, port: http}
            periodSeconds: 2
            timeoutSeconds: 3
            failureThreshold: 2
          # Restart a node that hangs. /health does not depend on a leader, because a restart would
          # not help a node without one.
          livenessProbe:
            httpGet: {path: /health, port: http}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          lifecycle:
            # Serve requests until every proxy has removed this pod. SIGTERM follows after that.
            preStop:
              exec: {command: ["sleep", "5"]}
          resources:
            requests: {cpu: "1", memory: 2Gi}
            limits: {memory: 4Gi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /var/lib/duet}
            - {name: config, mountPath: /etc/duet, readOnly: true}
            - {name: tmp, mountPath: /tmp}
      volumes:
        - name: config
          configMap: {name: duet, items: [{key: start.sh, path: start.sh}]}
        - name: tmp
          emptyDir: {}
  volumeClaimTemplates:
    - metadata:
        name: data
        labels: {app.kubernetes.io/name: duet}
      spec:
        accessModes: [ReadWriteOncePod]
        # Use a local disk or a block device with a reliable fsync, not a network file system.
        # storageClassName: local
        resources: {requests: {storage: 50Gi}}
