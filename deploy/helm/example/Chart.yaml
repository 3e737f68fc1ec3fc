apiVersion: v2
name: example
description: An application that runs sidelock as a sidecar
version: 0.1.0
dependencies:
  - name: sidelock
    version: "*"
    repository: file://../sidelock
