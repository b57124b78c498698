{{- /* A template, because Helm never upgrades the folder crds. The controller reads it in ops/kubernetes/src/resource.rs. */}}
{{- if .Values.controller.enabled }}
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: tenureclusters.tenure.dev
  labels: {{ include "tenure.labels" . | fromYaml | toJson }}
  # Its removal would delete all resources.
  annotations: { helm.sh/resource-policy: keep, argocd.argoproj.io/sync-options: "Prune=false,Delete=false" }
spec:
  group: tenure.dev
  scope: Namespaced
  names: { kind: TenureCluster, plural: tenureclusters, singular: tenurecluster }
  versions:
    - name: v1alpha1
      served: true
      storage: true
      subresources: { status: {} }
      additionalPrinterColumns:
        - { name: Ready, type: string, jsonPath: '.status.conditions[?(@.type=="Ready")].status' }
        - { name: Reason, type: string, jsonPath: '.status.conditions[?(@.type=="Ready")].reason' }
        - { name: URL, type: string, jsonPath: .status.url }
        - { name: Age, type: date, jsonPath: .metadata.creationTimestamp }
        - { name: Message, type: string, jsonPath: '.status.conditions[?(@.type=="Ready")].message', priority: 1 }
      schema:
        openAPIV3Schema:
          type: object
          description: Cluster of Tenure, in the tenant that has the name of the namespace. It gets a Service and a Secret of its own name.
          x-kubernetes-validations:
            - rule: self.metadata.name.matches('^[a-z]([a-z0-9-]{0,61}[a-z0-9])?$')
              message: the name must have up to 63 lowercase letters, digits and hyphens, and begin with a letter
          properties:
            spec:
              type: object
              default: {}
              x-kubernetes-validations:
                - rule: (!has(self.tls) || self.tls) == (!has(oldSelf.tls) || oldSelf.tls)
                  message: tls cannot be changed
              properties:
                memory:
                  description: Memory limit for the keys of each shard, such as 1Gi. Default 256Mi.
                  x-kubernetes-int-or-string: true
                  anyOf: [{ type: integer }, { type: string }]
                  pattern: ^[0-9]+(\.[0-9]+)?(k|M|G|T|Ki|Mi|Gi|Ti)?$
                memoryMax:
                  description: Size to which the memory of each shard can grow by itself, such as 8Gi. It shrinks again as far as memory.
                  x-kubernetes-int-or-string: true
                  anyOf: [{ type: integer }, { type: string }]
                  pattern: ^[0-9]+(\.[0-9]+)?(k|M|G|T|Ki|Mi|Gi|Ti)?$
                replicas:
                  description: Number of replicas of each shard, besides its primary. Default 1, or 0 if there is only one data pod.
                  type: integer
                  minimum: 0
                  maximum: 5
                shards:
                  description: Number of shards. A change reshards the cluster while it serves, and needs cluster mode before and after. Default 1.
                  type: integer
                  minimum: 1
                  maximum: 500
                mode:
                  description: Kind of Redis server that clients see. Default standalone with one shard, else cluster.
                  type: string
                  enum: [standalone, cluster]
                tls:
                  description: Whether clients connect with TLS. Cannot be changed. Default true.
                  type: boolean
                evictionPolicy:
                  description: Policy such as allkeys-lru, or plugin:NAME@VERSION. Default noeviction.
                  type: string
                requestMax:
                  description: Maximum size of a request, such as 64Mi. The default depends on the memory.
                  x-kubernetes-int-or-string: true
                  anyOf: [{ type: integer }, { type: string }]
                  pattern: ^[0-9]+(\.[0-9]+)?(k|M|G|T|Ki|Mi|Gi|Ti)?$
                restoreWindow:
                  description: Time for which every moment can be restored, such as 12h or 7d. At most 35d. Default 1d.
                  type: string
                  pattern: ^([0-9]+[smhd])+$
                sleepAfter:
                  description: Time without a data command after which the cluster sleeps, such as 10m. At most 35d. Default never.
                  type: string
                  pattern: ^([0-9]+[smhd])+$
                reader:
                  description: Whether a standalone cluster has a second URL, for reading from replicas. The Secret has it as reader-url. Default false.
                  type: boolean
                tags:
                  description: Tags of the cluster, which have no effect.
                  type: object
                  additionalProperties: { type: string }
                restore:
                  description: Initial data. Has no effect on a cluster that exists.
                  type: object
                  properties:
                    cluster: { type: string, description: "Cluster of this namespace, which may have been deleted." }
                    at: { type: string, format: date-time, description: Moment of that cluster. Default now. }
                    rdbFile: { type: string, description: "Name of an RDB file in the bucket, below PREFIX/imports/NAMESPACE/." }
                deletionPolicy:
                  description: With Retain, the cluster goes on when this resource is deleted. With Delete, it is deleted after a final snapshot.
                  type: string
                  enum: [Retain, Delete]
                  default: Retain
            status:
              type: object
              properties:
                url: { type: string, description: URL without the password. The Secret has the whole one. }
                clusterId: { type: string, description: Id of the cluster in the API of Tenure. }
                applied: { type: string, description: "Versions of the resource, its Secret and its cluster at which they matched." }
                conditions:
                  description: Ready says whether the cluster serves with these settings. The others are those of tenure cluster show.
                  type: array
                  x-kubernetes-list-type: map
                  x-kubernetes-list-map-keys: [type]
                  items:
                    type: object
                    required: [type, status]
                    properties:
                      type: { type: string }
                      status: { type: string }
                      reason: { type: string }
                      message: { type: string }
                      observedGeneration: { type: integer, format: int64 }
                      lastTransitionTime: { type: string, format: date-time }
{{- end }}
