name: Bug report
description: Something does not work as documented.
body:
  - type: textarea
    id: behavior
    attributes:
      label: What happened?
      description: Describe what you did, what you expected, and what happened instead.
    validations:
      required: true
  - type: textarea
    id: status
    attributes:
      label: Version and status
      description: Paste the output of `sidelock version`, `sidelock status` and `sidelock doctor`.
      render: text
    validations:
      required: true
  - type: textarea
    id: logs
    attributes:
      label: Logs
      description: >-
        Paste the log of each node from the time of the problem. Logs contain the names of locks and owners, but no
        secrets.
      render: text
