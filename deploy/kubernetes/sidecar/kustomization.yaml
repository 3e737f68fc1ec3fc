# Adds the sidecar to every workload in the kustomization that includes this component. Existing containers and volumes
# are preserved. That kustomization's own patches are applied afterward, so they can modify the sidecar.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources:
- podtemplate.yaml
configurations:
- names.yaml
images:
- name: sidelock
  newTag: 1.0.0 # set newName too, if you use your own registry
replacements: # each copies part of podtemplate.yaml into the three workload kinds
- source: {kind: PodTemplate, name: sidelock, fieldPath: 'template.spec.initContainers.[name=sidelock]'}
  targets:
  - {select: {kind: StatefulSet}, fieldPaths: ['spec.template.spec.initContainers.[name=sidelock]'], options: {create: true}}
  - {select: {kind: Deployment}, fieldPaths: ['spec.template.spec.initContainers.[name=sidelock]'], options: {create: true}}
  - {select: {kind: CronJob}, fieldPaths: ['spec.jobTemplate.spec.template.spec.initContainers.[name=sidelock]'], options: {create: true}}
- source: {kind: PodTemplate, name: sidelock, fieldPath: 'template.spec.volumes.[name=sidelock-peer]'}
  targets:
  - {select: {kind: StatefulSet}, fieldPaths: ['spec.template.spec.volumes.[name=sidelock-peer]'], options: {create: true}}
  - {select: {kind: Deployment}, fieldPaths: ['spec.template.spec.volumes.[name=sidelock-peer]'], options: {create: true}}
  - {select: {kind: CronJob}, fieldPaths: ['spec.jobTemplate.spec.template.spec.volumes.[name=sidelock-peer]'], options: {create: true}}
- source: {kind: PodTemplate, name: sidelock, fieldPath: 'template.spec.volumes.[name=sidelock-data]'}
  targets:
  - {select: {kind: StatefulSet}, fieldPaths: ['spec.template.spec.volumes.[name=sidelock-data]'], options: {create: true}}
  - {select: {kind: Deployment}, fieldPaths: ['spec.template.spec.volumes.[name=sidelock-data]'], options: {create: true}}
  - {select: {kind: CronJob}, fieldPaths: ['spec.jobTemplate.spec.template.spec.volumes.[name=sidelock-data]'], options: {create: true}}
- source: {kind: PodTemplate, name: sidelock, fieldPath: 'template.spec.topologySpreadConstraints'}
  targets:
  - {select: {kind: StatefulSet}, fieldPaths: ['spec.template.spec.topologySpreadConstraints'], options: {create: true}}
  - {select: {kind: Deployment}, fieldPaths: ['spec.template.spec.topologySpreadConstraints'], options: {create: true}}
  - {select: {kind: CronJob}, fieldPaths: ['spec.jobTemplate.spec.template.spec.topologySpreadConstraints'], options: {create: true}}
# Numbers and booleans need patches: kustomize turns replaced ones into strings when it applies a later patch.
patches:
- path: pod.yaml
  target: {kind: StatefulSet|Deployment}
- path: job.yaml
  target: {kind: CronJob}
