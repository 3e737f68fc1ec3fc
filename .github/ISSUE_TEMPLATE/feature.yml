name: Feature request
description: Suggest an improvement.
body:
  - type: textarea
    id: problem
    attributes:
      label: What are you trying to do?
      description: Describe the problem, and how you work around it today.
    validations:
      required: true
  - type: textarea
    id: proposal
    attributes:
      label: What would you like sidelock to do?
      description: If another system solves this well, tell us which one.
