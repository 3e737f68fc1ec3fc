# An overlay with namePrefix or nameSuffix renames the Service. This file makes it update the sidecar's SERVICE variable
# too.
nameReference:
- kind: Service
  fieldSpecs:
  - path: spec/template/spec/initContainers/env/value
  - path: spec/jobTemplate/spec/template/spec/initContainers/env/value
